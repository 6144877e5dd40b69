//go:build live

package quorate

import (
	"io"
	"net/http"
	"testing"

	"quorate/fault"
	"quorate/internal/must"
	"quorate/receipt"
)

// The service counts the requests that have a body, and it has had one.
func TestAServiceTakesEachMessageOnce(t *testing.T) {
	c := owner()
	record := must.Get(c.Service(ctx, "book"))
	equal(t, len(record.Seats), 4)
	equal(t, must.Get(c.Services(ctx, ""))[0].Service, record.Service)
	refused(t, fault.UnknownContract)(c.Service(ctx, "nobody"))
	refused(t, fault.InvalidField)(c.Visit(ctx, "book", ServiceRequest{Body: make([]byte, mebibyte+1)}))
	refused(t, fault.InvalidField)(c.Visit(ctx, "book", ServiceRequest{Path: "/a b"}))
	says := func(c *Client, asked ServiceRequest, count string, message int64) {
		t.Helper()
		reply := must.Get(c.Visit(ctx, "book", asked))
		equal(t, string(reply.Body), count)
		equal(t, reply.Message, message)
	}
	says(c, ServiceRequest{Method: http.MethodGet}, "00000001", -1)
	for range 2 {
		says(c, ServiceRequest{Body: []byte("once"), IdempotencyKey: "k"}, "00000002", 2)
	}
	answers := 0
	says(meddled(func(path string, body []byte) ([]byte, error) {
		if answers++; answers == 1 {
			return nil, io.ErrUnexpectedEOF
		}
		return body, nil
	}), ServiceRequest{Body: []byte("lost")}, "00000003", 3)
	equal(t, must.Get(c.Visit(ctx, "book", ServiceRequest{Body: []byte("trap")})).Status, 500)
	equal(t, must.Get(c.Visit(ctx, "nobody", ServiceRequest{})).Status, 404)
	report := must.Get(receipt.VerifyJSON(given("service.json"), receipt.Pins{Network: c.Network}))
	equal(t, report.Outcome, receipt.Valid)
	equal(t, report.Answer.Service, record.Service)
	equal(t, string(report.Answer.Request.Body), "first")
}
