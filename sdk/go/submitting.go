package quorate

import (
	"context"
	"errors"
	"slices"
	"time"

	"quorate/fault"
	"quorate/internal/crypto"
	"quorate/internal/must"
	"quorate/internal/terms"
	"quorate/values"
)

const inlineBytesMax, drawWaitMs, colludersPerMille = 256 << 10, 500, 200

// Prepared is a sealed and signed job that has not been sent. However often it is sent, it runs once.
type Prepared struct {
	ID         values.Digest
	submission values.Submission
	keys       *crypto.JobKeys
}

func (c *Client) built(draft Draft) (values.JobCore, []byte) {
	core, input := draft.build(time.Now().UnixMilli(), &c.genesis)
	core.Network, core.Requester, core.Node = c.Network, c.keys.signer().ID, c.node
	terms.CheckCaps(&values.Job{Core: core, InputBytes: int64(len(input))}, c.genesis.Caps)
	return core, input
}

func (c *Client) fitted(ctx context.Context, draft Draft) (Draft, error) {
	draft, err := c.checkedIfExact(ctx, draft)
	if err == nil {
		draft, err = c.bestVariant(ctx, draft)
	}
	if err != nil || !draft.needsPoolSize() {
		return draft, err
	}
	quote, err := c.quote(ctx, draft)
	if err != nil || quote.Risk == nil {
		return draft, err
	}
	return draft.forPool(quote.Risk.Operators), nil
}

// bestVariant lets only a refusal or a lack of credits rule a variant out, and never a node that is busy or gone.
func (c *Client) bestVariant(ctx context.Context, draft Draft) (Draft, error) {
	variants := draft.variants()
	if len(variants) == 1 {
		return draft, nil
	}
	canPay := c.canPay(ctx)
	for _, variant := range variants {
		quote, err := c.quote(ctx, variant)
		if errors.Is(err, fault.AboveCap) || errors.Is(err, fault.PolicyRefused) {
			continue
		} else if err != nil || quote.Error == "" && canPay(quote) {
			return variant, err
		}
	}
	return draft, nil
}

// canPay checks balance and quota, which a quote does not. What the node does not tell counts as enough.
func (c *Client) canPay(ctx context.Context) func(values.Quote) bool {
	account, unknown := c.Account(ctx, "")
	caller, _ := Ask[values.CallerView](ctx, c, "who_calls", nil, nil)
	hasQuota := caller.Quotas != nil && caller.Quotas.SpendDayMicro != nil && caller.Used != nil
	return func(quote values.Quote) bool {
		held := quote.EscrowMicro + quote.BondFeesMicro
		return (unknown != nil || held <= account.BalanceMicro) &&
			(!hasQuota || held-quote.BondMicro <= *caller.Quotas.SpendDayMicro-caller.Used.SpendDayMicro)
	}
}

// Quote has the price, who can read what, and the odds of a wrong result if a fifth of the operators collude. The input
// is not sent.
func (c *Client) Quote(ctx context.Context, draft Draft) (values.Quote, error) {
	draft, err := c.fitted(ctx, draft)
	if err != nil {
		return values.Quote{}, err
	}
	return c.quote(ctx, draft)
}

func (c *Client) quote(ctx context.Context, draft Draft) (values.Quote, error) {
	request := values.QuoteRequest{ColludersPerMille: colludersPerMille}
	if err := must.Try(func() { request.Core, _ = c.built(draft) }); err != nil {
		return values.Quote{}, err
	}
	return Ask[values.Quote](ctx, c, "quote", nil, request)
}

// Submit seals, signs and sends a job. It returns the id once the node no longer needs this client. If the job may have
// reached the node, the id comes with an error too.
func (c *Client) Submit(ctx context.Context, draft Draft) (string, error) {
	prepared, err := c.prepare(ctx, draft)
	if err == nil && draft.core.Program.Kind == "function" {
		err = c.requireSold(ctx, draft)
	}
	if err != nil {
		return "", err
	}
	return prepared.ID.String(), c.Send(ctx, prepared)
}

// Prepare is the first half of Submit, for programs that note the id before anything is paid. It may ask the node
// for a quote, to fit the defaults.
func (c *Client) Prepare(draft Draft) (Prepared, error) {
	return c.prepare(context.Background(), draft)
}

func (c *Client) prepare(ctx context.Context, draft Draft) (made Prepared, err error) {
	if draft, err = c.fitted(ctx, draft); err != nil {
		return made, err
	}
	var vault *crypto.Vault
	if draft.core.Private() {
		if vault, err = c.keys.vault(); err != nil {
			return made, err
		}
	}
	err = must.Try(func() {
		var job values.Job
		order, sent := values.Order{Name: draft.name}, &made.submission
		core, blob := c.built(draft)
		code := draft.code
		if vault != nil {
			var moduleKey []byte
			if len(core.SealedModules) > 0 {
				moduleKey, code = vault.SealModule(core, code)
				core.SealedModules[0] = crypto.BlobDigest(code)
			}
			made.keys, blob, order.Kept = vault.Seal(core, blob, moduleKey, crypto.Random)
			job, sent.WaitMs = made.keys.Job, drawWaitMs
		} else {
			core.Nonce = values.Digest(crypto.Random())
			job = values.Job{Core: core, InputDigest: crypto.BlobDigest(blob), InputBytes: int64(len(blob))}
		}
		order.Job, sent.Stamps = c.keys.identity.Stamp(c.Network, job)
		made.ID, sent.Orders, sent.Bundles = crypto.ValueDigest(job), []values.Order{order}, []values.KeyBundle{c.keys.identity.Bundle}
		checked(*sent)
		if sent.Blobs = [][]byte{blob}; code != nil {
			sent.Blobs = append(sent.Blobs, code)
		}
	})
	return made, err
}

// Send is the second half of Submit.
func (c *Client) Send(ctx context.Context, job Prepared) (err error) {
	if job.submission.Blobs, err = c.upload(ctx, job.submission.Blobs); err != nil {
		return err
	}
	accepted, err := Ask[values.Accepted](ctx, c, "submit", nil, job.submission)
	switch {
	case err != nil:
		return err
	case !slices.Equal(accepted.Jobs, []values.Digest{job.ID}):
		return another("job")
	case job.keys == nil:
		return nil
	}
	return c.giveKeys(ctx, job.keys, accepted.Draws)
}

// upload sends the large blobs that the node lacks, and returns the small ones for the submission itself.
func (c *Client) upload(ctx context.Context, blobs [][]byte) (small [][]byte, _ error) {
	for _, blob := range blobs {
		if len(blob) <= inlineBytesMax {
			small = append(small, blob)
			continue
		}
		digest := crypto.BlobDigest(blob).String()
		missing, err := Ask[values.Ids](ctx, c, "missing_blobs", nil, values.Ids{Digests: []string{digest}})
		if len(missing.Digests) > 0 {
			_, err = Ask[[]byte](ctx, c, "put_blob", Parameters{"digest": digest}, blob)
		}
		if err != nil {
			return nil, err
		}
	}
	return small, nil
}

// giveKeys returns when the members have their keys. If the draw does not verify, nobody gets one.
func (c *Client) giveKeys(ctx context.Context, keys *crypto.JobKeys, answer values.Draws) error {
	for len(answer.Draws) == 0 {
		view, err := c.Status(ctx, keys.ID.String())
		if err != nil || view.Round > 0 && !view.NeedsWraps {
			return err
		} else if view.EndedMs > 0 {
			return endOf(view)
		}
		ask := values.JobIds{Jobs: []values.Digest{keys.ID}, WaitMs: drawWaitMs}
		if answer, err = Ask[values.Draws](ctx, c, "draws", nil, ask); err != nil {
			return err
		}
	}
	wraps := values.JobWraps{Job: keys.ID}
	if err := must.Try(func() {
		agreement, offers := terms.CheckDraw(&c.genesis, &keys.Job, &answer)
		for _, offer := range offers {
			wraps.Wraps = append(wraps.Wraps, keys.Wrap(agreement, offer))
		}
	}); err != nil {
		c.Cancel(ctx, keys.ID.String()) // a dishonest node may ignore this, but it never gets the key
		return err
	}
	_, err := Ask[[]byte](ctx, c, "wrap", nil, values.Wraps{Jobs: []values.JobWraps{wraps}})
	return err
}

func another(what string) error {
	return fault.BadCommitment.In(what, "the node answered with another one").WithFix("check your node")
}
