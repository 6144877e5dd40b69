package quorate

import (
	"fmt"
	"os"
	"testing"

	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/values"
)

func TestEachJobThatMayDrawNumbersHasAFreshSeedUnlessOneIsNamed(t *testing.T) {
	seedOf := func(draft Draft) string {
		_, input := draft.build(0, &values.Genesis{TermMsMax: 7 * dayMs})
		return string(must.Get(values.Decode[values.RunInput](input)).Workspace.Seed)
	}
	module := must.Get(os.ReadFile("../../examples/services/ring/ring.wasm"))
	for at, draft := range []Draft{Job(module), Python([]byte("pass"), "python")} {
		fresh, named := seedOf(draft), seedOf(draft.Seed(0))
		if len(fresh) != 32 || fresh == seedOf(draft) || named != seedOf(draft.Seed(0)) || named == seedOf(draft.Seed(1)) {
			t.Errorf("draft %d has the seeds %x and %x", at, fresh, named)
		}
	}
}

func TestAJobIsCheckedUnlessItNamesAVoteOrACheckCannotServeIt(t *testing.T) {
	plain := Job(must.Get(os.ReadFile("../../examples/guests/reverse.wasm")))
	for _, example := range []struct {
		draft    Draft
		expected string
	}{
		{plain, "[confirm 3 0]"},
		{plain.Replicas(5), "[confirm 5 0]"},
		{plain.Proof(Quorum(4, 3)), "[quorum 4 3]"},
		{plain.Replicas(5).Auction(), "[quorum 5 0]"},
		{plain.Auction(), "[quorum 4 3 quorum 3 3]"},
		{plain.Demands(values.Demands{BondMicro: 1}), "[quorum 4 3 quorum 3 3]"},
	} {
		proofs := fmt.Sprint(lists.Map(example.draft.variants(), func(variant Draft) string {
			core, _ := variant.build(0, &values.Genesis{TermMsMax: 7 * dayMs})
			return fmt.Sprintf("%s %d %d", core.Proof.Method, core.Proof.Replicas, core.Proof.Threshold)
		}))
		if proofs != example.expected {
			t.Errorf("want %s, got %s", example.expected, proofs)
		}
	}
}

func TestOnlyTheDefaultBudgetOfACheckGrowsWithItsPool(t *testing.T) {
	plain := Job(must.Get(os.ReadFile("../../examples/guests/reverse.wasm")))
	for operators, expected := range map[int64]int64{3: 100_000_000, 5: 100_000_000, 12: 233_333_333} {
		if got := plain.forPool(operators).core.BudgetMicro; got != expected {
			t.Errorf("%d operators get a budget of %d", operators, got)
		}
	}
	for at, draft := range []Draft{plain, plain.Budget(5), plain.Proof(Quorum(4, 3)), plain.Auction()} {
		if draft.needsPoolSize() != (at == 0) {
			t.Errorf("draft %d", at)
		}
	}
}

func TestASealedJobStaysOffRayUnlessThatIsAllowed(t *testing.T) {
	sealed := Job(must.Get(os.ReadFile("../../examples/guests/reverse.wasm")))
	for at, draft := range []Draft{sealed, sealed.Demands(values.Demands{Allow: []string{"ray"}}), sealed.PublicInput(nil)} {
		core, _ := draft.build(0, &values.Genesis{TermMsMax: 7 * dayMs})
		if core.Demands.NoRay != (at == 0) || len(core.Demands.Allow) > 0 {
			t.Errorf("draft %d demands %+v", at, core.Demands)
		}
	}
}
