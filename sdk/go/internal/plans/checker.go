// Package plans checks the plan of a job on shares, and computes its cost. It mirrors src/quorate/mpc/plans.
package plans

import (
	"encoding/binary"
	"math"
	"math/big"
	"slices"

	"quorate/fault"
	"quorate/internal/lists"
	"quorate/internal/must"
	"quorate/values"
)

const (
	allOperandsMax, axesMax, elementsMax = 1 << 15, 8, 1 << 24
	onePrimeBits, twoPrimesBits          = 60, 121
	maskRoomBits, shiftErrorMax          = 52, 3
	rangeSpareBits                       = 4
	anyCount                             = -1
)

// How many operands and attributes each operation has.
var arity = map[string][2]int{
	"add": {2, 0}, "subtract": {2, 0}, "negate": {1, 0}, "multiply": {2, 0}, "matmul": {2, 0}, "dot": {2, 0},
	"sum": {1, 1}, "cumsum": {1, 1}, "shift": {1, 1}, "less": {2, 0}, "equal": {2, 0}, "select": {3, 0},
	"maximum": {2, 0}, "minimum": {2, 0}, "absolute": {1, 0}, "reshape": {1, anyCount}, "transpose": {1, anyCount},
	"broadcast": {1, anyCount}, "slice": {1, 4}, "take": {2, 1}, "concatenate": {anyCount, 1}, "windows": {1, 2},
	"check_range": {1, 0}, "rank": {1, 0}, "permute": {2, 1},
}

var zero, one = big.NewInt(0), big.NewInt(1)

type gate struct {
	kind      string
	operands  []*gate
	shape     []int64
	low, high *big.Int
	secret    bool
	// maskedBits is 0 unless the gate opens a masked value.
	maskedBits int64
	// dropped is the attribute of a shift.
	dropped int64
	// isInverse is the attribute of a permute.
	isInverse bool
	// maximumOf has the operands of the maximum whose result this is.
	maximumOf []*gate
}

type circuit struct {
	gates, outputs []*gate
	isPacked       bool
}

func require(holds bool, what string) { must.Be(holds, fault.BadPlan, "plan", "%s", what) }

func least(numbers ...*big.Int) *big.Int { return slices.MinFunc(numbers, (*big.Int).Cmp) }

func most(numbers ...*big.Int) *big.Int { return slices.MaxFunc(numbers, (*big.Int).Cmp) }

func sizeOf(shape []int64) int64 {
	require(len(shape) <= axesMax, "a shape has too many axes")
	size := int64(1)
	for _, length := range shape {
		require(length > 0 && length <= elementsMax/size, "a shape is empty or too large")
		size *= length
	}
	return size
}

func (g *gate) size() int64 { return sizeOf(g.shape) }

func (g *gate) bits() int64 { return int64(most(g.high, new(big.Int).Not(g.low), zero).BitLen()) + 1 }

func (g *gate) narrowed(low, high *big.Int) *gate {
	g.low, g.high = low, high
	return g
}

func ofKinds(gates []*gate, kinds ...string) []*gate {
	return slices.DeleteFunc(slices.Clone(gates), func(g *gate) bool { return !slices.Contains(kinds, g.kind) })
}

func among(known []*gate, numbers []int64) []*gate {
	require(len(numbers) > 0 && slices.Max(numbers) < int64(len(known)), "a value is named that does not come before")
	return lists.Map(numbers, func(number int64) *gate { return known[number] })
}

func check(plan values.Plan) *circuit {
	made, operands := &circuit{isPacked: plan.IsPacked}, 0
	var known []*gate
	for _, input := range plan.Inputs {
		require(input.Low <= input.High, "a range is empty")
		known = append(known, made.source("input", input.Shape, input.Low, input.High))
	}
	for _, constant := range plan.Constants {
		require(int64(len(constant.Data)) == 8*sizeOf(constant.Shape), "a constant has not the size of its shape")
		var low, high int64 = math.MaxInt64, math.MinInt64
		for data := range slices.Chunk(constant.Data, 8) {
			number := int64(binary.LittleEndian.Uint64(data))
			low, high = min(low, number), max(high, number)
		}
		known = append(known, made.source("constant", constant.Shape, low, high))
	}
	for _, step := range plan.Steps {
		operands += len(step.Operands)
		require(operands <= allOperandsMax, "its steps have too many operands")
		for at, count := range []int{len(step.Operands), len(step.Attributes)} {
			wanted := arity[step.Operation][at]
			require(wanted == anyCount || wanted == count, "a step has other operands or attributes than its operation")
		}
		known = append(known, made.step(step.Operation, among(known, step.Operands), step.Attributes))
	}
	require(totalSize(ofKinds(made.gates, "check_range")) <= elementsMax, "it checks the ranges of too many numbers")
	made.outputs = among(known, plan.Outputs)
	for _, output := range made.outputs {
		require(output.secret, "an output depends on no secret input")
	}
	return made
}

func (c *circuit) add(made *gate) *gate {
	require(made.size() > 0 && made.bits() <= twoPrimesBits, "a value could overflow")
	made.secret = made.kind == "input" || slices.ContainsFunc(made.operands, func(x *gate) bool { return x.secret })
	c.gates = append(c.gates, made)
	return made
}

func (c *circuit) source(kind string, shape []int64, low, high int64) *gate {
	return c.add(&gate{kind: kind, shape: shape, low: big.NewInt(low), high: big.NewInt(high)})
}

func (c *circuit) do(operation string, of ...*gate) *gate { return c.step(operation, of, nil) }

func (c *circuit) masked(kind string, x *gate, bitsMin int64, low, high *big.Int) *gate {
	require(x.secret && x.bits() <= twoPrimesBits-maskRoomBits, "what is compared or rounded is public or too wide")
	return c.add(&gate{kind: kind, operands: []*gate{x}, shape: x.shape, low: low, high: high, maskedBits: max(x.bits(), bitsMin)})
}

func (c *circuit) checkRange(x *gate) *gate {
	require(x.kind == "input", "the operand of a check_range is not an input")
	width := int64(max(new(big.Int).Sub(x.high, x.low).BitLen(), 1)) + rangeSpareBits
	return c.add(&gate{kind: "check_range", operands: []*gate{x}, shape: x.shape, low: x.low, high: x.high, maskedBits: width})
}

func (c *circuit) rank(x *gate) *gate {
	require(len(x.shape) == 1, "the keys of a rank do not have one axis")
	keys := c.do("subtract", x, c.add(&gate{kind: "number", low: x.low, high: x.low}))
	return c.masked("rank", keys, 2, zero, big.NewInt(x.size()-1))
}

func (c *circuit) permute(positions, x *gate, isInverse int64) *gate {
	require(positions.kind == "rank", "the positions of a permute are not the result of rank")
	require(x.length(0) == positions.size(), "the shapes of a permute do not fit")
	require(isInverse == 0 || isInverse == 1, "the attribute of a permute is not 0 or 1")
	made := &gate{kind: "permute", operands: []*gate{positions, x}, shape: x.shape, isInverse: isInverse == 1}
	return c.add(made.narrowed(x.low, x.high))
}

func (c *circuit) step(operation string, of []*gate, attributes []int64) *gate {
	x, y := of[0], of[len(of)-1]
	switch operation {
	case "negative":
		return c.masked(operation, x, 2, zero, one)
	case "shift":
		dropped := attributes[0]
		require(0 < dropped && dropped < twoPrimesBits-maskRoomBits, "a shift drops too few or too many bits")
		low, high := new(big.Int).Rsh(x.low, uint(dropped)), new(big.Int).Rsh(x.high, uint(dropped))
		made := c.masked(operation, x, dropped+1, low, high.Add(high, big.NewInt(shiftErrorMax)))
		made.dropped = dropped
		return made
	case "check_range":
		return c.checkRange(x)
	case "rank":
		return c.rank(x)
	case "permute":
		return c.permute(x, y, attributes[0])
	case "negate":
		return c.do("subtract", c.source("number", nil, 0, 0), x)
	case "less":
		return c.do("negative", c.do("subtract", x, y))
	case "equal":
		differs := c.do("add", c.do("less", x, y), c.do("less", y, x))
		return c.do("subtract", c.source("number", nil, 1, 1), differs).narrowed(zero, one)
	case "select":
		require(x.low.Sign() >= 0 && x.high.Cmp(one) <= 0, "a condition is not 0 or 1")
		chosen := c.do("add", y, c.do("multiply", x, c.do("subtract", of[1], y)))
		return chosen.narrowed(least(of[1].low, y.low), most(of[1].high, y.high))
	case "maximum":
		made := c.do("select", c.do("less", x, y), y, x)
		made.maximumOf = of
		return made.narrowed(most(x.low, y.low), most(x.high, y.high))
	case "minimum":
		return c.do("select", c.do("less", c.unclamped(x, y), y), x, y).narrowed(least(x.low, y.low), least(x.high, y.high))
	case "absolute":
		return c.do("select", c.do("negative", x), c.do("negate", x), x).narrowed(zero, most(x.high, new(big.Int).Neg(x.low)))
	}
	made := &gate{kind: operation, operands: of, shape: shapeOf(operation, of, attributes)}
	return c.add(made.narrowed(rangeOf(operation, of, attributes)))
}
