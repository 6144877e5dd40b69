package receipt

import (
	"math/big"
	"slices"

	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/internal/terms"
	"quorate/values"
)

func (e *exam) checkSettlement() {
	if e.checkOutcome(); e.hasChannel() {
		e.checkVoucher()
		return
	}
	must.Hold(e.Voucher == nil, "a voucher, although an escrow pays")
	if e.Settlement == nil {
		return
	}
	e.settled = new(must.Get(values.Decode[values.Settlement](e.Settlement.Event)))
	settled, first, last := e.settled, e.escrowPoint, e.checkpointOf(e.Settlement)
	must.Hold(first.Size != last.Size || first.Root == last.Root, "the ledger has shown two logs of one size")
	must.Hold(first.Size == last.Size || (first.Size < last.Size) == (first.Height <= last.Height), "the ledger's log shrank")
	named := e.isOurs(settled.Network, settled.Agreement) && settled.Job == e.agreed.Job
	must.Hold(named, "the settlement is of another agreement")
	must.Hold(settled.Height >= e.opened.Height && settled.TimeMs >= e.opened.TimeMs, "it is dated before the escrow")
	must.Hold(settled.Height <= last.Height && settled.TimeMs <= last.TimeMs, "it is dated after its checkpoint")
	ofCall, refund := e.effectOfCall()
	if e.isRecomputed(ofCall, refund) {
		return
	}
	// Others may have posted evidence that this receipt lacks. Then only the bounds of the agreement can be checked.
	noResult := settled.Cause != "expire" && !settled.Accepted && !e.Verdict.Accepted
	must.Hold(settled.Cause == "force" || noResult, "the settlement is not what the evidence says")
	must.Hold(len(e.paidAs("deposit"))+len(e.paidAs("transfer")) == len(ofCall), "a payment that no call has made")
	e.checkBounds()
	if settled.Accepted && e.Verdict.Accepted {
		shared := slices.ContainsFunc(settled.Reputation, func(event values.ReputationEvent) bool {
			return event.Kind == "agreed" && slices.Contains(e.lastTally().Agreed, event.Account)
		})
		must.Hold(shared, "the ledger accepted the result of other members")
	}
}

func (e *exam) isRecomputed(ofCall []values.Payment, refund int64) bool {
	for _, rounds := range e.postings() {
		ruled, expected := e.judge(rounds, e.settled.Cause == "cancel"), *e.settled
		expected.Verdict, expected.Accepted = crypto.ValueDigest(ruled.verdict), ruled.paid
		expected.Reputation, expected.Note = ruled.reputation, ""
		if ruled.verdict.Accepted && !ruled.paid {
			expected.Note = "accepted, not delivered"
		}
		for _, bond := range []int64{e.agreed.BondMicro, 0} {
			expected.Payments = append(e.payments(ruled.dues, e.heldMicro(bond), bond+refund), ofCall...)
			if values.Equal(expected, e.settled) {
				return true
			}
		}
	}
	return false
}

// paidOutBeside is what has left the escrow beside the bond and the deposit. Stakes pay penalties, and contracts transfers.
func (e *exam) paidOutBeside(bondMicro int64) *big.Int {
	amounts := []int64{-bondMicro, -e.deposit()}
	for _, item := range e.settled.Payments {
		if item.Reason != "slash" && item.Reason != "transfer" {
			amounts = append(amounts, item.AmountMicro)
		}
	}
	return terms.Sum(amounts...)
}

// heldMicro is what the escrow held for the members, if bondMicro went back. A check may have added places, which only
// the sum of the payments shows. Either sum is within the budget, and so fits into 64 bits.
func (e *exam) heldMicro(bondMicro int64) int64 {
	first, held, place := terms.SpendAtMost(e.agreed).Int64(), e.paidOutBeside(bondMicro), terms.PlaceMicro(e.agreed).Int64()
	isExtended := e.check != nil && terms.Above(held, first) && !terms.Above(held, e.job.Core.BudgetMicro)
	if isExtended && place > 0 && held.Int64()%place == 0 {
		return held.Int64()
	}
	return first
}

func (e *exam) paidAs(reason string) []values.Payment {
	return lists.Filter(e.settled.Payments, func(item values.Payment) bool { return item.Reason == reason })
}

func (e *exam) spokenOf() []id {
	return lists.Map(e.settled.Reputation, func(event values.ReputationEvent) id { return event.Account })
}

// postings has the evidence that the ledger may have seen: the node's, or one round that a member has posted.
func (e *exam) postings() [][]ballot {
	switch e.settled.Cause {
	case "expire":
		return [][]ballot{nil}
	case "cancel":
		return [][]ballot{lists.Map(e.ballots, func(round ballot) ballot { return round.only(nil) })}
	}
	found := [][]ballot{e.ballots}
	for _, round := range e.ballots {
		if round.closing != nil {
			failed := e.tally(round).Failed
			with, without := append(e.spokenOf(), failed...), lists.Without(e.spokenOf(), failed)
			found = append(found, []ballot{round.only(with)}, []ballot{round.only(without)})
		}
	}
	return found
}

func (e *exam) checkBounds() {
	requester, paid := e.agreed.Requester, []id{}
	for _, item := range e.settled.Payments {
		switch item.Reason {
		case "slash":
			_, isShown := e.offers[item.Source]
			fair := isShown && item.Account == requester
			must.Hold(fair && item.AmountMicro <= e.agreed.BondMicro, "a bond is lost that is not at stake")
		case "refund":
			must.Hold(item.Source == requester && item.Account == requester, "a refund to somebody else")
		case "price", "attempt":
			offer, drawn := e.offers[item.Account]
			must.Hold(drawn && item.Source == requester, "%.16s is paid and was not drawn", item.Account)
			most := e.agreed.PriceMaxMicro
			if item.Reason == "attempt" {
				most = min(terms.PricesFor(&e.job.Core, offer).AttemptMicro, e.agreed.AttemptMaxMicro)
			}
			must.Hold(item.AmountMicro <= most, "%.16s is paid more than was agreed", item.Account)
			paid = append(paid, item.Account)
		}
	}
	empties := func(bond int64) bool { return e.paidOutBeside(bond).Cmp(big.NewInt(e.heldMicro(bond))) == 0 }
	must.Hold(empties(0) || empties(e.agreed.BondMicro), "the settlement does not empty the escrow")
	must.Hold(lists.Unique(paid), "the settlement pays a member twice")
	must.Hold(lists.Within(e.spokenOf(), e.members), "the settlement moves the reputation of someone who was not drawn")
}
