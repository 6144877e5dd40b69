package plans

import (
	"slices"

	"quorate/values"
)

// OwnedBytes is how many bytes of shares each owner gives to one operator. The plan must open nothing before its end,
// and make the operators talk.
func OwnedBytes(plan values.Plan, owners []values.DataOwner) (sizes []int64) {
	made, next := check(plan), int64(0)
	masked := slices.ContainsFunc(made.gates, func(g *gate) bool { return g.maskedBits > 0 })
	require(!masked, "it compares or rounds, which an owner out of its range could unmask")
	require(len(made.turns()) > 0, "its operators would not check the shares of the owners")
	const others = "its inputs are not those of the owners"
	elementBytes := fixed("element_bytes") * made.lanes()
	for _, owner := range owners {
		first := next
		next += owner.Inputs
		require(next <= int64(len(plan.Inputs)), others)
		present := plan.Inputs[next-1]
		require(slices.Equal(present.Shape, []int64{1}) && present.Low == 0 && present.High == 1, others)
		sizes = append(sizes, elementBytes*totalSize(made.gates[first:next])) // the inputs are the first gates
	}
	require(next == int64(len(plan.Inputs)), others)
	return sizes
}
