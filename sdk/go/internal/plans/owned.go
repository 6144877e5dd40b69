package plans

import (
	"slices"

	"quorate/values"
)

// requireClosed refuses a plan of several owners that opens a value of an unchecked input, or that checks no shares.
func (c *circuit) requireClosed() {
	isUnchecked := map[*gate]bool{}
	for _, each := range c.gates {
		inherits := each.kind != "check_range" && slices.ContainsFunc(each.operands, func(x *gate) bool { return isUnchecked[x] })
		require(!inherits || each.maskedBits == 0, "it compares or rounds, which an owner out of its range could unmask")
		isUnchecked[each] = inherits || each.kind == "input"
	}
	require(len(c.turns()) > 0, "its operators would not check the shares of the owners")
}

// RequireClosed checks the plan, and that several owners may use it.
func RequireClosed(plan values.Plan) { check(plan).requireClosed() }

// OwnedBytes is how many bytes of shares each owner gives to one operator. It also applies RequireClosed.
func OwnedBytes(plan values.Plan, owners []values.DataOwner) (sizes []int64) {
	made, next := check(plan), int64(0)
	made.requireClosed()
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
