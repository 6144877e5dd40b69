package quorate

import (
	"os"
	"testing"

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

func TestASealedJobStaysOffRayUnlessThatIsAllowed(t *testing.T) {
	sealed := Job(must.Get(os.ReadFile("../../examples/guests/reverse.wasm")))
	for at, draft := range []Draft{sealed, sealed.Demands(values.Demands{Allow: []string{"ray"}}), sealed.PublicInput(nil)} {
		core, _ := draft.build(0, &values.Genesis{TermMsMax: 7 * dayMs})
		if core.Demands.NoRay != (at == 0) || len(core.Demands.Allow) > 0 {
			t.Errorf("draft %d demands %+v", at, core.Demands)
		}
	}
}
