package receipt

import (
	"cmp"
	"math/big"
	"reflect"
	"slices"

	"quorate/internal/lists"
	"quorate/internal/terms"
	"quorate/values"
)

// The ledger's rules of settlement (src/quorate/ledger/payouts.py), for evidence that has passed the step of the ballots.

const byProcessorTime, fuelPerCPUMs = 1, 5_000_000

// A check pays at most this multiple of its lowest bill for time. A lower bill than the floor counts as the floor.
const paddingFactor, paddingFloorMs = 4, 500

// ballot is one round. Its lists are in the order of the draw, except for those that a check has asked.
type ballot struct {
	number           int64
	asked, committed []id
	assignments      map[id]id
	commitments      map[id]id
	closing          *values.RoundClose
	openings         []values.Opening
}

type delivery struct {
	round  int64
	result id
}

type judgement struct {
	verdict    values.Verdict
	paid       bool
	dues       []values.Payment
	reputation []values.ReputationEvent
}

func (b ballot) openers() []id {
	return lists.Map(b.openings, func(item values.Opening) id { return item.Member })
}

func (b ballot) results() map[id]bool {
	return lists.Set(lists.Map(b.openings, func(item values.Opening) id { return item.Body.ResultDigest }))
}

// only keeps the openings of these members.
func (b ballot) only(members []id) ballot {
	b.openings = lists.Filter(b.openings, func(item values.Opening) bool { return slices.Contains(members, item.Member) })
	return b
}

// equalsVote compares by content, because == would compare the addresses of the links of segments.
func equalsVote(vote values.Vote) func(values.Vote) bool {
	return func(other values.Vote) bool { return reflect.DeepEqual(vote, other) }
}

func (e *exam) tally(round ballot) values.Tally {
	ended := values.Tally{Round: round.number, Outcome: "short"}
	if round.closing == nil && e.check == nil {
		ended.Silent = round.asked[:min(len(round.asked), terms.CohortMax)]
		return ended
	}
	ended.Silent = lists.Without(round.committed, round.openers())
	var votes []values.Vote
	var groups [][]id
	for _, item := range round.openings {
		if vote := item.Body.Vote; !slices.Contains(values.Words().Votable, vote.Status) {
			ended.Failed = append(ended.Failed, item.Member)
		} else if place := slices.IndexFunc(votes, equalsVote(vote)); place >= 0 {
			groups[place] = append(groups[place], item.Member)
		} else {
			votes, groups = append(votes, vote), append(groups, []id{item.Member})
		}
	}
	if e.check != nil {
		ended.Agreed = e.agreedInCheck(round, groups)
		ended.Dissented = lists.Without(round.openers(), slices.Concat(ended.Agreed, ended.Failed))
		ended.Outcome = cmp.Or(when(len(ended.Agreed) > 0, "accepted"), when(len(groups) > 1, "split"), "short")
		return ended
	}
	width, top := e.method.Width(round.closing), int64(0)
	for _, group := range groups {
		size := int64(len(group))
		if top = max(top, size); size >= e.method.Needed(width) {
			ended.Outcome, ended.Agreed = "accepted", group
		} else {
			ended.Dissented = append(ended.Dissented, group...)
		}
	}
	if top+width-int64(len(round.openings)) < e.method.Needed(width) {
		ended.Outcome = "split"
	}
	return ended
}

// agreedInCheck has the members whose result stands, among groups of equal votes. A result is final once the requester's
// node has acknowledged it. The draw counts only with the opening of the commitment that it followed, and only while
// nobody differs from that.
func (e *exam) agreedInCheck(round ballot, groups [][]id) []id {
	if len(groups) == 0 || len(e.received) == 0 {
		return nil
	}
	best, openers := slices.MaxFunc(groups, func(one, other []id) int { return len(one) - len(other) }), round.openers()
	posted := slices.IndexFunc(openers, func(member id) bool {
		return e.check.Drawn != nil && round.commitments[member] == e.check.Drawn.Commitment
	})
	lead := openers[max(0, posted)]
	isDisputed := len(groups) > 1 || !slices.Contains(best, lead)
	if e.check.IsEnough(len(best), len(groups) > 1) || posted >= 0 && !isDisputed && e.check.IsConfirmed(lead, best) {
		return best
	}
	return nil
}

// billed takes the middle of times and sizes, because they are no part of the vote. In a check, two colluders could set
// it, so an amount that has a floor is also limited by the lowest one.
func (e *exam) billed(agreed []values.Opening) *terms.Usage {
	middle := func(floor int64, field func(values.Opening) int64) int64 {
		amounts := slices.Sorted(slices.Values(lists.Map(agreed, field)))
		amount := amounts[(len(amounts)-1)/2]
		if e.check != nil && floor > 0 {
			return terms.AtMost(terms.Product(paddingFactor, max(floor, amounts[0])), amount)
		}
		return amount
	}
	bucket := agreed[0].Body.Vote.FuelBucket
	fuel := big.NewInt(bucket)
	if bucket == byProcessorTime {
		fuel = terms.Product(fuelPerCPUMs, middle(paddingFloorMs, func(item values.Opening) int64 { return item.Body.CpuBucketMs }))
	}
	return &terms.Usage{
		Fuel:        fuel,
		Seconds:     middle(1, func(item values.Opening) int64 { return item.Body.Seconds }),
		ResultBytes: middle(0, func(item values.Opening) int64 { return item.Body.ResultBytes }),
	}
}

func (e *exam) isDelivered(agreed ballot) bool {
	count := int64(0)
	for result := range agreed.results() {
		if e.received[delivery{agreed.number, result}] {
			count++
		}
	}
	return count >= e.agreed.Results
}

func (j *judgement) note(members []id, kind string) {
	for _, member := range members {
		j.reputation = append(j.reputation, values.ReputationEvent{Account: member, Kind: kind})
	}
}

// dues has the prices for this usage, or without one the pay for an attempt.
func (e *exam) dues(members []id, used *terms.Usage) []values.Payment {
	return lists.Map(members, func(member id) values.Payment {
		prices, due := terms.PricesFor(&e.job.Core, e.offers[member]), values.Payment{Source: e.agreed.Requester, Account: member}
		due.Reason, due.AmountMicro = "attempt", min(prices.AttemptMicro, e.agreed.AttemptMaxMicro)
		if used != nil {
			due.Reason, due.AmountMicro = "price", terms.AtMost(terms.Price(prices, &e.job, *used), e.agreed.PriceMaxMicro)
		}
		return due
	})
}

func (e *exam) judge(rounds []ballot, payCommits bool) (ruled judgement) {
	verdict := &ruled.verdict
	verdict.Network, verdict.Agreement, verdict.Rule = e.network, e.opened.Agreement, e.method.Rule()
	for _, round := range rounds {
		ended := e.tally(round)
		agreed, owed := round.only(ended.Agreed), round.openers()
		verdict.Rounds, verdict.Accepted = append(verdict.Rounds, ended), ended.Outcome == "accepted"
		if payCommits {
			owed = round.committed
		}
		if ruled.paid = verdict.Accepted && e.isDelivered(agreed); ruled.paid {
			ruled.dues = append(ruled.dues, e.dues(ended.Agreed, e.billed(agreed.openings))...)
			ruled.note(ended.Agreed, "agreed")
			ruled.note(ended.Dissented, "dissented")
		} else {
			ruled.dues = append(ruled.dues, e.dues(owed, nil)...)
			ruled.note(owed, "attempted")
		}
		if verdict.Accepted {
			verdict.Vote = &agreed.openings[0].Body.Vote
			verdict.Reexecuted = round.closing != nil && e.method.Width(round.closing) > e.method.WidthAtStart(1)
			if e.agreed.ClearsHonestVotes {
				clearHonestVotes(verdict, rounds)
			}
			return ruled
		}
	}
	verdict.Reason = carried("no_outcome")
	return ruled
}

// clearHonestVotes removes those who voted for the accepted result from the dissenters of each round.
func clearHonestVotes(verdict *values.Verdict, rounds []ballot) {
	for place := range verdict.Rounds {
		right := rounds[place]
		right.openings = lists.Filter(right.openings, func(item values.Opening) bool { return equalsVote(*verdict.Vote)(item.Body.Vote) })
		verdict.Rounds[place].Dissented = lists.Without(verdict.Rounds[place].Dissented, right.openers())
	}
}

// payments empties the escrow: the dues in their order while heldMicro lasts, and then the refund with backMicro.
func (e *exam) payments(dues []values.Payment, heldMicro, backMicro int64) (paid []values.Payment) {
	left, requester := heldMicro, e.agreed.Requester
	for _, due := range dues {
		if due.AmountMicro = min(due.AmountMicro, left); due.AmountMicro > 0 {
			paid, left = append(paid, due), left-due.AmountMicro
		}
	}
	if left += backMicro; left > 0 {
		paid = append(paid, values.Payment{Source: requester, Account: requester, AmountMicro: left, Reason: "refund"})
	}
	return paid
}
