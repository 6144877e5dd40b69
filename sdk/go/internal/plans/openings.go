package plans

import (
	"math/bits"
	"slices"
)

// A piece is the part of a check_range gate that is in one batch.
type piece struct{ size, width int64 }

// open counts a group of gates that open something, in the order in which a party evaluates them.
func (t *tally) open(all []*gate, isPacked bool) {
	isOfPacked := func(g *gate) bool { return isPacked && g.isPackable() }
	gates := slices.DeleteFunc(slices.Clone(all), isOfPacked)
	for _, batch := range batchRangeChecks(ofKinds(gates, "check_range")) {
		t.checkRanges(batch)
	}
	if masked := ofKinds(gates, "shift", "negative"); len(masked) > 0 {
		t.masked(masked)
	}
	for _, each := range ofKinds(gates, "rank", "permute") {
		rows := each.shape[0]
		switch {
		case each.kind == "rank":
			t.rank(rows, each.maskedBits)
		case each.isInverse:
			t.openPositions(t.lanes, rows, 0)
			t.shuffle(t.lanes, rows, each.size()/rows)
		default:
			t.openPositions(t.lanes, rows, each.size()/rows)
		}
	}
	if len(gates) < len(all) {
		t.packed(slices.DeleteFunc(slices.Clone(all), func(g *gate) bool { return !isOfPacked(g) }))
	}
}

func batchRangeChecks(gates []*gate) (batches [][]piece) {
	room := int64(0)
	for _, each := range gates {
		for left := each.size(); left > 0; {
			if room == 0 {
				batches, room = append(batches, nil), fixed("range_batch_elements")
			}
			size, last := min(room, left), len(batches)-1
			batches[last] = append(batches[last], piece{size, each.maskedBits})
			left, room = left-size, room-size
		}
	}
	return batches
}

func (t *tally) multiply(rounds, words, terms int64) {
	t.send(rounds, words)
	t.uncheckedTerms += terms
}

func (t *tally) checkRanges(batch []piece) {
	var elements, products, rounds int64
	for _, each := range batch {
		elements += each.size
		products += 2 * each.size * (5*each.width - 6)
		rounds = max(rounds, int64(4+bits.Len64(uint64(each.width-3))))
	}
	t.openMasked(elements)
	t.multiply(1, elements, elements)
	t.coin()
	t.multiply(1, int64(len(batch)), elements)
	t.multiply(rounds, products, products)
	t.check(1)
	t.send(1, 2*3*int64(len(batch)))
}

func (t *tally) shuffle(lanes, rows, columns int64) {
	words := lanes * rows * (columns + 1)
	t.multiply(1, lanes*rows, 4*columns)
	t.send(3, 3*words)
	t.Fuel += fixed("fuel_of_sent_or_checked") * 4 * words
	t.hasUncheckedShuffle = true
}

func (t *tally) openPositions(lanes, rows, columns int64) {
	t.shuffle(lanes, rows, 1+columns)
	t.check(lanes)
	t.send(1, 2*lanes*rows)
}

func (t *tally) rank(rows, width int64) {
	t.openMasked(rows)
	for done := int64(0); done < width-1; done += fixed("digit_bits") {
		digit := min(fixed("digit_bits"), width-1-done)
		t.multiply(4*digit, 4*digit*rows, 4*digit*rows)
		if done > 0 {
			t.openPositions(1, rows, digit)
		}
		for at := int64(1); at < digit; at++ {
			t.multiply(1, rows<<at, rows<<at)
		}
		t.multiply(1, rows, rows<<digit)
		if done > 0 {
			t.shuffle(1, rows, 1)
		}
	}
	if t.lanes > 1 {
		t.openPositions(1, rows, 0)
		t.shuffle(t.lanes, rows, 1)
	}
}
