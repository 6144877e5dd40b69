"""Chooses protection projects within a budget, by simulated annealing. It is quantum-inspired: the task has the form
that quantum annealers take (a quadratic function of yes-or-no variables), but an ordinary processor solves it.

`pairs` couple two projects: a dyke and a pump help each other, and two dykes on one bank do not. Annealing promises no
optimum. The check compares it with all 16,384 choices among 14 projects.
"""

import json
import math
import random
import sys


def couplings(count, pairs):
    table = [[0] * count for _ in range(count)]
    for one, other, extra in pairs:
        table[one][other] += extra
        table[other][one] += extra
    return table


def anneal(benefits, costs, table, budget, steps, dice):
    """Flips one project at a time. A choice above the budget pays a penalty, and never counts as the best."""
    count, hottest = len(benefits), max(map(abs, benefits)) or 1
    fine = 2 * hottest * count / (sum(costs) or 1)
    chosen, gains, value, cost, best = [0] * count, list(benefits), 0, 0, (0, [])
    for step in range(steps):
        heat = hottest * 0.03 ** (step / steps)
        project = int(dice.random() * count)
        sign = 1 - 2 * chosen[project]
        new_cost = cost + sign * costs[project]
        change = sign * gains[project] - fine * (max(0, new_cost - budget) - max(0, cost - budget))
        if change >= 0 or dice.random() < math.exp(change / heat):
            value, cost, chosen[project] = value + sign * gains[project], new_cost, 1 - chosen[project]
            gains = [gain + sign * extra for gain, extra in zip(gains, table[project], strict=True)]
            if cost <= budget and value > best[0]:
                best = value, [place for place in range(count) if chosen[place]]
    return best


def run(benefits, costs, pairs, budget, restarts=8, seed=1):
    dice, table = random.Random(seed), couplings(len(benefits), pairs)
    value, chosen = max(anneal(benefits, costs, table, budget, 150 * len(benefits), dice) for _ in range(restarts))
    cost = sum(costs[project] for project in chosen)
    return {"method": "quantum-inspired (simulated annealing)", "chosen": chosen, "benefit": value, "cost": cost}


def by_brute_force(benefits, costs, pairs, budget):
    """The best benefit. Bit n of a choice says whether it has project n."""
    sums = [(0, 0)]
    for benefit, cost in zip(benefits, costs, strict=True):
        sums += [(value + benefit, spent + cost) for value, spent in sums]
    return max(
        value + sum(extra for one, other, extra in pairs if choice >> one & choice >> other & 1)
        for choice, (value, spent) in enumerate(sums)
        if spent <= budget
    )


def invented(count, seed):
    dice = random.Random(seed)

    def whole(low, high):
        return low + int(dice.random() * (high - low))

    pairs = [(one, (one + whole(1, count)) % count, whole(-40, 40)) for one in range(count)]
    costs = [whole(10, 60) for _ in range(count)]
    return [whole(20, 100) for _ in range(count)], costs, pairs, sum(costs) * 2 // 5


def check():
    tasks = [invented(14, seed) for seed in (1, 2, 3)]
    got, known = [run(*task)["benefit"] for task in tasks], [by_brute_force(*task) for task in tasks]
    return {"got": got, "known": known, "passed": got == known}


if __name__ == "__main__":
    if sys.argv[1:] == ["check"]:
        print(json.dumps(found := check()))
        sys.exit(not found["passed"])
    with open("portfolio.json") as file:
        print(json.dumps(run(**json.load(file))))
