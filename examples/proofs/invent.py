"""Writes an invented model and 100 invented cases for accuracy.py: model.bin and cases.bin. The model gets 93 right."""

import random
import struct
from pathlib import Path

WEIGHTS, BIAS = (3, -2, 5, 1), 4
CASES, WRONG = 100, 7


def model() -> bytes:
    return struct.pack("<5q", *WEIGHTS, BIAS)


def cases(count: int = CASES, wrong: int = WRONG) -> bytes:
    """`wrong` of them have the label that the model does not give."""
    draw, rows = random.Random(1), []
    for number in range(count):
        features = [draw.randint(-50, 50) for _ in WEIGHTS]
        answer = sum(weight * feature for weight, feature in zip(WEIGHTS, features, strict=True)) + BIAS > 0
        rows.append(struct.pack("<5q", *features, answer != (number < wrong)))
    draw.shuffle(rows)
    return b"".join(rows)


if __name__ == "__main__":
    Path("model.bin").write_bytes(model())
    Path("cases.bin").write_bytes(cases())
    print(f"wrote model.bin and cases.bin, {CASES} cases")
