package quorate

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"quorate/fault"
	"quorate/values"
)

const (
	answerBytesMax = 256 << 20
	// The node lets no question wait for more than a minute.
	answerTime           = 90 * time.Second
	firstPause, pauseMax = 50 * time.Millisecond, 2 * time.Second
)

// These verbs only read, or carry signed values that the node knows again. So they may be repeated if an answer is lost.
var repeatable = []string{"submit", "draws", "wrap", "wait", "quote", "cancel", "missing_blobs", "contract", "deploy", "open_channel", "case", "visit_service"}

// Address is where a node listens. It is the content of door.json.
type Address struct {
	// URL is https://HOST, http:// on this machine, or unix:PATH.
	URL string `json:"url"`
	// Node is the id of the node. If it is given, the client signs in at no other.
	Node string `json:"node"`
	// Authority is a certificate in PEM, which is trusted in place of the system's.
	Authority  string `json:"authority"`
	ServerName string `json:"server_name"`
}

// Parameters go into the path or the query of a verb.
type Parameters map[string]string

type door struct {
	http     *http.Client
	origin   string
	patience time.Duration
	bearer   atomic.Pointer[string]
	signIn   func(context.Context) error
}

func openDoor(address Address, patience time.Duration) (*door, error) {
	dialer := &net.Dialer{Timeout: 5 * time.Second}
	transport := &http.Transport{
		DialContext: dialer.DialContext, TLSHandshakeTimeout: dialer.Timeout, ResponseHeaderTimeout: answerTime,
		TLSClientConfig: &tls.Config{ServerName: address.ServerName}, IdleConnTimeout: time.Second,
	}
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	made := &door{http: &http.Client{Transport: transport, CheckRedirect: stay}, origin: "http://door", patience: patience}
	if path, isSocket := strings.CutPrefix(address.URL, "unix:"); isSocket {
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, "unix", path)
		}
		return made, nil
	}
	place, err := url.Parse(address.URL)
	isHere := err == nil && (place.Hostname() == "localhost" || net.ParseIP(place.Hostname()).IsLoopback())
	if err != nil || place.Scheme != "https" && (place.Scheme != "http" || !isHere) {
		return nil, fault.InvalidField.In("url", "refused").WithLimit("https, http on this machine, or unix:PATH")
	}
	if address.Authority != "" {
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(address.Authority)) {
			return nil, fault.InvalidField.In("authority", "no certificate").WithLimit("PEM")
		}
	}
	made.origin = place.Scheme + "://" + place.Host
	return made, nil
}

func (d *door) request(ctx context.Context, name string, named Parameters, body any) (*http.Request, error) {
	verb, known := values.VerbNamed(name)
	if !known {
		return nil, fault.InvalidField.In("verb", "none is called %q", name).WithFix("see /docs at the door")
	}
	query := url.Values{}
	for key, text := range named {
		if place := "{" + key + "}"; !strings.Contains(verb.Path, place) {
			query.Set(key, text)
		} else if text != "" {
			verb.Path = strings.Replace(verb.Path, place, url.PathEscape(text), 1)
		}
	}
	if strings.Contains(verb.Path, "{") {
		return nil, fault.InvalidField.In("parameters", "one is missing in %s", verb.Path)
	}
	var data []byte
	header := http.Header{}
	switch body := body.(type) {
	case nil:
	case []byte:
		data, header["Content-Type"] = body, []string{"application/octet-stream"}
	case values.Value:
		data, header["Content-Type"] = values.Encode(body), []string{"application/cbor"}
	default:
		data, header["Content-Type"] = values.DoorJSON.Marshal(body), []string{"application/json"}
	}
	if bearer := d.bearer.Load(); bearer != nil && !signsIn(name) {
		header.Set("Authorization", "Bearer "+*bearer)
	}
	request, err := http.NewRequestWithContext(ctx, verb.Method, d.origin+verb.Path, bytes.NewReader(data))
	if err == nil {
		request.Header, request.URL.RawQuery = header, query.Encode()
	}
	return request, err
}

func signsIn(verb string) bool { return verb == "challenge" || verb == "sign_in" }

func problemOf(answer *http.Response) error {
	var problem values.Problem
	data, _ := io.ReadAll(io.LimitReader(answer.Body, 1<<16))
	if values.DoorJSON.Unmarshal(data, &problem) != nil || problem.Title == "" {
		return fault.QuorateError.In("door", "it answered with status %d", answer.StatusCode)
	}
	return &fault.Error{
		Kind: fault.Kind(problem.Title), Field: problem.Field, Message: problem.Detail, Limit: problem.Limit,
		Fix: problem.Fix, RetryAfter: time.Duration(problem.RetryAfterS) * time.Second,
	}
}

func (d *door) once(request *http.Request, read func(io.Reader) error) error {
	answer, err := d.http.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode >= 300 {
		return problemOf(answer)
	}
	return read(answer.Body)
}

func pause(ctx context.Context, length time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(length):
		return nil
	}
}

// broken turns an error of the connection into one of Quorate, and says whether the question may be repeated.
func broken(err error, name, method string) (*fault.Error, bool) {
	if refused, is := errors.AsType[*tls.CertificateVerificationError](err); is {
		return fault.WrongNetwork.In("door", "%v", refused).WithFix("ask the node's owner for its certificate"), false
	}
	failed, is := errors.AsType[*net.OpError](err)
	again := is && failed.Op == "dial" || method == http.MethodGet || method == http.MethodPut
	return fault.NoNetwork.In("door", "%v", err).WithFix("start the node"), again || slices.Contains(repeatable, name)
}

// exchange signs in again if the session has ended. It waits for a node that is away, or that says TooFast.
func (d *door) exchange(ctx context.Context, name string, named Parameters, body any, read func(io.Reader) error) error {
	left, signedIn := d.patience, false
	for wait := firstPause; ; wait = min(2*wait, pauseMax) {
		request, err := d.request(ctx, name, named, body)
		if err != nil {
			return err
		}
		if err = d.once(request, read); err == nil {
			return nil
		} else if ctx.Err() != nil {
			return ctx.Err()
		}
		refusal, answered := errors.AsType[*fault.Error](err)
		again := answered && refusal.Kind == fault.TooFast
		if !answered {
			refusal, again = broken(err, name, request.Method)
		}
		if refusal.Kind == fault.NotSignedIn && d.signIn != nil && !signedIn && !signsIn(name) {
			signedIn, err = true, d.signIn(ctx)
		} else if left -= max(wait, refusal.RetryAfter); again && left >= 0 {
			signedIn, err = false, pause(ctx, max(wait, refusal.RetryAfter))
		} else {
			err = refusal
		}
		if err != nil {
			return err
		}
	}
}

// Ask reaches any verb of the node that has a single answer, by its name in docs/spec/values.json. Body and answer are
// values, views or []byte. For a verb without an answer, use []byte.
func Ask[Answer any](ctx context.Context, c *Client, verb string, named Parameters, body any) (Answer, error) {
	var answer Answer
	err := c.door.exchange(ctx, verb, named, body, func(from io.Reader) error {
		data, err := io.ReadAll(io.LimitReader(from, answerBytesMax+1))
		if err != nil {
			return err
		} else if len(data) > answerBytesMax {
			return fault.TooLarge.In("answer", "too long").WithLimit("%d bytes", answerBytesMax)
		}
		switch into := any(&answer).(type) {
		case *[]byte:
			*into = data
			return nil
		case values.Value:
			return values.DecodeInto(data, into)
		}
		return values.DoorJSON.Unmarshal(data, &answer)
	})
	return answer, err
}
