package attestation

import (
	"encoding/hex"
	"errors"
	"testing"

	"quorate/fault"
	"quorate/internal/must"
	"quorate/internal/vectors"
	"quorate/values"
)

func TestPublishedEvidence(t *testing.T) {
	for _, each := range vectors.Read[[]struct {
		Name, Found string
		Evidence    []byte
		Roots       Roots
		Allow       []string
		At          int64
	}]("evidence.json") {
		evidence, found := must.Get(values.Decode[values.Attestation](each.Evidence)), Measured{}
		err := must.Try(func() {
			if each.Roots == nil {
				found = Verify(evidence, each.Allow, each.At)
			} else {
				found = verifySNP(evidence, each.Allow, each.At, each.Roots)
			}
		})
		said := found.Root + " " + hex.EncodeToString(found.ReportData) + hex.EncodeToString(found.Measurement)
		if refusal, is := errors.AsType[*fault.Error](err); is {
			said = string(refusal.Kind)
		}
		if said != each.Found {
			t.Errorf("%s: want %s, got %s (%v)", each.Name, each.Found, said, err)
		}
	}
}
