// Package terms has the rules that both the client and the reader of a receipt apply to an agreement: proof methods,
// prices, who fits a job, and the draw. A broken rule ends the chain of the package must.
package terms

import (
	"fmt"
	"math/big"

	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/values"
)

// RoundsMax is the most rounds of any job.
const RoundsMax = 3

// OwnRun is all that the receipt of a job with proof "own" says.
const OwnRun = "ran on the requester's own node: proves nothing to others"

// OwnRule marks such a receipt.
const OwnRule = "own: 1 run on the requester's own node"

// NoVerifier is why this module neither sends nor opens a job with proof "stark", and does not judge its receipt.
const NoVerifier = "this package cannot check a proof stark"

// Method mirrors src/quorate/verify/methods.
type Method values.Proof

// Agreed is the proof that an agreement must have if the job asks for this one.
func Agreed(proof values.Proof, genesis *values.Genesis) values.Proof {
	must.Hold(proof.Method != "own", OwnRun)
	must.Hold(proof.Method != "stark", NoVerifier)
	must.Hold(proof.Method == "quorum" || proof.Replicas == 1, "%d replicas with proof %s", proof.Replicas, proof.Method)
	if proof.Method == "quorum" && proof.Threshold == 0 {
		proof.Threshold = Ceil(Product(genesis.Threshold[0], proof.Replicas), big.NewInt(genesis.Threshold[1])).Int64()
	}
	return proof
}

// Places is the most members of one round.
func (m Method) Places() int64 { return m.WidthAtStart(RoundsMax) }

func (m Method) MayReexecute() bool { return m.Method == "rerun" }

func (m Method) WidthAtStart(round int64) int64 {
	if m.MayReexecute() {
		return min(round, 2)
	}
	return m.Replicas
}

// Width is how many members a closed round has asked for.
func (m Method) Width(closing *values.RoundClose) int64 {
	lot := new(big.Int).SetBytes(crypto.Derive("audit", closing.AuditSeed[:], closing.Commits[0][:]))
	if m.MayReexecute() && lot.Mod(lot, big.NewInt(m.OneIn)).Sign() == 0 {
		return m.Places()
	}
	return m.WidthAtStart(closing.Round)
}

// Needed is how many equal claims decide a round.
func (m Method) Needed(width int64) int64 {
	if m.Method == "quorum" {
		return m.Threshold
	}
	return width
}

func (m Method) Least() int64 { return m.Needed(m.WidthAtStart(1)) }

// Rule is the sentence in a verdict.
func (m Method) Rule() string {
	switch m.Method {
	case "quorum":
		return fmt.Sprintf("quorum: %d of %d equal claims", m.Threshold, m.Replicas)
	case "attestation":
		return "attestation: 1 claim with the evidence of its enclave"
	case "spot":
		return fmt.Sprintf("spot: 1 claim, 1 in %d compared with a known answer", m.OneIn)
	case "rerun":
		return fmt.Sprintf("rerun: 1 claim, 1 in %d re-executed", m.OneIn)
	}
	return "trust: 1 signed claim"
}

// Trusted is the sentence in a trust list.
func (m Method) Trusted(reexecuted bool) string {
	const rerun = "Proof re-run, 1 job in %d: this one %s re-executed by a second operator (R13)."
	switch {
	case m.Method == "quorum":
		const quorum = "Proof quorum: the result is right, unless %d of the %d members agreed on a wrong one."
		return fmt.Sprintf(quorum, m.Threshold, m.Replicas)
	case m.Method == "attestation":
		return "Proof attestation: one enclave vouches for the result. Whoever holds the key of its root can vouch for any result."
	case m.Method == "spot":
		const spot = "Proof spot: one provider says that the result is right. The requester may check 1 job in %d in secret, so this receipt does not show any check."
		return fmt.Sprintf(spot, m.OneIn)
	case m.Method == "rerun" && reexecuted:
		return fmt.Sprintf(rerun, m.OneIn, "was")
	case m.Method == "rerun":
		return fmt.Sprintf(rerun, m.OneIn, "was not")
	}
	return "Proof trust: one provider says that the result is right, and nobody checked it."
}
