package terms

import (
	"math"
	"math/big"
	"slices"

	"quorate/values"
)

// Amounts reach 2^63 - 1, so their sums and products need big integers.

func Product(a, b int64) *big.Int { return new(big.Int).Mul(big.NewInt(a), big.NewInt(b)) }

func Sum(amounts ...int64) *big.Int {
	total := new(big.Int)
	for _, amount := range amounts {
		total.Add(total, big.NewInt(amount))
	}
	return total
}

// Ceil divides and rounds up.
func Ceil(amount, by *big.Int) *big.Int {
	below := new(big.Int).Neg(amount)
	return below.Neg(below.Div(below, by))
}

func Above(amount *big.Int, most int64) bool { return amount.Cmp(big.NewInt(most)) > 0 }

func AtMost(amount *big.Int, most int64) int64 {
	if Above(amount, most) {
		return most
	}
	return amount.Int64()
}

// FunctionFor is the function that the program calls, or nil if it is not on offer.
func FunctionFor(program values.Program, offer values.Offer) *values.FunctionOffer {
	for _, function := range offer.Functions {
		if program.Kind == "function" && function.Name == program.Entry && function.ID == program.Digest {
			return &function
		}
	}
	return nil
}

// PricesFor raises the prices of an offer or its function by the factors of the job's privacy tiers.
func PricesFor(core *values.JobCore, offer values.Offer) values.Prices {
	prices := offer.Prices
	if function := FunctionFor(core.Program, offer); function != nil {
		prices = function.Prices
	}
	amounts := []*int64{
		&prices.BaseMicro, &prices.PerMegaFuelMicro, &prices.AttemptMicro, &prices.PerMinuteMicro, &prices.PerMebibyteMicro,
	}
	for _, factor := range offer.Tiers {
		if slices.Contains(core.Privacy, factor.Name) {
			for _, amount := range amounts {
				*amount = AtMost(Ceil(Product(*amount, factor.PerMille), big.NewInt(1000)), math.MaxInt64)
			}
		}
	}
	return prices
}

// Usage is what members claim for a run.
type Usage struct {
	Fuel                 *big.Int
	Seconds, ResultBytes int64
}

// Price bills time and bytes only for a call of a function, and never beyond its limits.
func Price(prices values.Prices, job *values.Job, used Usage) *big.Int {
	price, limits := Ceil(used.Fuel, big.NewInt(1_000_000)), job.Core.Limits
	price.Add(price.Mul(price, big.NewInt(prices.PerMegaFuelMicro)), big.NewInt(prices.BaseMicro))
	if job.Core.Program.Kind != "function" {
		return price
	}
	seconds := AtMost(Ceil(big.NewInt(limits.RunMs), big.NewInt(1000)), used.Seconds)
	price.Add(price, Ceil(Product(prices.PerMinuteMicro, seconds), big.NewInt(60)))
	size := Sum(job.InputBytes, min(used.ResultBytes, limits.OutputBytes))
	return price.Add(price, Ceil(size.Mul(size, big.NewInt(prices.PerMebibyteMicro)), big.NewInt(1<<20)))
}

func PriceAtMost(prices values.Prices, job *values.Job) *big.Int {
	return Price(prices, job, Usage{big.NewInt(job.Core.FuelMost()), math.MaxInt64, math.MaxInt64})
}

// PlaceMicro is what the escrow holds for each place. A check can add places, as far as its budget reaches.
func PlaceMicro(agreement *values.Agreement) *big.Int {
	attempts := Product(agreement.Rounds, agreement.AttemptMaxMicro)
	return attempts.Add(attempts, big.NewInt(agreement.PriceMaxMicro))
}

func SpendAtMost(agreement *values.Agreement) *big.Int {
	return new(big.Int).Mul(PlaceMicro(agreement), big.NewInt(Method(agreement.Proof).Places()))
}
