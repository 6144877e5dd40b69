"""An epidemic: people are susceptible, exposed, infectious, or have recovered (SEIR).

The check uses the final-size relation (Kermack and McKendrick, 1927). The share s that is never infected solves
s = s0 exp(-R0 (1 - s)), whatever the lengths of incubation and illness are.
"""

import json
import math
import sys

STEPS_A_DAY = 4


def slope(state, r0, incubation_days, infectious_days):
    susceptible, exposed, infectious, _ = state
    infected = r0 / infectious_days * susceptible * infectious
    ill, recovered = exposed / incubation_days, infectious / infectious_days
    return -infected, infected - ill, ill - recovered, recovered


def moved(state, change, days):
    return [share + days * rate for share, rate in zip(state, change, strict=True)]


def simulate(first_share, days, *disease):
    """The four shares after each day, by the classical method of Runge and Kutta."""
    state, step, course = [1 - first_share, 0, first_share, 0], 1 / STEPS_A_DAY, []
    for _ in range(days):
        for _ in range(STEPS_A_DAY):
            a = slope(state, *disease)
            b = slope(moved(state, a, step / 2), *disease)
            c = slope(moved(state, b, step / 2), *disease)
            d = slope(moved(state, c, step), *disease)
            state = moved(state, [p + 2 * q + 2 * r + s for p, q, r, s in zip(a, b, c, d, strict=True)], step / 6)
        course.append(state)
    return course


def run(people, first_cases, r0, incubation_days, infectious_days, days=365):
    course = simulate(first_cases / people, days, r0, incubation_days, infectious_days)
    infectious = [state[2] for state in course]
    return {
        "infected": round(people * (1 - course[-1][0])),
        "peak_infectious": round(people * max(infectious)),
        "peak_day": infectious.index(max(infectious)) + 1,
    }


def check():
    r0, first_share, spared = 2.5, 1e-4, 0.0
    for _ in range(200):
        spared = (1 - first_share) * math.exp(-r0 * (1 - spared))
    got = simulate(first_share, 400, r0, 4, 6)[-1][0]
    return {"got": round(got, 6), "known": round(spared, 6), "passed": abs(got - spared) < 1e-6}


if __name__ == "__main__":
    if sys.argv[1:] == ["check"]:
        print(json.dumps(found := check()))
        sys.exit(not found["passed"])
    with open("seir.json") as file:
        print(json.dumps(run(**json.load(file))))
