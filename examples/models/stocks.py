"""System dynamics: houses move between four stocks while a town rebuilds after floods.

    exposed -> damaged -> in repair -> exposed, or protected if it is built back better

Rates are for one year. Builders can begin only so many repairs a year. Without that limit and without new floods, the
stocks have a closed form (Bateman, 1910), which the check uses. No house may appear or vanish.
"""

import json
import math
import sys

STEPS_A_YEAR = 100


def flows(stocks, rates):
    """Each flow: from which stock, to which, and how many houses a year."""
    finished = rates["finish"] * stocks["in_repair"]
    return [
        ("exposed", "damaged", rates["flood"] * stocks["exposed"]),
        ("damaged", "in_repair", min(rates["begin"] * stocks["damaged"], rates["repairs_max"])),
        ("in_repair", "protected", finished * rates["better"]),
        ("in_repair", "exposed", finished * (1 - rates["better"])),
    ]


def slope(stocks, rates):
    change = dict.fromkeys(stocks, 0.0)
    for source, target, houses in flows(stocks, rates):
        change[source] -= houses
        change[target] += houses
    return change


def moved(stocks, change, years):
    return {name: stocks[name] + years * change[name] for name in stocks}


def simulate(stocks, rates, years):
    """By the classical method of Runge and Kutta."""
    step = 1 / STEPS_A_YEAR
    for _ in range(round(years * STEPS_A_YEAR)):
        a = slope(stocks, rates)
        b = slope(moved(stocks, a, step / 2), rates)
        c = slope(moved(stocks, b, step / 2), rates)
        d = slope(moved(stocks, c, step), rates)
        stocks = moved(stocks, {name: a[name] + 2 * b[name] + 2 * c[name] + d[name] for name in stocks}, step / 6)
    return stocks


def run(stocks, rates, years):
    return {name: round(houses, 1) for name, houses in simulate(stocks, rates, years).items()}


def check():
    start, begin, finish, years = {"exposed": 0, "damaged": 1000, "in_repair": 0, "protected": 0}, 0.8, 2.0, 2
    rates = {"flood": 0, "begin": begin, "finish": finish, "better": 0.25, "repairs_max": math.inf}
    damaged = 1000 * math.exp(-begin * years)
    in_repair = 1000 * begin / (finish - begin) * (math.exp(-begin * years) - math.exp(-finish * years))
    known = {"damaged": damaged, "in_repair": in_repair, "protected": (1000 - damaged - in_repair) / 4}
    got = simulate(start, rates, years)
    error = max(abs(got[name] - known[name]) for name in known)
    lost = abs(1000 - math.fsum(simulate(start, rates | {"flood": 0.3, "repairs_max": 150}, 5).values()))
    return {"error": round(error, 6), "lost": round(lost, 6), "passed": error < 1e-4 and lost < 1e-6}


if __name__ == "__main__":
    if sys.argv[1:] == ["check"]:
        print(json.dumps(found := check()))
        sys.exit(not found["passed"])
    with open("stocks.json") as file:
        print(json.dumps(run(**json.load(file))))
