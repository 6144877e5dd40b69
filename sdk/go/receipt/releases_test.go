package receipt

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/internal/vectors"
	"quorate/values"
)

func frozen(name string) []byte { return vectors.File("tests/releases/0.2.0/" + name + ".json") }

func TestEveryGoodReceiptOfRelease020KeepsItsVerdict(t *testing.T) {
	for _, folder := range []string{"receipts/", "service_receipts/"} {
		var cases []publishedCase
		must.OK(json.Unmarshal(frozen(folder+"cases"), &cases))
		for _, each := range cases {
			if each.Outcome == Invalid {
				continue
			}
			if report := each.judged(frozen(folder + each.Base)); report.Outcome != each.Outcome {
				t.Errorf("%s: %s", each.Name, report.Line)
			}
		}
	}
	for name, want := range map[string]Finding{"script_at_auction": Valid, "jury": Unauthenticated, "stark": Unauthenticated} {
		var head struct{ Network string }
		must.OK(json.Unmarshal(frozen("verified/"+name), &head))
		pins := Pins{Network: must.Get(values.ParseDigest(head.Network))}
		if report := must.Get(VerifyJSON(frozen("verified/"+name), pins)); report.Outcome != want {
			t.Errorf("%s: %s", name, report.Line)
		}
	}
}

func TestAReceiptOfRelease010IsLeftToTheCommand(t *testing.T) {
	path := must.Get(filepath.Glob(vectors.Path("tests/releases/0.1.0/receipts/*.json")))[0]
	_, err := VerifyJSON(must.Get(os.ReadFile(path)), Pins{})
	if !errors.Is(err, fault.OtherVersion) || !strings.HasSuffix(err.Error(), "quorate verify") {
		t.Error(err)
	}
}

func TestTheReceiptOfAChainIsLeftToTheCommand(t *testing.T) {
	_, err := VerifyJSON(append([]byte(`{"format":"quorate chain receipt 1"}`+"\n"), published("plain")...), Pins{})
	if !errors.Is(err, fault.OtherVersion) || !strings.Contains(err.Error(), "the receipt of a chain") {
		t.Error(err)
	}
}

func TestAJobForEnclaveHardwareIsLeftToTheCommand(t *testing.T) {
	file := must.Get(os.ReadFile(vectors.Path("tests/vectors/mock_hardware_receipt.json")))
	report := must.Get(VerifyJSON(file, Pins{}))
	if report.Outcome != Invalid || !strings.Contains(report.Line, "cannot check a job for enclave hardware") {
		t.Error(report.Line)
	}
}

func TestANewerReceiptOfAServiceIsNotJudged(t *testing.T) {
	data := frozen("service_receipts/plain")
	newer := must.Get(ServiceFromJSON(data))
	signed := &newer.Seats.Proven.Checkpoints[0]
	checkpoint := must.Get(values.Decode[values.Checkpoint](signed.Body))
	checkpoint.Protocol = values.Words().ProtocolVersion + 1
	signed.Body = values.Encode(checkpoint)
	for _, file := range [][]byte{ServiceToJSON(newer), bytes.Replace(data, []byte("receipt 1"), []byte("receipt 2"), 1)} {
		if _, err := VerifyJSON(file, Pins{}); !errors.Is(err, fault.OtherVersion) {
			t.Error(err)
		}
	}
}

func TestAKeyThatWasCarriedOverFromRelease010KeepsItsID(t *testing.T) {
	const file = "a861760164747970656b7365637265745f6b65797365636865636b58209be62f6b838f6becf0949c4f04570d7a5c17e8a674baa81f30993ec64cb34e3d6573756974656765643235353139666d6c5f6473614067656432353531395820000000000000000000000000000000000000000000000000000000000000000068646174656c657373f56a637265617465645f6d7300"
	found := must.Get(crypto.ReadIdentity(must.Get(hex.DecodeString(file)))).ID
	if found.String() != "156ba49da1c13b138c854dbdc68bfb9cee22bd3769803fd0856c80eb6e48814a" {
		t.Error(found)
	}
}
