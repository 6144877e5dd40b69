package receipt

import (
	"math/big"
	"reflect"
	"slices"

	"quorate/internal/lists"
	"quorate/internal/terms"
	"quorate/values"
)

// The ledger's rules of settlement (src/quorate/ledger/payouts.py), for evidence that has passed the step of the ballots.

const cohortMax, byProcessorTime, fuelPerCPUMs = 64, 1, 5_000_000

// ballot is one round. Its lists are in the order of the draw.
type ballot struct {
	number           int64
	asked, committed []id
	assignments      map[id]id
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
	if round.closing == nil {
		ended.Silent = round.asked[:min(len(round.asked), cohortMax)]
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

// billed takes the middle of times and sizes, because they are no part of the vote.
func billed(agreed []values.Opening) *terms.Usage {
	middle := func(field func(values.Opening) int64) int64 {
		amounts := lists.Map(agreed, field)
		slices.Sort(amounts)
		return amounts[(len(amounts)-1)/2]
	}
	bucket := agreed[0].Body.Vote.FuelBucket
	fuel := big.NewInt(bucket)
	if bucket == byProcessorTime {
		fuel = terms.Product(fuelPerCPUMs, middle(func(item values.Opening) int64 { return item.Body.CpuBucketMs }))
	}
	return &terms.Usage{
		Fuel:        fuel,
		Seconds:     middle(func(item values.Opening) int64 { return item.Body.Seconds }),
		ResultBytes: middle(func(item values.Opening) int64 { return item.Body.ResultBytes }),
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
			ruled.dues = append(ruled.dues, e.dues(ended.Agreed, billed(agreed.openings))...)
			ruled.note(ended.Agreed, "agreed")
			ruled.note(ended.Dissented, "dissented")
		} else {
			ruled.dues = append(ruled.dues, e.dues(owed, nil)...)
			ruled.note(owed, "attempted")
		}
		if verdict.Accepted {
			verdict.Vote = &agreed.openings[0].Body.Vote
			verdict.Reexecuted = e.method.Width(round.closing) > e.method.WidthAtStart(1)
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

// payments empties the escrow. The step of the escrow has shown that its sum fits into 64 bits.
func (e *exam) payments(dues []values.Payment, backMicro int64) (paid []values.Payment) {
	left, requester := terms.SpendAtMost(e.agreed).Int64(), e.agreed.Requester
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
