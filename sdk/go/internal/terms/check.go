package terms

import (
	"cmp"
	"math"
	"math/big"
	"slices"

	"quorate/internal/crypto"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/values"
)

// The proof confirm: one operator delivers, and the others confirm it in an order that is drawn only then
// (src/quorate/verify/check).

const (
	CheckProtocol = 16
	ThinPool      = "thin-pool"
	CohortMax     = 64

	sleepMsMax = 7 * 86_400_000 // for how long after its end the offer of a sleeping provider can be used
	certainPpb = 1_000_000_000

	operatorsPerColluder = 5 // in the odds that a receipt states
)

func (m Method) IsCheck() bool { return m.Method == "confirm" }

// SuitsCheck reports whether the job can have the proof confirm.
func SuitsCheck(core *values.JobCore) bool {
	return len(core.Privacy) == 0 && core.Buy == nil && core.Demands.BondMicro == 0 && core.Call == nil && core.Disputes == nil
}

// canBeAsked is false for a provider that only counts in the pool of a check.
func canBeAsked(entry values.RosterEntry) bool { return entry.Offer != values.Digest{} }

// UsableUntilMs is the time until which an escrow with these terms can be opened on the offer.
func UsableUntilMs(offer values.Offer, agreed *values.Agreement) int64 {
	if Method(agreed.Proof).IsCheck() {
		return AtMost(Sum(offer.ExpiresMs, sleepMsMax), math.MaxInt64)
	}
	return offer.ExpiresMs
}

func requireTermsOfCheck(core *values.JobCore, agreed *values.Agreement, roster values.Roster) {
	if !Method(agreed.Proof).IsCheck() {
		must.Hold(len(lists.Filter(roster.Entries, canBeAsked)) == len(roster.Entries), "the roster has an entry without an offer")
		return
	}
	must.Hold(SuitsCheck(core), "a check has no privacy tier, way to buy, bond or providers that the ledger chooses")
	isPlain := agreed.Rounds == 1 && agreed.Reserves == 0 && len(agreed.Channel) == 0 && agreed.Proof.Threshold == 0
	must.Hold(isPlain, "a check has one round, and no reserves, channel or threshold")
	must.Hold(agreed.Proof.Replicas > 1 && len(roster.Entries) <= CohortMax, "a check needs 2 runs, and has at most %d providers", CohortMax)
}

// Check is what a job with the proof confirm is judged by. Pool has the heaviest entry of each operator, sorted by name.
// Drawn is the ledger's second draw, if there was one.
type Check struct {
	Pool           []values.RosterEntry
	Operators      map[values.Digest]string
	Copies         int64
	AllowsThinPool bool
	Drawn          *values.ConfirmersDrawn
}

func heaviestFirst(one, other values.RosterEntry) int { return cmp.Compare(other.Weight, one.Weight) }

// NewCheck does not let further machines raise an operator's chances.
func NewCheck(core *values.JobCore, roster values.Roster) *Check {
	pool := firsts(slices.SortedFunc(slices.Values(roster.Entries), heaviestFirst), OperatorOf)
	slices.SortFunc(pool, func(one, other values.RosterEntry) int { return cmp.Compare(one.Operator, other.Operator) })
	operators := map[values.Digest]string{}
	for _, entry := range roster.Entries {
		operators[entry.Provider] = entry.Operator
	}
	return &Check{pool, operators, core.Proof.Replicas, slices.Contains(core.Demands.Allow, ThinPool), nil}
}

// CountEnough is how many agreeing operators of a pool need no order.
func CountEnough(operators, copies int64, isThin bool) int64 {
	if isThin {
		return max(operators/3+1, min(copies, operators))
	}
	return max(operators/2+1, min(copies, operators))
}

// IsEnough reports whether so many agreeing operators need no order.
func (c *Check) IsEnough(agreeing int, isDisputed bool) bool {
	return int64(agreeing) >= CountEnough(int64(len(c.Pool)), c.Copies, c.AllowsThinPool && !isDisputed)
}

// OperatorsOf has the operator of each member.
func (c *Check) OperatorsOf(members []values.Digest) []string {
	return lists.Map(members, func(member values.Digest) string { return c.Operators[member] })
}

// IsConfirmed reports whether, in some first part of the drawn order, those that agree outnumber the others by Copies - 1.
func (c *Check) IsConfirmed(lead values.Digest, agreeing []values.Digest) bool {
	others := lists.Filter(c.Pool, func(entry values.RosterEntry) bool { return entry.Operator != c.Operators[lead] })
	seed, margin := crypto.Derive("confirmers", c.Drawn.Agreement[:], c.Drawn.Beacon[:]), int64(0)
	agrees := lists.Set(c.OperatorsOf(agreeing))
	for _, entry := range drawOrder(values.Roster{Entries: others}, seed) {
		if !agrees[entry.Operator] {
			margin--
		} else if margin++; margin == c.Copies-1 {
			return true
		}
	}
	return false
}

// Odds is the sentence in a trust list. It follows from the roster, because the requester's node chose its weights.
func (c *Check) Odds(verdict values.Verdict) string {
	operators := len(c.Pool)
	if !verdict.Accepted || c.IsEnough(len(verdict.Rounds[len(verdict.Rounds)-1].Agreed), false) {
		enough := CountEnough(int64(operators), c.Copies, c.AllowsThinPool)
		return values.Carried("proof_confirm", "enough", enough, "operators", operators)
	}
	colluders := (operators + operatorsPerColluder - 1) / operatorsPerColluder
	ppm := (c.boundWinPpb(colluders) + 999) / 1000
	return values.Carried("proof_confirm_order", "colluders", colluders, "operators", operators, "ppm", ppm)
}

// boundWinPpb is the highest chance that a colluder leads, and the order lets the others confirm it. At each place, the
// remaining accomplices count as the heaviest operators, and the rest as the lightest. Each step rounds up, as in every
// verifier. Weights are at most 10^6, so the products fit into 64 bits.
func (c *Check) boundWinPpb(colluders int) int64 {
	sorted := slices.SortedFunc(slices.Values(c.Pool), heaviestFirst)
	ranked, known := lists.Map(sorted, func(entry values.RosterEntry) int64 { return entry.Weight }), map[[3]int]int64{}
	var win func(accomplices, others, margin int) int64
	win = func(accomplices, others, margin int) int64 {
		key := [3]int{accomplices, others, margin}
		if margin == 0 {
			return certainPpb
		} else if chance, isKnown := known[key]; isKnown || accomplices < margin {
			return chance
		}
		own, other := Sum(ranked[:accomplices]...).Int64(), Sum(ranked[len(ranked)-others:]...).Int64()
		weighted := own * win(accomplices-1, others, margin-1)
		if others > 0 {
			weighted += other * win(accomplices, others-1, margin+1)
		}
		known[key] = Ceil(big.NewInt(weighted), big.NewInt(own+other)).Int64()
		return known[key]
	}
	return win(colluders-1, len(ranked)-colluders, int(c.Copies)-1)
}
