package quorate

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/values"
)

// ServiceRequest is a POST to / unless it says otherwise. Path has the query too. A later request with the same
// IdempotencyKey has no effect, and gets the first answer.
type ServiceRequest struct {
	Method, Path   string
	Header         http.Header
	Body           []byte
	IdempotencyKey string
}

// ServiceReply is the node's word. Message is the number of the message, or -1 for a read and for a request that no
// member took.
type ServiceReply struct {
	Status  int
	Header  http.Header
	Body    []byte
	Message int64
}

// Services are those of the account with this whole id, by name. "" means your own. One that has ended is there until
// its money is back.
func (c *Client) Services(ctx context.Context, account string) ([]values.ServiceRecord, error) {
	if account == "" {
		if err := must.Try(func() { account = c.keys.signer().ID.String() }); err != nil {
			return nil, err
		}
	}
	listing, err := Ask[values.ServiceListing](ctx, c, "services_of", Parameters{"account": account}, nil)
	isGone := func(record values.ServiceRecord) bool { return record.Status == "ended" && record.BalanceMicro == 0 }
	return slices.DeleteFunc(listing.Records, isGone), err
}

// Service has members, leader and money of anybody's service, as the node tells them.
func (c *Client) Service(ctx context.Context, name string) (values.ServiceRecord, error) {
	proof, err := Ask[values.RecordProof](ctx, c, "service_record", Parameters{"name": name}, nil)
	if err != nil {
		return values.ServiceRecord{}, err
	}
	event, err := values.Decode[values.ServiceChanged](proof.Proven.Event)
	if err != nil || event.Record.Name != name {
		return values.ServiceRecord{}, cmp.Or(err, another("service"))
	}
	return event.Record, nil
}

// Visit sends a request to anybody's service. The node reads request and reply. A status such as 500 is no error.
func (c *Client) Visit(ctx context.Context, name string, asked ServiceRequest) (ServiceReply, error) {
	request := values.WebRequest{
		Method: strings.ToUpper(cmp.Or(asked.Method, http.MethodPost)), Target: cmp.Or(asked.Path, "/"), Body: asked.Body,
	}
	for _, header := range slices.Sorted(maps.Keys(asked.Header)) {
		for _, value := range asked.Header[header] {
			request.Headers = append(request.Headers, values.WebHeader{Name: strings.ToLower(header), Value: value})
		}
	}
	if asked.IdempotencyKey != "" {
		request.Headers = append(request.Headers, values.WebHeader{Name: "idempotency-key", Value: asked.IdempotencyKey})
	}
	visit := values.ServiceVisit{Name: name, Request: request, Nonce: values.Digest(crypto.Random())}
	if err := must.Try(func() { checked(visit) }); err != nil {
		return ServiceReply{}, err
	}
	got, err := Ask[values.WebReply](ctx, c, "visit_service", nil, visit)
	if err != nil {
		return ServiceReply{}, err
	}
	reply := ServiceReply{Status: int(got.Status), Header: http.Header{}, Body: got.Body}
	for _, header := range got.Headers {
		reply.Header.Add(header.Name, header.Value)
	}
	if reply.Message, err = strconv.ParseInt(cmp.Or(reply.Header.Get("Quorate-Message"), "-1"), 10, 64); err != nil {
		return ServiceReply{}, another("message")
	}
	return reply, nil
}
