"""Learns when to open a flood gate, by tabular Q-learning on a small simulated reservoir.

Each day the keeper sees the level and whether a storm is forecast, and releases 0 to 3 units. An overflow costs most,
a large release floods fields, and a low reservoir leaves farms dry. The check computes exact costs from the model's
probabilities, which the learner never sees. The learnt rule must beat every fixed rule of the form "release so much
above this mark" by a third. And it must come within 5 % of the optimum that value iteration finds.
"""

import json
import random
import sys

LEVELS, RELEASES, DISCOUNT = 8, range(4), 0.9
STATES = [(level, storm) for level in range(LEVELS) for storm in (0, 1)]
INFLOWS = ((0, 1, 1), (2, 3, 4))
"""Equally likely: on a calm day, and in a storm."""


def day(state, release, inflow, overflow_cost):
    """The next level, and the cost of the day."""
    level = max(0, state[0] - release) + inflow
    cost = overflow_cost * max(0, level - LEVELS + 1) + (0, 0, 1, 3)[release] + 2 * max(0, 3 - level)
    return min(level, LEVELS - 1), cost


def learn(storm_chance, overflow_cost, days, seed):
    """The learner tries releases at random, and begins anew at a random level every ten days."""
    dice, state = random.Random(seed), STATES[0]
    costs, visits = {one: [0.0] * 4 for one in STATES}, {one: [0] * 4 for one in STATES}
    for number in range(days):
        state = state if number % 10 else STATES[int(dice.random() * len(STATES))]
        release = int(dice.random() * 4)
        level, cost = day(state, release, INFLOWS[state[1]][int(dice.random() * 3)], overflow_cost)
        following = level, int(dice.random() < storm_chance)
        visits[state][release] += 1
        surprise = cost + DISCOUNT * min(costs[following]) - costs[state][release]
        costs[state][release] += surprise * 5 / (4 + visits[state][release])
        state = following
    return {one: costs[one].index(min(costs[one])) for one in STATES}


def exact_cost(choices, storm_chance, overflow_cost):
    """The discounted cost, as a mean over all states, if the keeper takes the best of `choices(state)`."""
    values = dict.fromkeys(STATES, 0.0)

    def cost_of(state, release):
        days = [day(state, release, inflow, overflow_cost) for inflow in INFLOWS[state[1]]]
        return sum(cost + DISCOUNT * later[level] for level, cost in days) / 3

    for _ in range(80):
        later = [(1 - storm_chance) * values[level, 0] + storm_chance * values[level, 1] for level in range(LEVELS)]
        values = {state: min(cost_of(state, release) for release in choices(state)) for state in STATES}
    return sum(values.values()) / len(STATES)


def run(storm_chance=0.2, overflow_cost=20, days=40_000, seed=1):
    rule = learn(storm_chance, overflow_cost, days, seed)
    return {
        "release_if_calm": [rule[level, 0] for level in range(LEVELS)],
        "release_before_storm": [rule[level, 1] for level in range(LEVELS)],
        "cost": round(exact_cost(lambda state: [rule[state]], storm_chance, overflow_cost), 2),
    }


def check():
    got, best = run(0.2, 20)["cost"], exact_cost(lambda state: RELEASES, 0.2, 20)
    rules = [(mark, release) for mark in range(LEVELS) for release in RELEASES[1:]]
    fixed = min(exact_cost(lambda state, rule=rule: [rule[1] * (state[0] >= rule[0])], 0.2, 20) for rule in rules)
    passed = got <= 1.05 * best and got <= fixed * 2 / 3
    return {"got": got, "optimum": round(best, 2), "best_fixed": round(fixed, 2), "passed": passed}


if __name__ == "__main__":
    if sys.argv[1:] == ["check"]:
        print(json.dumps(found := check()))
        sys.exit(not found["passed"])
    with open("floodgate.json") as file:
        print(json.dumps(run(**json.load(file))))
