// Package receipt checks all 15 steps of a receipt offline. It mirrors src/quorate/receipt, file by file.
package receipt

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/internal/terms"
	"quorate/values"
)

// Finding is the outcome of a check.
type Finding string

const (
	Valid Finding = "valid"
	// ValidSimulated: all steps hold, but a member has used a simulated part.
	ValidSimulated Finding = "valid_simulated"
	// Unauthenticated: the receipt is consistent, but no network was pinned, or the job is not settled.
	Unauthenticated Finding = "unauthenticated"
	Invalid         Finding = "invalid"
)

// Pins are what the reader knows from elsewhere. Without a Network, no receipt is Valid. A Checkpoint that the reader
// trusts can show that the ledger has two histories.
type Pins struct {
	Network    values.Digest
	Checkpoint *values.Checkpoint
}

// Report is the result of a check. Show Line first. Step is the step that failed, or -1. Held names the steps that
// hold. Accepted says whether the job has a result.
type Report struct {
	Outcome                Finding
	Step                   int
	Line                   string
	Held, Simulated, Trust []string
	Network, Job           values.Digest
	Accepted, Settled      bool
}

var steps = []struct {
	name  string
	check func(*exam)
}{
	{"form", (*exam).checkForm},
	{"network", (*exam).checkNetwork},
	{"keys", (*exam).checkKeys},
	{"signatures", (*exam).checkSignatures},
	{"job", (*exam).checkJob},
	{"agreement", (*exam).checkAgreement},
	{"roster", (*exam).checkRoster},
	{"escrow", (*exam).checkEscrow},
	{"members", (*exam).checkMembers},
	{"ballots", (*exam).checkBallots},
	{"verdict", (*exam).checkVerdict},
	{"delivery", (*exam).checkDelivery},
	{"settlement", (*exam).checkSettlement},
	{"trust", (*exam).checkTrust},
	{"simulated", (*exam).checkSimulated},
}

func invalid(step int, held []string, err error) Report {
	line := fmt.Sprintf("INVALID: step %d, %s: %v", step, steps[step].name, err)
	return Report{Outcome: Invalid, Step: step, Held: held, Line: line}
}

const ofAJury = "unknown: this package cannot check the receipt of a jury; use quorate verify"
const ofAProof = "unknown: " + terms.NoVerifier + "; use quorate verify"
const noServices = "this package cannot check the receipt of a service"

var ofAService = regexp.MustCompile(`^\s*\{\s*"format"\s*:\s*"quorate service receipt `)

// Verify checks a receipt with nothing but the pins.
func Verify(receipt *values.Receipt, pins Pins) Report {
	if receipt.Verdict.Rule == terms.OwnRule {
		return Report{Outcome: Unauthenticated, Step: -1, Line: terms.OwnRun}
	}
	e, report := &exam{Receipt: receipt, pins: pins}, Report{Outcome: Valid, Step: -1}
	for number, step := range steps {
		if err := must.Try(func() { step.check(e) }); err != nil {
			return invalid(number, report.Held, err)
		}
		report.Held = append(report.Held, step.name)
		if step.name == "job" && e.job.Core.Disputes != nil {
			return Report{Outcome: Unauthenticated, Step: -1, Line: ofAJury, Held: report.Held}
		}
		if step.name == "job" && e.job.Core.Proof.Method == "stark" {
			return Report{Outcome: Unauthenticated, Step: -1, Line: ofAProof, Held: report.Held}
		}
	}
	report.Network, report.Job, report.Simulated, report.Trust = e.network, e.agreed.Job, e.Simulated, e.Trust
	report.Settled = e.settled != nil || e.vouched
	report.Accepted = e.Verdict.Accepted || e.settled != nil && e.settled.Accepted
	report.Line = "valid: " + e.result() + when(e.hasChannel(), "; "+sentence("chose"))
	const doubted = "consistent, unauthenticated: %s; it says: %s"
	switch {
	case pins.Network != e.network:
		report.Outcome, report.Line = Unauthenticated, fmt.Sprintf(doubted, sentence("unpinned"), e.result())
	case !report.Settled && e.hasChannel():
		report.Outcome, report.Line = Unauthenticated, fmt.Sprintf(doubted, sentence("unpaid"), e.result())
	case !report.Settled:
		report.Outcome, report.Line = Unauthenticated, fmt.Sprintf(doubted, sentence("pending"), e.result())
	case len(e.Simulated) > 0:
		report.Outcome = ValidSimulated
	}
	if len(e.Simulated) > 0 {
		report.Line = fmt.Sprintf("SIMULATED PARTS: %s. %s", strings.Join(e.Simulated, ", "), report.Line)
	}
	return report
}

func (e *exam) result() string {
	said := "no result: " + e.Verdict.Reason
	if e.Verdict.Accepted {
		last, needed := e.lastTally(), ""
		if e.method.Replicas > 1 {
			needed = fmt.Sprintf(", %d of %d needed", e.method.Least(), e.method.Replicas)
		}
		said = fmt.Sprintf("%s: %d equal claim(s)%s, in round %d", e.Verdict.Vote.Status, len(last.Agreed), needed, last.Round)
	}
	switch {
	case e.settled == nil || e.settled.Accepted == e.Verdict.Accepted:
		return said
	case e.settled.Accepted:
		return "the ledger accepted a result that this receipt does not show"
	}
	return fmt.Sprintf("%s; the ledger accepted none (%s)", said, e.settled.Cause)
}

type file struct {
	Format    string         `json:"format"`
	Simulated []string       `json:"simulated"`
	Network   string         `json:"network"`
	Receipt   values.Receipt `json:"receipt"`
}

// ToJSON writes a file that `quorate verify` reads.
func ToJSON(receipt *values.Receipt) []byte {
	network := crypto.ValueDigest(receipt.Genesis).String()
	return values.FileJSON.Marshal(file{"quorate receipt 1", receipt.Simulated, network, *receipt})
}

// FromJSON reads a receipt file. It may differ from the output of ToJSON only in white space.
func FromJSON(data []byte) (*values.Receipt, error) {
	if ofAService.Match(data) {
		return nil, fault.PolicyRefused.In("receipt", noServices).WithFix("use quorate verify")
	}
	var read file
	if most := 2 * values.SizeMax(read.Receipt); len(data) > most {
		return nil, fault.MalformedBytes.In("size", "%d bytes", len(data)).WithLimit("%d bytes", most)
	}
	var ofAnyVersion struct {
		Receipt struct{ Genesis struct{ Version *int64 } }
	}
	if json.Unmarshal(data, &ofAnyVersion) == nil && ofAnyVersion.Receipt.Genesis.Version != nil {
		if err := spoken(*ofAnyVersion.Receipt.Genesis.Version); err != nil {
			return nil, err
		}
	}
	if err := values.FileJSON.Unmarshal(data, &read); err != nil {
		return nil, err
	}
	var plain bytes.Buffer
	if json.Compact(&plain, data) != nil || !bytes.Equal(plain.Bytes(), ToJSON(&read.Receipt)) {
		return nil, fault.MalformedBytes.In("receipt", "not the one form of a receipt file")
	}
	return &read.Receipt, values.Check(read.Receipt)
}

// VerifyJSON checks a receipt file. Bytes that are not a receipt fail step 0. The only error is fault.OtherVersion, for
// a receipt that this SDK cannot judge.
func VerifyJSON(data []byte, pins Pins) (Report, error) {
	if ofAService.Match(data) {
		return Report{Outcome: Unauthenticated, Step: -1, Line: "unknown: " + noServices + "; use quorate verify"}, nil
	}
	receipt, err := FromJSON(data)
	if errors.Is(err, fault.OtherVersion) {
		return Report{}, err
	} else if err != nil {
		return invalid(0, nil, err), nil
	}
	return Verify(receipt, pins), nil
}

func spoken(version int64) error {
	if own := values.Words().ProtocolVersion; version != own {
		return fault.OtherVersion.In("version", "%d", version).WithLimit("%d", own).WithFix("use an SDK of that version")
	}
	return nil
}
