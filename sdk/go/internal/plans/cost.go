package plans

import (
	"maps"
	"math/bits"
	"slices"

	"quorate/values"
)

// Cost is what each of the three operators spends on a plan.
type Cost struct {
	Rounds    int64 `json:"rounds"`
	SentBytes int64 `json:"sent_bytes"`
	Fuel      int64 `json:"fuel"`
}

type tally struct {
	Cost
	lanes, uncheckedTerms int64
	// uncheckedAnds counts words of AND gates.
	uncheckedAnds       int64
	hasUncheckedShuffle bool
}

func fixed(name string) int64 { return values.Words().PlanCost[name] }

func (t *tally) send(rounds, words int64) {
	t.Rounds += rounds
	t.SentBytes += fixed("element_bytes") * words
	t.Fuel += fixed("fuel_of_round")*rounds + fixed("fuel_of_sent_or_checked")*words
}

func (t *tally) coin() { t.send(2, 2*fixed("coin_elements")) }

func totalSize(gates []*gate) (total int64) {
	for _, each := range gates {
		total += each.size()
	}
	return total
}

func (t *tally) gate(g *gate) {
	largest := g.size()
	for _, x := range g.operands {
		largest = max(largest, x.size())
	}
	t.Fuel += fixed("fuel_of_gate") + fixed("fuel_of_element")*t.lanes*largest
	if g.kind == "matmul" {
		t.Fuel += t.lanes * g.size() * g.operands[0].shape[1]
	}
}

// secretTerms is how many terms the check gets from a product of two secrets. It is 0 for other gates.
func (g *gate) secretTerms() int64 {
	if len(g.operands) == 2 && g.operands[0].secret && g.operands[1].secret {
		switch g.kind {
		case "multiply":
			return g.size()
		case "dot":
			return g.operands[0].size()
		case "matmul":
			return g.operands[0].shape[1]
		}
	}
	return 0
}

func (t *tally) products(gates []*gate) {
	for _, each := range gates {
		t.uncheckedTerms += each.secretTerms()
	}
	t.send(1, t.lanes*totalSize(gates))
}

func (t *tally) check(lanes int64) {
	if t.uncheckedAnds > 0 {
		t.reduceAnds()
	}
	terms, fold := t.uncheckedTerms, fixed("fold")
	if terms == 0 {
		return
	}
	t.Fuel += fixed("fuel_of_sent_or_checked") * lanes * terms
	for t.coin(); terms > fixed("unfolded_max"); t.coin() {
		terms = (terms + fold - 1) / fold
		t.send(1, lanes*(fold*fold-1))
	}
	t.coin()
	t.send(3, lanes*(2*terms+3))
	if t.hasUncheckedShuffle {
		t.send(2, lanes)
	}
	t.uncheckedTerms, t.hasUncheckedShuffle = 0, false
}

func (t *tally) openMasked(elements int64) {
	t.check(t.lanes)
	t.Fuel += fixed("fuel_of_masked") * elements
	t.send(1, 2*t.lanes*elements)
}

func (t *tally) masked(gates []*gate) {
	t.openMasked(totalSize(gates))
	var rounds, products, signs int64
	for _, each := range gates {
		if width := max(each.maskedBits, fixed("compared_bits_min")); each.kind == "negative" {
			rounds = max(rounds, int64(4+bits.Len64(uint64(width-3))))
			products, signs = products+each.size()*(5*width-6), signs+each.size()
			t.Fuel += fixed("fuel_of_round")
		}
	}
	t.send(rounds, products)
	if t.uncheckedTerms += products; signs > 0 && t.lanes > 1 {
		t.check(1)
		t.send(1, 2*signs)
	}
}

// A level counts the openings before a gate, and then the products since the last opening.
const opening = 1 << 32

// turns has the gates for which the parties must talk, by their levels.
func (c *circuit) turns() map[int64][]*gate {
	levels, turns := map[*gate]int64{}, map[int64][]*gate{}
	for _, each := range c.gates {
		for _, x := range each.operands {
			levels[each] = max(levels[each], levels[x])
		}
		if each.maskedBits > 0 || each.kind == "permute" {
			levels[each] = (levels[each]/opening + 1) * opening
		} else if each.secretTerms() > 0 {
			levels[each]++
		} else {
			continue
		}
		turns[levels[each]] = append(turns[levels[each]], each)
	}
	return turns
}

// lanes is the number of primes that the values need.
func (c *circuit) lanes() int64 {
	for _, each := range c.gates {
		if max(each.bits(), each.maskedBits+maskRoomBits) > onePrimeBits && !(c.isPacked && each.isNarrow()) {
			return 2
		}
	}
	return 1
}

// CostOf checks the plan. A bad one ends the chain of the package must.
func CostOf(plan values.Plan) Cost {
	made := check(plan)
	t := tally{lanes: made.lanes()}
	for _, each := range made.gates {
		t.gate(each)
	}
	turns := made.turns()
	kept, keptMax := int64(0), fixed("kept_elements_min")
	for _, turn := range turns {
		keptMax = max(keptMax, 2*countKept(turn))
	}
	for _, level := range slices.Sorted(maps.Keys(turns)) {
		count := countKept(turns[level])
		if kept += count; made.isPacked && kept > keptMax {
			t.check(t.lanes)
			kept = count
		}
		if level%opening == 0 {
			t.open(turns[level], made.isPacked)
		} else {
			t.products(turns[level])
		}
	}
	outputs := totalSize(made.outputs)
	tags := outputs
	if len(turns) == 0 {
		t.Fuel *= 2
	} else {
		keys := min(outputs, fixed("block"))
		tags = (outputs + keys - 1) / keys
		t.send(3, 2*fixed("coin_elements")+t.lanes*(2+tags))
		t.uncheckedTerms += keys
		t.check(t.lanes)
	}
	t.Fuel += fixed("fuel_of_element") * t.lanes * (outputs + tags)
	return t.Cost
}
