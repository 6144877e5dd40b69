package receipt

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/internal/plans"
	"quorate/internal/vectors"
	"quorate/values"
)

func published(name string) []byte { return vectors.Vector("receipts/" + name + ".json") }

type publishedCase struct {
	Name, Base, Network, Line string
	Outcome                   Finding
	Step                      int
	Edits                     [][]any
}

func (c publishedCase) judged(base []byte) Report {
	data := vectors.Edited(base, c.Edits, func(rest []any) []byte { return []byte(rest[0].(string)) })
	network, _ := values.ParseDigest(c.Network)
	report, err := VerifyJSON(data, Pins{Network: network})
	if errors.Is(err, fault.OtherVersion) {
		return Report{Outcome: OtherVersion, Step: -1, Line: err.Error()}
	}
	return must.Get(report, err)
}

func TestPublishedReceipts(t *testing.T) {
	failing := map[int]int{}
	for _, each := range vectors.Read[[]publishedCase]("receipts/cases.json") {
		report := each.judged(published(each.Base))
		if report.Outcome != each.Outcome || report.Step != each.Step || each.Line != "" && report.Line != each.Line ||
			strings.Contains(report.Line, "a bug") {
			t.Errorf("%s: want %s at step %d, got %s", each.Name, each.Outcome, each.Step, report.Line)
		}
		failing[report.Step]++
	}
	if t.Log(failing); len(failing) < 10 {
		t.Error("cases are missing")
	}
}

func TestOnlyAJobThatUsedAnEngineNamesIt(t *testing.T) {
	for name, usesEngine := range map[string]bool{"plain": true, "native": false} {
		trust := strings.Join(must.Get(VerifyJSON(published(name), Pins{})).Trust, " ")
		if strings.Contains(trust, "wasmtime") != usesEngine || strings.Contains(trust, "without an engine") == usesEngine {
			t.Error(name, trust)
		}
	}
}

func TestAProvedJobIsNotJudged(t *testing.T) {
	path := os.Getenv("QUORATE_PROVED_RECEIPT")
	if path == "" {
		t.Skip("tests/e2e/clients/test_go_sdk.py makes the receipt")
	}
	proved := must.Get(FromJSON(must.Get(os.ReadFile(path))))
	report := Verify(proved, Pins{Network: crypto.ValueDigest(proved.Genesis)})
	if report.Outcome != Unauthenticated || report.Line != ofAProof {
		t.Error(report.Line)
	}
}

func TestPublishedPlans(t *testing.T) {
	for at, each := range vectors.Read[[]struct {
		Plan   vectors.Hex
		Cost   *plans.Cost
		Closed bool
	}]("plans.json") {
		var cost plans.Cost
		err := must.Try(func() { cost = plans.CostOf(must.Get(values.Decode[values.Plan](each.Plan))) })
		refused := errors.Is(err, fault.BadPlan) || errors.Is(err, fault.MalformedBytes)
		if refused != (each.Cost == nil) || !refused && cost != *each.Cost {
			t.Errorf("plan %d: want %v, got %v, %v", at, each.Cost, cost, err)
		}
		err = must.Try(func() { plans.RequireClosed(must.Get(values.Decode[values.Plan](each.Plan))) })
		if (err == nil) != each.Closed {
			t.Errorf("plan %d for several owners: want %v, got %v", at, each.Closed, err)
		}
	}
}

func TestOtherHistoriesVersionsAndFiles(t *testing.T) {
	plain := must.Get(FromJSON(published("plain")))
	other := crypto.BodyOf[values.Checkpoint](plain.Escrow.Checkpoints[0])
	if other.Root[0]++; Verify(plain, Pins{Checkpoint: &other}).Step != 7 {
		t.Error("a second history was not noticed")
	}
	plain.Genesis.Version = 999
	if report := Verify(plain, Pins{}); report.Outcome != OtherVersion {
		t.Error(report.Line)
	}
	if _, err := VerifyJSON(ToJSON(plain), Pins{}); !errors.Is(err, fault.OtherVersion) {
		t.Error(err)
	}
	for _, data := range [][]byte{nil, []byte("null"), bytes.Repeat([]byte("["), 1<<20)} {
		if must.Get(VerifyJSON(data, Pins{})).Step != 0 {
			t.Errorf("%.9q was read", data)
		}
	}
}

func TestReceiptsOfARealNetwork(t *testing.T) {
	folder := os.Getenv("QUORATE_RECEIPTS")
	if folder == "" {
		t.Skip("tests/e2e/networks/test_lab_recovery.py makes the receipts")
	}
	pins := Pins{Network: must.Get(values.ParseDigest(os.Getenv("NETWORK")))}
	for _, file := range must.Get(os.ReadDir(folder)) {
		report := must.Get(VerifyJSON(must.Get(os.ReadFile(folder+"/"+file.Name())), pins))
		if report.Outcome != Valid {
			t.Fatalf("%s: %s", file.Name(), report.Line)
		}
		t.Log(file.Name(), "is valid")
	}
}
