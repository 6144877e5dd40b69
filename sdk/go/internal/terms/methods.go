// Package terms has the rules that both the client and the reader of a receipt apply to an agreement: proof methods,
// prices, who fits a job, and the draw. A broken rule ends the chain of the package must.
package terms

import (
	"math/big"

	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/values"
)

// RoundsMax is the most rounds of any job.
const RoundsMax = 3

// OwnRun is all that the receipt of a job with proof "own" says.
const OwnRun = "ran on the requester's own node: proves nothing to others"

// NoVerifier is why this module neither sends nor opens a job with proof "stark", and does not judge its receipt.
const NoVerifier = "this package cannot check a proof stark"

// Method mirrors src/quorate/verify/methods.
type Method values.Proof

// Agreed is the proof that an agreement must have if the job asks for this one.
func Agreed(proof values.Proof, genesis *values.Genesis) values.Proof {
	must.Hold(proof.Method != "own", OwnRun)
	must.Hold(proof.Method != "stark", NoVerifier)
	isOfSeveral := proof.Method == "quorum" || Method(proof).IsCheck()
	must.Hold(isOfSeveral || proof.Replicas == 1, "%d replicas with proof %s", proof.Replicas, proof.Method)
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
func (m Method) Rule() string { return m.said("rule_" + m.Method) }

// Trusted is the sentence in a trust list.
func (m Method) Trusted(reexecuted bool) string {
	if m.MayReexecute() && reexecuted {
		return m.said("proof_rerun_done")
	}
	return m.said("proof_" + m.Method)
}

func (m Method) said(name string) string {
	return values.Carried(name, "one_in", m.OneIn, "threshold", m.Threshold, "replicas", m.Replicas)
}
