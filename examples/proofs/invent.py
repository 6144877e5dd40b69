"""Writes an invented model and invented cases for accuracy.py. There are 100 cases, unless you give another number."""

import random
import struct
import sys
from pathlib import Path

WEIGHTS, BIAS = (3, -2, 5, 1), 4
CASES, WRONG_ONE_IN = 100, 15


def model() -> bytes:
    return struct.pack("<5q", *WEIGHTS, BIAS)


def cases(count: int = CASES) -> bytes:
    """One in fifteen has the label that the model does not give."""
    draw, rows = random.Random(1), []
    for number in range(count):
        features = [draw.randint(-50, 50) for _ in WEIGHTS]
        answer = sum(weight * feature for weight, feature in zip(WEIGHTS, features, strict=True)) + BIAS > 0
        rows.append(struct.pack("<5q", *features, answer != (number % WRONG_ONE_IN == 0)))
    draw.shuffle(rows)
    return b"".join(rows)


if __name__ == "__main__":
    count = int(sys.argv[1]) if sys.argv[1:] else CASES
    Path("model.bin").write_bytes(model())
    Path("cases.bin").write_bytes(cases(count))
    print(
        f"wrote model.bin and cases.bin; the model gets {count - len(range(0, count, WRONG_ONE_IN))} of {count} right"
    )
