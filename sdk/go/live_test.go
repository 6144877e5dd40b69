//go:build live

// These tests need a network. tests/e2e/clients/test_go_sdk.py starts one, and names what they need in the environment.
package quorate

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"quorate/fault"
	"quorate/internal/must"
	"quorate/internal/vectors"
	"quorate/receipt"
	"quorate/values"
)

var (
	ctx      = context.Background()
	reverse  = Job(vectors.File("examples/guests/reverse.wasm"))
	stressed = reverse.PrivateInput([]byte("stressed")).Replicas(3)
)

func given(name string) []byte { return must.Get(os.ReadFile(os.Getenv("FILES") + "/" + name)) }

func owner() *Client { return must.Get(Connect(ctx, Options{})) }

func tenant() *Client { return must.Get(Connect(ctx, Options{As: "guest"})) }

func (c *Client) run(draft Draft) (*Result, error) {
	id, err := c.Submit(ctx, draft)
	if err != nil {
		return nil, err
	}
	return c.Wait(ctx, id)
}

func equal[T comparable](t *testing.T, got, want T) {
	if t.Helper(); got != want {
		t.Errorf("got %.200v, want %.200v", got, want)
	}
}

func refused(t *testing.T, want error) func(any, error) {
	return func(_ any, err error) {
		if t.Helper(); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func (c *Client) verified(t *testing.T, result *Result) *values.Receipt {
	found := must.Get(c.Receipt(ctx, result.Outcome.Job.String()))
	if report := receipt.Verify(found, receipt.Pins{Network: c.Network}); report.Outcome != receipt.Valid {
		t.Error(report.Line)
	}
	return found
}

// between stands between a client and the real node, and may change or lose each answer.
type between struct {
	inner  http.RoundTripper
	change func(path string, body []byte) ([]byte, error)
}

func (b between) RoundTrip(request *http.Request) (*http.Response, error) {
	answer, err := b.inner.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	body, err := b.change(request.URL.Path, must.Get(io.ReadAll(answer.Body)))
	if err != nil {
		return nil, err
	}
	answer.Body = io.NopCloser(bytes.NewReader(body))
	return answer, nil
}

func meddled(change func(string, []byte) ([]byte, error)) *Client {
	c := owner()
	c.door.http.Transport = between{c.door.http.Transport, change}
	return c
}

func TestJobsPassBetweenPythonAndGo(t *testing.T) {
	c := owner()
	for _, reader := range []*Client{c, tenant()} { // the tenant has a grant
		equal(t, must.Get(reader.Wait(ctx, os.Getenv("JOB")[:12])).Text(), "nohtyp")
	}
	result := must.Get(c.run(stressed.Name("from go")))
	equal(t, len(must.Get(c.Logs(ctx, result.Outcome.Job.String()))), 0)
	must.OK(os.WriteFile(os.Getenv("FILES")+"/receipt.json", receipt.ToJSON(c.verified(t, result)), 0o600))
	refused(t, fault.UnknownJob)(tenant().Result(ctx, result.Outcome.Job.String()))
	refused(t, fault.MissingKey)(c.Wait(ctx, must.Get(tenant().Submit(ctx, stressed))))
}

func TestASplitJobIsNotOpened(t *testing.T) {
	if os.Getenv("SPLIT") == "" {
		t.Skip("needs a network that runs models")
	}
	refused(t, fault.MissingTail)(owner().Wait(ctx, os.Getenv("SPLIT")))
}

func TestATenantRunsLargeJobsArraysAndCommands(t *testing.T) {
	c, large := tenant(), strings.Repeat("ab", 200_000)
	equal(t, must.Get(c.Quote(ctx, stressed)).Replicas, 3)
	c.door.bearer.Store(new("ended"))
	equal(t, must.Get(c.run(reverse.PrivateInput([]byte(large)))).Text(), large[1:]+"a")
	array := must.Get(c.run(reverse.PublicInput([]byte("ab"), []byte("cd")).Trust()))
	equal(t, string(array.Runs[1].Output), "dc")
	c.verified(t, array)
	talk := Job(given("talk.wasm")).PrivateInput(given("talk.input")).Files(map[string][]byte{"a/b": nil}).Arguments("-v")
	id, last := must.Get(c.Submit(ctx, talk.Name("talk"))), values.JobView{}
	for view, err := range c.Watch(ctx, id) {
		last = must.Get(view, err)
	}
	equal(t, last.State, "completed")
	equal(t, string(must.Get(c.Logs(ctx, id))), string(given("talk.log")))
	equal(t, must.Get(c.List(ctx, Parameters{"text": "talk"})).Jobs[0].Job, id)
}

func TestTheLiveLog(t *testing.T) {
	c := tenant()
	endless := Job(given("talk.wasm")).PrivateInput(given("endless.input")).Limits(values.JobLimits{Fuel: 5e12, RunMs: 300_000})
	id, heard := must.Get(c.Submit(ctx, endless.Trust())), ""
	for text, err := range c.Follow(ctx, id[:12]) {
		if must.Get(text, err).Stream == "stdout" {
			heard += string(text.Data)
		}
		time.Sleep(2 * lookEvery)
		must.Get(c.Cancel(ctx, id))
	}
	equal(t, heard, "hello")
	for text, err := range c.Follow(ctx, strings.Repeat("0", 64)) {
		refused(t, fault.UnknownJob)(text, err)
	}
}

func TestADataSet(t *testing.T) {
	c, long := tenant(), append(make([]byte, 4<<20), "the end"...)
	data := must.Get(c.AddData(ctx, map[string][]byte{"b/long": long, "a": []byte("first")}))
	peek := Job(given("peek.wasm")).PrivateInput(given("peek.input")).Data(data).Trust()
	equal(t, must.Get(c.run(peek)).Text(), "firstthe end")
	must.OK(c.RemoveData(ctx, data))
	refused(t, fault.UnknownData)(c.run(peek))
	refused(t, fault.InvalidField)(c.AddData(ctx, map[string][]byte{strings.Repeat("a", 2000): nil}))
}

func TestAPythonScript(t *testing.T) {
	source := "import os, sys; open('out', 'w').write(open('/in').read().upper()); print(sys.maxsize, os.path.exists('no'))"
	script := Python([]byte(source), "python-small")
	result, err := owner().run(script.Files(map[string][]byte{"in": []byte("go")}).Trust())
	refused(t, fault.UnsentFiles)(result, err)
	offline := "import urllib.request\ntry: urllib.request.urlopen('http://rates.example/')\nexcept Exception: pass"
	_, err = owner().run(Python([]byte(offline), "python-small").Trust())
	equal(t, err.(*fault.Error).Field, "network")
	must.Get(owner().run(Python([]byte("import tempfile; tempfile.TemporaryFile()"), "python-small").Trust()))
	equal(t, string(result.Files()["out"]), "GO")
	equal(t, result.Text(), "9223372036854775807 False\n")
	equal(t, len(result.Files()), 1)
	owner().verified(t, result)
}

func TestTheStarterTakesNoNamedFuelOrBudget(t *testing.T) {
	c, script := owner(), Python([]byte("print(6 * 7)"), "python-small").Limits(values.JobLimits{Fuel: 3e8}).Trust()
	quote := must.Get(c.Quote(ctx, script))
	for _, draft := range []Draft{script, script.Budget(quote.EscrowMicro - quote.BondMicro - 1)} {
		equal(t, must.Get(c.run(draft)).Text(), "42\n")
	}
	refused(t, fault.InvalidField)(c.Quote(ctx, Python([]byte("time.ctime()"), "python-small").Environment("TZ=Asia/Seoul")))
}

func TestTheCheckDoesNotYieldToBalanceAndQuota(t *testing.T) {
	for name, kind := range map[string]fault.Kind{"poor": fault.UnaffordableJob, "capped": fault.QuotaReached} {
		c := must.Get(Connect(ctx, Options{As: name}))
		refused(t, kind)(c.run(reverse))
		equal(t, must.Get(c.run(reverse.Limits(values.JobLimits{Fuel: 1e9}))).Vote, "3 of 3 agree")
	}
}

func TestAJobThatNamesNoProofIsCheckedOrStops(t *testing.T) {
	c, operators := owner(), []string{}
	for _, offer := range must.Get(c.Quote(ctx, reverse)).Offers {
		operators = append(operators, offer.Operator)
	}
	slices.Sort(operators)
	pair := reverse.Demands(values.Demands{Operators: operators[:2]})
	_, err := c.run(pair.Timeouts(values.Timeouts{MatchMs: 2_000}))
	refused(t, fault.CohortTooLarge)(nil, err)
	equal(t, strings.Contains(err.Error(), "fewer replicas"), true)
	thin := reverse.Demands(values.Demands{Allow: []string{"thin-pool"}})
	for at, draft := range []Draft{reverse, pair.Replicas(2), thin} {
		found := c.verified(t, must.Get(c.run(draft)))
		equal(t, strings.HasPrefix(found.Verdict.Rule, "confirm: "), true)
		equal(t, strings.Contains(strings.Join(found.Trust, ""), "thin-pool"), at == 2)
	}
	equal(t, must.Get(c.Quote(ctx, reverse.Replicas(2))).BudgetMicro, 150_000_000)
}

func TestAJobIsSubmittedWhileProvidersSleep(t *testing.T) {
	if os.Getenv("ASLEEP") == "" {
		t.Skip("needs a network with sleeping providers")
	}
	must.Get(owner().Submit(ctx, reverse.PrivateInput([]byte("ekawa"))))
}

func TestCancellingAndFailing(t *testing.T) {
	c, spin := owner(), Job(given("spin.wasm")).PublicInput(binary.LittleEndian.AppendUint64(nil, 1<<60)).Trust()
	equal(t, must.Get(c.run(spin.Limits(values.JobLimits{Fuel: 10_000}))).Runs[0].Status, "out_of_fuel")
	id := must.Get(c.Submit(ctx, spin.Limits(values.JobLimits{Fuel: 1e13, RunMs: 600_000})))
	refused(t, fault.NotFinished)(c.Result(ctx, id))
	equal(t, must.Get(c.Cancel(ctx, id)).State, "cancelled")
	refused(t, fault.JobCancelled)(c.Wait(ctx, id))
	refused(t, fault.CohortTooLarge)(c.run(reverse.Replicas(9)))
}

func TestContracts(t *testing.T) {
	c := tenant()
	id := must.Get(c.Deploy(ctx, given("counter.mhb"), nil, Quorum(3, 0)))
	head := must.Get(c.Contract(ctx, id))
	result := must.Get(c.run(Call(head, "add", 5).Deposit(7)))
	equal(t, must.Get(result.Call()).Results[0], 5)
	c.verified(t, result)
	equal(t, must.Get(c.ContractState(ctx, id))["n"][0], 5)
	equal(t, must.Get(c.Contract(ctx, id)).Head.BalanceMicro, 7)
	refused(t, fault.StateConflict)(c.run(Call(head, "add", 1)))
	refused(t, fault.WrongArguments)(c.run(Call(head, "add", "five")))
	refused(t, fault.UnknownFunction)(c.run(Call(head, "take")))
	refused(t, fault.ContradictoryOptions)(c.run(Call(head, "read").Replicas(3)))
	alone := must.Get(c.Contract(ctx, must.Get(c.Deploy(ctx, given("counter.mhb"), nil, trust))))
	refused(t, fault.PolicyRefused)(c.run(Call(alone, "add", 2)))
	equal(t, must.Get(must.Get(c.run(Call(alone, "add", 2).Trust())).Call()).Results[0], 2)
	head = must.Get(c.Contract(ctx, must.Get(c.Deploy(ctx, given("counter.wasm"), nil, Quorum(3, 0)))))
	equal(t, must.Get(must.Get(c.run(Call(head, "add", -2))).Call()).Results[0], -2)
}

func TestTLSAndTheRate(t *testing.T) {
	node := must.Get(url.Parse(os.Getenv("URL")))
	front := httptest.NewTLSServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(node) }})
	defer front.Close()
	options := Options{Door: Address{URL: front.URL}, Token: os.Getenv("SLOW")}
	refused(t, fault.WrongNetwork)(Connect(ctx, options))
	options.Door.Authority = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw}))
	c, err := Connect(ctx, options)
	for must.Get(c, err).door.patience = 0; err == nil; {
		_, err = c.List(ctx, nil)
	}
	refused(t, fault.TooFast)(nil, err)
	c.door.patience = time.Minute
	must.Get(c.List(ctx, nil))
}

func TestALostAnswerMakesNoSecondJob(t *testing.T) {
	lost := map[string]bool{}
	c := meddled(func(path string, body []byte) ([]byte, error) {
		if !lost[path] {
			lost[path] = true
			return nil, io.ErrUnexpectedEOF
		}
		return body, nil
	})
	equal(t, must.Get(c.run(stressed.Name("only once"))).Text(), "desserts")
	equal(t, len(must.Get(c.List(ctx, Parameters{"text": "only once"})).Jobs), 1)
	refused(t, fault.NoNetwork)(Ask[[]byte](ctx, c, "resume", nil, nil))
}

func TestAFalseDrawGetsNoKey(t *testing.T) {
	var earlier values.Draws
	for at, forge := range []func(*values.Draws){
		func(d *values.Draws) {
			earlier = must.Get(values.Decode[values.Draws](values.Encode(d)))
			d.Rosters[0].Entries[0].Weight++
		},
		func(d *values.Draws) { *d = earlier },
		func(d *values.Draws) {
			opened := must.Get(values.Decode[values.EscrowOpened](d.Draws[0].Escrow.Event))
			opened.Beacon[0]++
			d.Draws[0].Escrow.Event = values.Encode(opened)
		},
		func(d *values.Draws) { d.Offers[0].Salt[0]++ },
	} {
		var asked []string
		c := meddled(func(path string, body []byte) ([]byte, error) {
			asked = append(asked, path)
			if accepted, err := values.Decode[values.Accepted](body); err == nil {
				return values.Encode(values.Accepted{Jobs: accepted.Jobs}), nil
			} else if draws, _ := values.Decode[values.Draws](body); len(draws.Draws) > 0 {
				forge(&draws)
				return values.Encode(draws), nil
			}
			return body, nil
		})
		id, err := c.Submit(ctx, stressed)
		if !errors.Is(err, fault.PeerError) || slices.Contains(asked, "/v1/wraps") {
			t.Errorf("forgery %d: %v", at, err)
		}
		equal(t, must.Get(c.Status(ctx, id)).State, "cancelled")
	}
}

func TestAnotherVoteIsNoticed(t *testing.T) {
	c := meddled(func(_ string, body []byte) ([]byte, error) {
		if outcome, err := values.Decode[values.Outcome](body); err == nil {
			outcome.Vote.Tag[0]++
			return values.Encode(outcome), nil
		}
		return body, nil
	})
	refused(t, fault.BadCommitment)(c.Result(ctx, os.Getenv("JOB")))
}

func TestWhoeverWaitsGivesTheKeys(t *testing.T) {
	prepared := must.Get(owner().Prepare(stressed))
	equal(t, bytes.Contains(values.Encode(prepared.submission), reverse.code[:16]), false) // the module is sealed
	must.Get(Ask[values.Accepted](ctx, owner(), "submit", nil, prepared.submission))
	equal(t, must.Get(owner().Wait(ctx, prepared.ID.String())).Text(), "desserts")
}

func TestWrongDraftsAndCallersAreRefused(t *testing.T) {
	c, door := owner(), Address{URL: os.Getenv("URL")}
	for kind, drafts := range map[fault.Kind][]Draft{
		fault.NotWasm:              {Job([]byte("text"))},
		fault.MalformedModule:      {Job(reverse.code[:20])},
		fault.MissingEntry:         {Function(reverse.code, "main")},
		fault.ContradictoryOptions: {stressed.PublicInput(nil), stressed.Arguments("x"), stressed.Deposit(1)},
		fault.AboveCap:             {reverse.Limits(values.JobLimits{Fuel: 1 << 62})},
		fault.InvalidField: {
			{}, reverse.Replicas(1), reverse.Budget(-1), reverse.Proof(Quorum(4, 2)), Python(nil, "cobol"),
			Python(nil, "python").Files(map[string][]byte{"../out": nil}),
		},
	} {
		for _, draft := range drafts {
			refused(t, kind)(c.Prepare(draft))
		}
	}
	reader := must.Get(Connect(ctx, Options{Door: door, Token: os.Getenv("TOKEN")}))
	equal(t, must.Get(reader.Status(ctx, os.Getenv("JOB"))).State, "completed")
	refused(t, fault.NotAllowed)(reader.Cancel(ctx, os.Getenv("JOB")))
	refused(t, fault.MissingKey)(reader.Submit(ctx, stressed))
	key := must.Get(readSecret(tenant().keys.folder + "/identity.key"))
	must.Get(Connect(ctx, Options{Door: door, Identity: key, Network: c.Network}))
	for kind, all := range map[fault.Kind][]Options{
		fault.NotSignedIn:  {{Door: door}, {Door: door, Token: "qt1_0_0"}},
		fault.InvalidField: {{Door: Address{URL: strings.Replace(door.URL, "127.0.0.1", "0.0.0.0", 1)}}, {As: "../x"}, {Door: door, Identity: key}},
		fault.WrongNetwork: {{Network: values.Digest{1}}, {Door: Address{URL: door.URL, Node: "0"}, Identity: key, Network: c.Network}},
		fault.NoNetwork:    {{Home: t.TempDir()}, {Door: Address{URL: "unix:" + t.TempDir()}}},
	} {
		for _, options := range all {
			refused(t, kind)(Connect(ctx, options))
		}
	}
}
