package receipt

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/internal/vectors"
	"quorate/values"
)

func answerFile(name string) []byte { return vectors.Vector("service_receipts/" + name + ".json") }

type publishedAnswer struct {
	Service, Name, Program, Request string
	Number, Status                  int64
	TimeMs                          int64  `json:"time_ms"`
	RequestBody                     string `json:"request_body"`
	ReplyBody                       string `json:"reply_body"`
	Operators                       []string
}

func asPublished(a *Answer) *publishedAnswer {
	if a == nil {
		return nil
	}
	shown := &publishedAnswer{
		Service: a.Service.String(), Name: a.Name, Number: a.Number, TimeMs: a.TimeMs, Operators: a.Operators,
		Request: a.Request.Method + " " + a.Request.Target, RequestBody: string(a.Request.Body),
		Status: a.Reply.Status, ReplyBody: string(a.Reply.Body),
	}
	if a.Program != nil {
		shown.Program = a.Program.String()
	}
	return shown
}

func TestReceiptsOfServices(t *testing.T) {
	failing := map[int]int{}
	for _, each := range vectors.Read[[]struct {
		Name, Base, Network, Line, Reason string
		Outcome                           Finding
		Step                              int
		Answer                            *publishedAnswer
		Edits                             [][]any
	}]("service_receipts/cases.json") {
		data := vectors.Edited(answerFile(each.Base), each.Edits, func(rest []any) []byte { return []byte(rest[0].(string)) })
		network, _ := values.ParseDigest(each.Network)
		report := must.Get(VerifyJSON(data, Pins{Network: network}))
		rest, begins := strings.CutPrefix(report.Line, each.Line)
		if report.Outcome != each.Outcome || report.Step != each.Step || !begins || (rest == "") != (each.Step < 0) ||
			!strings.Contains(rest, each.Reason) || strings.Contains(rest, "a bug") {
			t.Errorf("%s: want %s%s, got %s", each.Name, each.Line, each.Reason, report.Line)
		}
		if !reflect.DeepEqual(asPublished(report.Answer), each.Answer) || (len(report.Trust) > 0) != (each.Step < 0) ||
			report.Job != (id{}) || report.Accepted {
			t.Errorf("%s: want %v, got %v", each.Name, each.Answer, report)
		}
		failing[report.Step]++
	}
	if len(failing) != len(answerSteps)+1 {
		t.Error("cases are missing")
	}
}

func TestOtherHistoriesVersionsAndValuesOfAService(t *testing.T) {
	plain := must.Get(ServiceFromJSON(answerFile("plain")))
	point := crypto.BodyOf[values.Checkpoint](plain.Seats.Proven.Checkpoints[0])
	pins := Pins{Network: crypto.ValueDigest(plain.Genesis), Checkpoint: &point}
	if report := VerifyService(plain, pins); report.Outcome != Valid || report.Network != pins.Network {
		t.Error(report.Line)
	}
	if point.Root[0]++; VerifyService(plain, pins).Step != 2 {
		t.Error("a second history was not noticed")
	}
	if VerifyService(&values.ServiceReceipt{}, Pins{}).Step != 0 {
		t.Error("an empty value has passed step 0")
	}
	if _, err := FromJSON(answerFile("plain")); !errors.Is(err, fault.MalformedBytes) || !strings.Contains(err.Error(), "ServiceFromJSON") {
		t.Error(err)
	}
	plain.Genesis.Version = 999
	if _, err := VerifyJSON(ServiceToJSON(plain), Pins{}); !errors.Is(err, fault.OtherVersion) {
		t.Error(err)
	}
}

// Such a case would add two megabytes to the vectors.
func TestARequestAboveItsOwnLimitHasNoDigest(t *testing.T) {
	plain := must.Get(ServiceFromJSON(answerFile("plain")))
	plain.Request.Body = make([]byte, 1<<20)
	for range 20 {
		plain.Request.Headers = append(plain.Request.Headers, values.WebHeader{Name: "x", Value: strings.Repeat("x", 8192)})
	}
	if line := VerifyService(plain, Pins{}).Line; !strings.HasPrefix(line, "INVALID: step 4, answer: size") {
		t.Error(line)
	}
}
