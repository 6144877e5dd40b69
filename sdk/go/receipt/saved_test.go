package receipt

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"testing"
	"unicode/utf16"

	"quorate/internal/must"
)

func TestAReceiptThatWasSavedAgainKeepsItsVerdict(t *testing.T) {
	for _, data := range [][]byte{published("plain"), answerFile("odd_letters")} {
		sorted := string(must.Get(json.Marshal(contentOf(data).values)))
		head, rest, _ := bytes.Cut([]byte(sorted[1:len(sorted)-1]), []byte(","))
		moved := "{" + string(rest) + ",\r\n" + string(head) + "}"
		forms := [][]byte{[]byte(sorted), []byte(moved), []byte("\ufeff" + moved)}
		for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
			wide := must.Get(binary.Append(nil, order, utf16.Encode([]rune("\ufeff"+moved))))
			forms = append(forms, wide, wide[2:])
		}
		for at, form := range forms {
			if report := must.Get(VerifyJSON(form, Pins{})); report.Outcome != Unauthenticated {
				t.Errorf("form %d: %s", at, report.Line)
			}
		}
		if must.Get(VerifyJSON([]byte("{"+string(head)+","+moved[1:]), Pins{})).Outcome != Invalid {
			t.Error("a repeated key has passed")
		}
	}
}

func TestARoundIntegerGetsItsDigitsBack(t *testing.T) {
	got := string(readableJSON([]byte(`[1e+16,1.5e+17,"\" 1e+16,",1.0]`)))
	if got != `[10000000000000000,150000000000000000,"\" 1e+16,",1.0]` {
		t.Error(got)
	}
}
