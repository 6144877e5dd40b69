package plans

import (
	"math/bits"
	"slices"
)

// isPackable says whether the packed engine can evaluate the gate.
func (g *gate) isPackable() bool {
	if g.kind == "shift" {
		return g.dropped <= fixed("packed_dropped_bits_max")
	}
	return g.kind == "negative" && g.maskedBits <= fixed("packed_sign_bits_max")
}

// isNarrow says whether the packed engine opens the operand of a shift or a negative modulo one prime.
func (g *gate) isNarrow() bool {
	return g.isPackable() && (g.kind == "negative" || g.maskedBits <= fixed("packed_shift_bits_max"))
}

// unclamped is what a minimum compares with its ceiling, so that both comparisons of a clamp share their rounds.
func (c *circuit) unclamped(x, ceiling *gate) *gate {
	if !c.isPacked || x.maximumOf == nil {
		return x
	}
	value, floor := x.maximumOf[0], x.maximumOf[1]
	fits := value.secret && slices.Equal(value.shape, x.shape) && max(value.bits(), ceiling.bits()) < fixed("packed_sign_bits_max")
	if fits && floor.high.Cmp(ceiling.low) < 0 {
		return value
	}
	return x
}

// countKept is how many elements the packed engine keeps of these gates until it checks them.
func countKept(gates []*gate) (kept int64) {
	for _, each := range gates {
		if each.secretTerms() > 0 {
			kept += each.size() + totalSize(each.operands)
		} else if each.isPackable() {
			kept += fixed("kept_for_packed") * each.size()
		}
	}
	return kept
}

func countWords(count int64) int64 { return (count + fixed("word_bits") - 1) / fixed("word_bits") }

// packed counts the gates of the packed engine in one group, which share their rounds.
func (t *tally) packed(gates []*gate) {
	shifts, signs := ofKinds(gates, "shift"), ofKinds(gates, "negative")
	shifted, compared := totalSize(shifts), totalSize(signs)
	wide := totalSize(slices.DeleteFunc(shifts, (*gate).isNarrow))
	rounds, words := int64(2), 2*(shifted+wide+compared)+t.lanes*(3*shifted+2*compared)
	if len(signs) > 0 {
		var width int64
		for _, each := range signs {
			width = max(width, each.maskedBits)
		}
		andWords := (4*width - 1) * countWords(compared)
		rounds, words = int64(4+bits.Len64(uint64(width-1))), words+andWords+2*countWords(compared)
		t.uncheckedAnds += andWords
	}
	t.multiply(rounds, words, 6*shifted+2*compared)
}

func (t *tally) reduceAnds() {
	wordBits, fold := fixed("word_bits"), fixed("fold")
	words := wordBits * countWords(t.uncheckedAnds)
	t.Fuel += fixed("fuel_of_and_word") * words
	t.send(1, wordBits*wordBits)
	terms := fixed("and_terms") * words
	for t.coin(); 3*terms > fixed("unfolded_max"); t.coin() {
		terms = (terms + fold - 1) / fold
		t.send(1, fold*fold-1)
	}
	t.uncheckedTerms, t.uncheckedAnds = t.uncheckedTerms+3*terms, 0
}
