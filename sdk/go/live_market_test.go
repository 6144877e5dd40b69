//go:build live

package quorate

import (
	"os"
	"strings"
	"testing"

	"quorate/fault"
	"quorate/internal/must"
	"quorate/receipt"
	"quorate/values"
)

func TestAFunctionIsCalledByItsName(t *testing.T) {
	c, search := tenant(), Sold("search").Arguments("flood").Files(map[string][]byte{"may.txt": []byte("The flood came.")})
	equal(t, len(must.Get(c.Market(ctx, Parameters{"function": "search"})).Offers), 4)
	for _, draft := range []Draft{search, search.Replicas(3)} {
		result := must.Get(c.run(draft))
		equal(t, result.Text(), "may.txt:1: The flood came.\n")
		equal(t, result.Voted, true)
		c.verified(t, result)
	}
	equal(t, must.Get(c.Quote(ctx, Sold("matmul"))).Replicas, 1)
	refused(t, fault.NoSuchFunction)(c.run(Sold("nothing")))
	refused(t, fault.InexactFunction)(c.run(Sold("matmul").Replicas(3)))
	refused(t, fault.InvalidField)(c.run(Sold("../search")))
	refused(t, fault.ContradictoryOptions)(c.run(search.Environment("A=1")))
	refused(t, fault.PolicyRefused)(c.run(search.Proof(values.Proof{Method: "spot", Replicas: 1, OneIn: 20})))
}

func TestASealedJobThroughAChannel(t *testing.T) {
	c := owner()
	before := must.Get(c.Account(ctx, ""))
	refused(t, fault.UnknownAccount)(c.OpenChannel(ctx, "nobody", 1))
	refused(t, fault.InvalidField)(c.OpenChannel(ctx, "provider-1", 0))
	refused(t, fault.TooFewCredits)(c.OpenChannel(ctx, "provider-1", 2*before.BalanceMicro))
	channel := must.Get(c.OpenChannel(ctx, "provider-1", 500_000)).Channel
	equal(t, must.Get(c.Account(ctx, "")).ChannelsMicro, 500_000)
	result := must.Get(c.run(reverse.PrivateInput([]byte("terces")).Trust()))
	equal(t, result.Text(), "secret")
	equal(t, c.verified(t, result).Voucher != nil, true)
	equal(t, must.Get(c.Channels(ctx))[0].PaidMicro, result.Outcome.PaidMicro)
	equal(t, must.Get(c.CloseChannel(ctx, channel[:8])).Stage, "ended")
	equal(t, must.Get(c.Account(ctx, "")).ChannelsMicro, 0)
	refused(t, fault.UnknownChannel)(c.CloseChannel(ctx, "0000"))
}

func TestAnAuction(t *testing.T) {
	c := tenant()
	result := must.Get(c.run(stressed.Auction()))
	equal(t, result.Text(), "desserts")
	report := receipt.Verify(c.verified(t, result), receipt.Pins{Network: c.Network})
	equal(t, strings.Contains(strings.Join(report.Trust, ""), "auction"), true)
}

func TestAJuryIsCalledAndItsReceiptIsNeverValid(t *testing.T) {
	c := owner()
	first := must.Get(c.run(reverse.PublicInput([]byte("terces")).Trust().Demands(values.Demands{NoRay: true})))
	refused(t, fault.JuryTooSmall)(c.Dispute(ctx, os.Getenv("JOB"), 0))
	sealed := must.Get(c.run(reverse.PrivateInput([]byte("terces")).Trust().Auction()))
	refused(t, fault.NotDisputable)(c.Dispute(ctx, sealed.Outcome.Job.String(), 0))
	refused(t, fault.UnaffordableJob)(c.Dispute(ctx, first.Outcome.Job.String(), 1))
	jury := must.Get(c.Dispute(ctx, first.Outcome.Job.String(), 0))
	equal(t, must.Get(c.Wait(ctx, jury)).Text(), "secret")
	equal(t, must.Get(c.Status(ctx, jury)).IsUpheld, true)
	found, pins := must.Get(c.Receipt(ctx, jury)), receipt.Pins{Network: c.Network}
	must.OK(os.WriteFile(os.Getenv("FILES")+"/jury.json", receipt.ToJSON(found), 0o600))
	equal(t, receipt.Verify(found, pins).Outcome, receipt.Unauthenticated)
	job := must.Get(values.Decode[values.Job](found.Job.Body))
	job.Core.Disputes = nil
	found.Job.Body = values.Encode(job)
	equal(t, receipt.Verify(found, pins).Outcome, receipt.Invalid)
	found.Job = c.verified(t, first).Job
	equal(t, receipt.Verify(found, pins).Outcome, receipt.Invalid)
}
