"""A seasonal forecast of monthly rain: a straight trend, and one offset for each month. The series are SYNTHETIC.

The check hides the last three years of a series. The forecast's mean error must be at least 20 % below that of the
better naive forecast: the last month again, or the same month of the last year.
"""

import json
import math
import random
import sys

MARGIN = 0.2


def mean(numbers):
    return math.fsum(numbers) / len(numbers)


def forecast(series, period, ahead):
    """Least squares. The trend comes from the differences within each season, so that seasons do not tilt it."""
    if len(series) < 2 * period:
        raise ValueError(f"the series needs at least {2 * period} numbers")
    seasons = [range(first, len(series), period) for first in range(period)]
    middles = [(mean(times), mean([series[time] for time in times])) for times in seasons]
    apart = [(time - middles[time % period][0], value - middles[time % period][1]) for time, value in enumerate(series)]
    trend = math.fsum(dt * dv for dt, dv in apart) / math.fsum(dt * dt for dt, _ in apart)
    coming = range(len(series), len(series) + ahead)
    return [middles[time % period][1] + trend * (time - middles[time % period][0]) for time in coming]


def run(series, period=12, ahead=6):
    coming = [round(value, 1) for value in forecast(series, period, ahead)]
    return {"forecast": coming, "highest": max(coming)}


def synthetic(months, noise_mm, seed):
    dice = random.Random(seed)
    clean = (120 + 0.2 * month + 80 * math.sin(math.pi * month / 6) for month in range(months))
    return [value + noise_mm * (dice.random() + dice.random() - 1) for value in clean]


def error(guesses, truth):
    return mean([abs(guess - value) for guess, value in zip(guesses, truth, strict=True)])


def check():
    series, clean = synthetic(180, 30, seed=1), synthetic(180, 0, seed=1)
    past, hidden = series[:-36], series[-36:]
    got = error(forecast(past, 12, 36), hidden)
    naive = min(error(past[-1:] * 36, hidden), error(past[-12:] * 3, hidden))
    is_exact = error(forecast(clean[:-36], 12, 36), clean[-36:]) < 1e-9
    passed = is_exact and got <= (1 - MARGIN) * naive
    return {"error_mm": round(got, 1), "naive_error_mm": round(naive, 1), "margin": MARGIN, "passed": passed}


if __name__ == "__main__":
    if sys.argv[1:] == ["check"]:
        print(json.dumps(found := check()))
        sys.exit(not found["passed"])
    with open("seasonal.json") as file:
        print(json.dumps(run(**json.load(file))))
