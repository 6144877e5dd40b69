package plans

import (
	"math/big"
	"slices"

	"quorate/internal/lists"
)

func commonShape(a, b []int64) []int64 {
	if len(a) < len(b) {
		a, b = b, a
	}
	common := slices.Clone(a)
	for at, length := range b {
		other := &common[len(a)-len(b)+at]
		require(*other == length || *other == 1 || length == 1, "two shapes do not fit together")
		*other = max(*other, length)
	}
	return common
}

func (g *gate) length(axis int64) int64 {
	require(0 <= axis && axis < int64(len(g.shape)), "a shape lacks an axis")
	return g.shape[axis]
}

func (g *gate) withAxis(axis int64, lengths ...int64) []int64 {
	g.length(axis)
	return slices.Concat(g.shape[:axis], lengths, g.shape[axis+1:])
}

func shapeOf(operation string, of []*gate, attributes []int64) []int64 {
	x, y := of[0], of[len(of)-1]
	fits := func(holds bool) { require(holds, "the shapes of a "+operation+" do not fit") }
	switch operation {
	case "matmul":
		fits(len(x.shape) == 2 && len(y.shape) == 2 && x.shape[1] == y.shape[0])
		return []int64{x.shape[0], y.shape[1]}
	case "dot":
		fits(len(x.shape) > 0 && slices.Equal(x.shape, y.shape))
		return x.shape[:len(x.shape)-1]
	case "sum":
		return x.withAxis(attributes[0])
	case "reshape":
		fits(sizeOf(attributes) == x.size())
		return attributes
	case "transpose":
		fits(len(attributes) == len(x.shape) && lists.Unique(attributes))
		return lists.Map(attributes, x.length)
	case "broadcast":
		fits(slices.Equal(commonShape(x.shape, attributes), attributes))
		return attributes
	case "slice":
		length, first, count, stride := x.length(attributes[0]), attributes[1], attributes[2], attributes[3]
		fits(0 <= first && first < length && 0 < count && count <= length)
		last := first + (count-1)*stride
		fits(stride != 0 && -length <= stride && stride <= length && 0 <= last && last < length)
		return x.withAxis(attributes[0], count)
	case "take":
		fits(y.kind == "constant" && y.low.Sign() >= 0 && y.high.Int64() < x.length(attributes[0]))
		return x.withAxis(attributes[0], y.shape...)
	case "concatenate":
		axis, total := attributes[0], int64(0)
		for _, part := range of {
			fits(slices.Equal(part.withAxis(axis), x.withAxis(axis)))
			total += part.length(axis)
		}
		return x.withAxis(axis, total)
	case "windows":
		return append(x.withAxis(attributes[0], x.length(attributes[0])-attributes[1]+1), attributes[1])
	}
	return commonShape(x.shape, y.shape)
}

func times(a, b *big.Int) *big.Int { return new(big.Int).Mul(a, b) }

func rangeOf(operation string, of []*gate, attributes []int64) (low, high *big.Int) {
	x, y := of[0], of[len(of)-1]
	low, high = x.low, x.high
	switch operation {
	case "add":
		return new(big.Int).Add(low, y.low), new(big.Int).Add(high, y.high)
	case "subtract":
		return new(big.Int).Sub(low, y.high), new(big.Int).Sub(high, y.low)
	case "multiply", "matmul", "dot":
		corners, terms := []*big.Int{times(low, y.low), times(low, y.high), times(high, y.low), times(high, y.high)}, one
		if low = least(corners...); x == y && operation != "matmul" {
			low = most(low, zero)
		}
		if operation != "multiply" {
			terms = big.NewInt(x.shape[len(x.shape)-1])
		}
		return times(terms, low), times(terms, most(corners...))
	case "sum":
		terms := big.NewInt(x.length(attributes[0]))
		return times(terms, low), times(terms, high)
	case "cumsum":
		low, high = rangeOf("sum", of, attributes)
		return least(x.low, low), most(x.high, high)
	case "concatenate":
		for _, part := range of {
			low, high = least(low, part.low), most(high, part.high)
		}
	}
	return low, high
}
