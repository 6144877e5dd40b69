"""Prices a parametric payout by Monte Carlo, and divides a fund among districts by their expected payouts.

The wettest day of a year has `base_mm` and an exponential excess with the mean `excess_mm`. The payout rises in a line
from 0 at `trigger_mm` to the whole cover at `full_mm`. Its mean has a closed form, which the check uses.
"""

import json
import math
import random
import sys


def expected_payout(district, trigger_mm, full_mm, years, dice):
    """The mean, and three standard errors of it."""
    total = squares = 0.0
    for _ in range(years):
        rain_mm = district["base_mm"] - district["excess_mm"] * math.log(1 - dice.random())
        paid = district["cover"] * min(1, max(0, (rain_mm - trigger_mm) / (full_mm - trigger_mm)))
        total, squares = total + paid, squares + paid * paid
    mean = total / years
    return mean, 3 * math.sqrt(max(0, squares / years - mean * mean) / (years - 1))


def divided(fund, weights):
    """Whole credits that add up to the fund. The largest remainders get what rounding leaves."""
    weights = weights if any(weights) else [1] * len(weights)
    shares = [divmod(fund * weight, sum(weights)) for weight in weights]
    left = fund - sum(whole for whole, _ in shares)
    lucky = sorted(range(len(shares)), key=lambda place: -shares[place][1])[:left]
    return [whole + (place in lucky) for place, (whole, _) in enumerate(shares)]


def run(districts, trigger_mm, full_mm, fund, years=20_000, seed=1):
    dice, names = random.Random(seed), sorted(districts)
    prices = [expected_payout(districts[name], trigger_mm, full_mm, years, dice) for name in names]
    shares = divided(fund, [round(mean) for mean, _ in prices])
    return {
        name: {"price": round(mean), "error_bound": math.ceil(bound), "share": share}
        for name, (mean, bound), share in zip(names, prices, shares, strict=True)
    }


def check():
    districts = {name: {"base_mm": 60, "excess_mm": mm, "cover": 10**6} for name, mm in (("a", 25), ("b", 40))}
    found, known = run(districts, 120, 200, fund=1_000_003), {}
    for name, district in districts.items():
        mm = district["excess_mm"]
        known[name] = round(10**6 * mm * (math.exp(-(120 - 60) / mm) - math.exp(-(200 - 60) / mm)) / (200 - 120))
    within = all(abs(one["price"] - known[name]) <= one["error_bound"] < known[name] / 8 for name, one in found.items())
    lost = 1_000_003 - sum(one["share"] for one in found.values())
    return {"got": found, "known": known, "lost": lost, "passed": within and not lost}


if __name__ == "__main__":
    if sys.argv[1:] == ["check"]:
        print(json.dumps(found := check()))
        sys.exit(not found["passed"])
    with open("pricing.json") as file:
        print(json.dumps(run(**json.load(file))))
