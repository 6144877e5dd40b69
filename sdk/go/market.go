package quorate

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/internal/terms"
	"quorate/values"
)

const idDigitsMin, orderValidMs, dayMs = 8, 600_000, 86_400_000

// Market has who offers what, the median prices, and the open auctions. The filter may have kind, function, privacy,
// region, and by, which is near, price or reputation.
func (c *Client) Market(ctx context.Context, filter Parameters) (values.MarketView, error) {
	return Ask[values.MarketView](ctx, c, "market", filter, nil)
}

// requireSold asks the offers whether somebody sells a function, and whether providers can vote on it.
func (c *Client) requireSold(ctx context.Context, draft Draft) error {
	name, compares := draft.core.Program.Entry, draft.core.Proof.Method != "trust"
	draft.core.Proof = trust
	draft.core.Demands.Allow = lists.Without(draft.core.Demands.Allow, []string{terms.ThinPool})
	quote, err := c.quote(ctx, draft)
	otherRule := slices.ContainsFunc(quote.Removed, func(line string) bool { return !strings.HasPrefix(line, "rule capability ") })
	exact := slices.ContainsFunc(quote.Offers, func(offer values.OfferLine) bool { return offer.IsExact })
	switch {
	case err != nil:
		return err
	case len(quote.Offers) == 0 && !otherRule:
		return fault.NoSuchFunction.In("function", "no provider sells %s", name).WithFix("Market shows what is sold")
	case len(quote.Offers) > 0 && compares && !exact:
		return fault.InexactFunction.In("proof", "the results of %s differ between machines", name).WithFix("use Trust")
	}
	return nil
}

// checkedIfExact gives a function without a proof the check, if most of its sellers say that it is exact. The quote for
// a check of one run lists them all, also those that sleep.
func (c *Client) checkedIfExact(ctx context.Context, draft Draft) (Draft, error) {
	if draft.core.Program.Kind != "function" || slices.Contains(draft.chosen, "proof") || !terms.SuitsCheck(&draft.core) {
		return draft, nil
	}
	var request values.QuoteRequest
	if err := must.Try(func() { request.Core, _ = c.built(draft) }); err != nil {
		return draft, err
	}
	request.Core.Proof = confirm(1)
	quote, err := Ask[values.Quote](ctx, c, "quote", nil, request)
	operators := func(offers []values.OfferLine) int {
		return len(lists.Set(lists.Map(offers, func(offer values.OfferLine) string { return offer.Operator })))
	}
	exact := lists.Filter(quote.Offers, func(offer values.OfferLine) bool { return offer.IsExact })
	if 2*operators(exact) > operators(quote.Offers) {
		draft = draft.Replicas(usualCopies)
	}
	return draft, err
}

// Account has the credits, the score and the last movements of the member with this name or id. "" means your own.
func (c *Client) Account(ctx context.Context, who string) (values.AccountView, error) {
	if who == "" {
		if err := must.Try(func() { who = c.keys.signer().ID.String() }); err != nil {
			return values.AccountView{}, err
		}
	}
	return Ask[values.AccountView](ctx, c, "account", Parameters{"account": who}, nil)
}

// OpenChannel puts micro-credits aside for the provider with this name or id. The channel then pays for your jobs with
// Trust, without the ledger.
func (c *Client) OpenChannel(ctx context.Context, provider string, micro int64) (values.ChannelView, error) {
	payee, err := c.providerNamed(ctx, provider)
	if err != nil {
		return values.ChannelView{}, err
	}
	var order values.MoneyOrder
	if err := must.Try(func() {
		must.Be(micro > 0, fault.InvalidField, "amount", "%d is less than 1", micro)
		signer := c.keys.signer()
		signed, stamps := signer.Stamp(c.Network, checked(values.OpenChannel{
			Network: c.Network, Node: c.node, Payee: payee, AmountMicro: micro,
			ExpiresMs: time.Now().UnixMilli() + orderValidMs, Nonce: values.Digest(crypto.Random()),
		}))
		order = values.MoneyOrder{Transaction: signed, Stamp: stamps[0], Bundle: signer.Bundle}
	}); err != nil {
		return values.ChannelView{}, err
	}
	return Ask[values.ChannelView](ctx, c, "open_channel", nil, order)
}

// Channels are those that have not ended, the oldest first.
func (c *Client) Channels(ctx context.Context) ([]values.ChannelView, error) {
	list, err := Ask[values.ChannelList](ctx, c, "channels", nil, nil)
	return list.Channels, err
}

// CloseChannel closes the channel whose id begins so. If its Stage is not "ended" yet, the node goes on by itself.
func (c *Client) CloseChannel(ctx context.Context, channel string) (values.ChannelView, error) {
	return Ask[values.ChannelView](ctx, c, "close_channel", Parameters{"channel": channel}, nil)
}

// providerNamed believes the node only for a name or a short id.
func (c *Client) providerNamed(ctx context.Context, text string) (values.Digest, error) {
	if id, err := values.ParseDigest(text); err == nil {
		return id, nil
	}
	list, err := Ask[values.ProviderList](ctx, c, "providers", nil, nil)
	found := lists.Filter(list.Providers, func(each values.ProviderView) bool {
		return text != "" && each.Name == text || len(text) >= idDigitsMin && strings.HasPrefix(each.Node, text)
	})
	if err == nil && len(found) != 1 {
		refusal := fault.UnknownAccount.In("provider", "%.64q fits %d of the providers", text, len(found))
		err = refusal.WithFix("give a whole id, or a name that Market shows")
	}
	if err != nil {
		return values.Digest{}, err
	}
	return values.ParseDigest(found[0].Node)
}

// Dispute has a settled public job judged by a jury, and returns the id of the jury's job. You pay the jury, at most
// the budget (0 is the usual one), and get that back if it refutes the result. Status of the jury has IsUpheld and Refuted.
// Beside the budget you pledge one bond for each accused member. It comes back only if the result is refuted.
func (c *Client) Dispute(ctx context.Context, job string, budget int64) (string, error) {
	news, err := Ask[values.CaseNews](ctx, c, "case", Parameters{"job": job}, nil)
	told := news.Case
	if err != nil || told == nil || !strings.HasPrefix(crypto.Digest("job", told.Job).String(), job) {
		return "", cmp.Or(err, another("job"))
	}
	var jury Prepared
	if err := must.Try(func() {
		signer := c.keys.signer()
		copied := checked(c.juryJob(told, cmp.Or(budget, budgetMicro)))
		signed, stamps := signer.Stamp(c.Network, copied)
		jury.ID, jury.submission = crypto.ValueDigest(copied), values.Submission{
			Orders: []values.Order{{Job: signed, Name: "jury of " + told.Dispute.Job.String()[:8]}},
			Stamps: stamps, Bundles: []values.KeyBundle{signer.Bundle},
		}
	}); err != nil {
		return "", err
	}
	return jury.ID.String(), c.Send(ctx, jury)
}

// juryJob copies a disputed job. It has at least the usual time, or a cheat could set clocks that no jury meets.
func (c *Client) juryJob(told *values.Case, budget int64) values.Job {
	job := must.Get(values.Decode[values.Job](told.Job))
	if job.Core.Private() {
		refusal := fault.NotDisputable.In("job", "the job is private, and this SDK cannot give its key to a jury")
		must.OK(refusal.WithFix("run quorate dispute JOB --disclose-to-jury"))
	}
	most := told.Proof.Replicas * (told.PriceMaxMicro + told.AttemptMaxMicro)
	var pledge int64 // The ledger wants it within the budget only for a named bond.
	if surety := told.Dispute.SuretyMicro; surety > 0 {
		pledge = (c.genesis.BondMicro + surety) * int64(len(told.Dispute.Members))
	}
	if most+pledge > budget {
		refusal := fault.UnaffordableJob.In("budget", "the jury may cost up to %d micro-credits", most+pledge)
		must.OK(refusal.WithLimit("%d", budget).WithFix("give a higher one"))
	}
	core, clocks, tierMs := &job.Core, job.Core.Timeouts, int64(30_000)
	if core.Program.WasmTier == "light" {
		tierMs = 5_000
	}
	core.Network, core.Requester, core.Node = c.Network, c.keys.signer().ID, c.node
	core.Disputes, core.Proof, core.Nonce = &told.Dispute, told.Proof, values.Digest(crypto.Random())
	core.Limits.RunMs = max(core.Limits.RunMs, min(tierMs, c.genesis.Caps.Limits.RunMs))
	core.Timeouts = values.Timeouts{
		MatchMs: 30_000, TransferMs: 300_000, RunMs: max(core.Limits.RunMs, clocks.RunMs), VerifyMs: 60_000,
	}
	core.Timeouts.TransferMs = extendTransferMs(core.Timeouts, core.Proof, &c.genesis, false)
	if untilStartMs(clocks) > slotWaitMs {
		core.Timeouts.TransferMs = untilStartMs(clocks)
	}
	core.ExpiresMs = time.Now().UnixMilli() + dayMs + clocks.RunMs
	// A juror may raise its price before the escrow opens.
	core.BudgetMicro = min(budget, 2*most+pledge)
	// Nobody may choose a jury.
	core.Resources = values.Resources{CpuCores: 1, StorageBytes: core.Resources.StorageBytes}
	core.Regions, core.Demands, core.Buy = nil, values.Demands{}, nil
	return job
}
