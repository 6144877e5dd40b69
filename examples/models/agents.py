"""An agent-based model: a flood warning goes from mouth to mouth among 10,000 people.

Whoever has the warning calls one person at random in each round. A caller gives up after reaching `patience` people who
knew it already. Theory says which share is never warned: it solves s = exp(-(patience + 1) (1 - s)). That is 20.3 % for
a patience of 1 (Maki and Thompson, 1973). The seed decides everything, so all machines print the same hash.
"""

import hashlib
import json
import math
import random
import sys


def run(people=10_000, warned_first=10, patience=1, seed=1):
    dice = random.Random(seed)
    warned_in = [0] * warned_first + [None] * (people - warned_first)
    callers, rounds = dict.fromkeys(range(warned_first), patience), 0
    while callers:
        rounds += 1
        for caller in list(callers):
            called = int(dice.random() * people)
            if warned_in[called] is None:
                warned_in[called], callers[called] = rounds, patience
            elif callers[caller] > 1:
                callers[caller] -= 1
            else:
                del callers[caller]
    return {
        "people": people,
        "never_warned": warned_in.count(None),
        "rounds": rounds,
        "hash": hashlib.sha256(json.dumps(warned_in).encode()).hexdigest(),
    }


def never_warned_in_theory(patience):
    share = 0.0
    for _ in range(200):
        share = math.exp(-(patience + 1) * (1 - share))
    return share


def check():
    """With 10,000 people, chance moves the share by about 0.005."""
    got = [run(patience=patience)["never_warned"] / 10_000 for patience in (1, 2)]
    known = [round(never_warned_in_theory(patience), 4) for patience in (1, 2)]
    return {"got": got, "known": known, "passed": all(abs(a - b) < 0.02 for a, b in zip(got, known, strict=True))}


if __name__ == "__main__":
    if sys.argv[1:] == ["check"]:
        print(json.dumps(found := check()))
        sys.exit(not found["passed"])
    with open("agents.json") as file:
        print(json.dumps(run(**json.load(file))))
