// Package receipt checks the receipt of a job, or of an answer of a service, offline. It mirrors
// src/quorate/receipt, file by file.
package receipt

import (
	"cmp"
	"errors"
	"fmt"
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
	// Unauthenticated: the receipt is consistent, but no network was pinned, the job is not settled, or the service
	// has only one member.
	Unauthenticated Finding = "unauthenticated"
	Invalid         Finding = "invalid"
	// OtherVersion: the receipt is of a newer release, and was not judged. VerifyJSON returns an error instead.
	OtherVersion Finding = "other_version"
)

// Pins are what the reader knows from elsewhere. Without a Network, no receipt is Valid. A Checkpoint that the reader
// trusts can show that the ledger has two histories.
type Pins struct {
	Network    values.Digest
	Checkpoint *values.Checkpoint
}

// Report is the result of a check. Show Line first. Step is the step that failed, or -1. Held names the steps that
// hold. Accepted says whether the job has a result. The receipt of a service has an Answer, and no Job.
type Report struct {
	Outcome                Finding
	Step                   int
	Line                   string
	Held, Simulated, Trust []string
	Network, Job           values.Digest
	Accepted, Settled      bool
	Answer                 *Answer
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

// invalid is the report if the step after those that held fails.
func invalid(held []string, name string, err error) Report {
	line := fmt.Sprintf("INVALID: step %d, %s: %v", len(held), name, err)
	return Report{Outcome: Invalid, Step: len(held), Held: held, Line: line}
}

// requireOneLog returns found, unless the checkpoint that the reader trusts contradicts it.
func (p Pins) requireOneLog(found values.Checkpoint) values.Checkpoint {
	if p.Checkpoint != nil && p.Checkpoint.Size == found.Size {
		must.Hold(p.Checkpoint.Root == found.Root, "the ledger has shown another log of %d events", found.Size)
	}
	return found
}

const ofAJury = "unknown: this package cannot check the receipt of a jury; use quorate verify"
const ofAProof = "unknown: " + terms.NoVerifier + "; use quorate verify"
const doubted = "consistent, unauthenticated: %s; it says: %s"

// Verify checks all 15 steps of a job's receipt with nothing but the pins.
func Verify(receipt *values.Receipt, pins Pins) Report {
	if receipt.Verdict.Rule == carried("rule_own") {
		return Report{Outcome: Unauthenticated, Step: -1, Line: terms.OwnRun}
	}
	e, report := &exam{Receipt: receipt, pins: pins}, Report{Outcome: Valid, Step: -1}
	for _, step := range steps {
		if err := must.Try(func() { step.check(e) }); err != nil {
			return refused(receipt, report.Held, step.name, err)
		}
		report.Held = append(report.Held, step.name)
		if step.name == "job" && e.job.Core.Disputes != nil {
			return Report{Outcome: Unauthenticated, Step: -1, Line: ofAJury, Held: report.Held}
		}
		if step.name == "job" && e.job.Core.Proof.Method == "stark" {
			return Report{Outcome: Unauthenticated, Step: -1, Line: ofAProof, Held: report.Held}
		}
	}
	report.Network, report.Job, report.Simulated, report.Trust = e.network, e.agreed.Job, e.Simulated, e.shownTrust()
	report.Settled = e.settled != nil || e.vouched
	report.Accepted = e.Verdict.Accepted || e.settled != nil && e.settled.Accepted
	report.Line = "valid: " + e.result() + when(e.hasChannel(), "; "+sentence("chose"))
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
		if e.check != nil {
			way := cmp.Or(
				when(e.check.IsEnough(len(last.Agreed), true), "enough in any order"),
				when(e.check.IsEnough(len(last.Agreed), false), "enough because the job allows thin-pool"),
				"confirmed in the drawn order",
			)
			said = fmt.Sprintf("%s: %d equal claims among %d operators, %s", e.Verdict.Vote.Status, len(last.Agreed), len(e.check.Pool), way)
		}
		said += when(e.job.Core.VotesOnFiles, "; only the exit code and the named files are covered")
		said += when(e.job.Core.Segment > 0, fmt.Sprintf("; this receipt covers only segment %d of a chain", e.job.Core.Segment))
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

// fitting refuses a file that is too long for such a receipt. Base64 adds a third; the rest is room for names.
func fitting(data []byte, receipt values.Value) error {
	if most := 2 * values.SizeMax(receipt); len(data) > most {
		return fault.MalformedBytes.In("size", "%d bytes", len(data)).WithLimit("%d bytes", most)
	}
	return nil
}

// FromJSON reads the file of a job's receipt. It must have the values of the output of ToJSON.
func FromJSON(data []byte) (*values.Receipt, error) { return readFile(data, receiptIn) }

func readFile[R any](data []byte, read func([]byte) (*R, error)) (*R, error) {
	if strings.HasPrefix(formatIn(data[:min(len(data), 128)]), "quorate chain receipt ") {
		return nil, fault.OtherVersion.In("format", "this package cannot check the receipt of a chain").WithFix("use quorate verify")
	}
	if err := fitting(data, values.Receipt{}); err != nil {
		return nil, err
	}
	data = readableJSON(data)
	receipt, err := read(data)
	if err != nil {
		return nil, cmp.Or(ofOtherRelease(data), err)
	}
	return receipt, err
}

func receiptIn(data []byte) (*values.Receipt, error) {
	if isOfAService(data) {
		return nil, fault.MalformedBytes.In("receipt", "it is of a service, not of a job").WithFix("use ServiceFromJSON")
	}
	var read file
	if err := values.FileJSON.Unmarshal(data, &read); err != nil {
		return nil, err
	}
	if !isSameJSON(data, ToJSON(&read.Receipt)) {
		return nil, fault.MalformedBytes.In("receipt", "not the one form of a receipt file")
	}
	return &read.Receipt, cmp.Or(values.Check(read.Receipt), values.Spoken(read.Receipt.Genesis.Version))
}

// VerifyJSON checks a receipt file, of a job or of a service. Bytes that are not a receipt fail step 0. The only error is
// fault.OtherVersion, for a receipt of a newer release, or of release 0.1.0.
func VerifyJSON(data []byte, pins Pins) (Report, error) {
	if isOfAService(data) {
		return verifyFile(data, pins, ServiceFromJSON, VerifyService)
	}
	return verifyFile(data, pins, FromJSON, Verify)
}

func verifyFile[R any](data []byte, pins Pins, read func([]byte) (R, error), verify func(R, Pins) Report) (Report, error) {
	receipt, err := read(data)
	if errors.Is(err, fault.OtherVersion) {
		return Report{}, err
	} else if err != nil {
		return invalid(nil, "form", err), nil
	}
	if report := verify(receipt, pins); report.Outcome != OtherVersion {
		return report, nil
	}
	return Report{}, ofOtherRelease(data)
}
