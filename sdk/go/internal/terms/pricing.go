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

// PricesFor raises the prices of an offer by the factors of the job's privacy tiers.
func PricesFor(core *values.JobCore, offer values.Offer) values.Prices {
	prices := offer.Prices
	for _, factor := range offer.Tiers {
		if slices.Contains(core.Privacy, factor.Name) {
			for _, amount := range []*int64{&prices.BaseMicro, &prices.PerMegaFuelMicro, &prices.AttemptMicro} {
				*amount = AtMost(Ceil(Product(*amount, factor.PerMille), big.NewInt(1000)), math.MaxInt64)
			}
		}
	}
	return prices
}

func Price(prices values.Prices, fuel *big.Int) *big.Int {
	price := Ceil(fuel, big.NewInt(1_000_000))
	return price.Add(price.Mul(price, big.NewInt(prices.PerMegaFuelMicro)), big.NewInt(prices.BaseMicro))
}

func SpendAtMost(agreement *values.Agreement) *big.Int {
	each := Product(agreement.Rounds, agreement.AttemptMaxMicro)
	return each.Mul(each.Add(each, big.NewInt(agreement.PriceMaxMicro)), big.NewInt(Method(agreement.Proof).Places()))
}
