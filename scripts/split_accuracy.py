"""Draws split-accuracy.svg: accuracy over epsilon of the two examples with a bottleneck, on fresh data.

Each input goes through the head, the noise and the rest of the model, as in a job. Only the random numbers have a seed.
"""

from __future__ import annotations

import math
import runpy
from pathlib import Path
from random import Random
from typing import Any

import numpy as np

from quorate.client import gaussian_noise
from quorate.execute.models.onnxruntime_session import ModelSession
from quorate.execute.models.split.cut_points import Crossings
from quorate.execute.models.split.cutting import Cutter
from quorate.execute.models.tokenizer import TextReader

ROOT = Path(__file__).resolve().parent.parent
TRAIN = runpy.run_path(str(ROOT / "examples/models/train.py"))
EPSILONS = (1, 2, 4, 8, 16, 32, 64, 128, 256)
INPUTS = 500
COLOURS = {"topics": "#1f6fb2", "sounds": "#c0541b"}


def curve(name: str, inputs: int = INPUTS) -> dict[float, float]:
    """The share of right answers for each epsilon. An infinite one stands for no noise."""
    model, dice = TRAIN[f"{name}_model"](np.random.default_rng(1)), np.random.default_rng(2)
    outline = ModelSession(model.SerializeToString()).outline
    if tokenizer := outline.metadata.get("tokenizer"):
        texts, kinds = TRAIN["texts"](inputs, dice)
        given = [TextReader(tokenizer).tokens(text, outline.inputs).arrays for text in texts]
    else:
        sounds, kinds = TRAIN["sounds"](inputs, dice)
        given = [{"sound": sound[None]} for sound in sounds]
    cutter = Cutter(model, found := Crossings(model.graph), given[0])
    narrow = next(end for end in found.ends.values() if math.prod(cutter.shapes[end]) <= 16)
    head = ModelSession(cutter.between(found.inputs[0], narrow))
    rest = ModelSession(cutter.between(narrow, found.outputs[0]))
    clean, below = [head.run(one)[narrow].ravel().tolist() for one in given], Random(1).randrange

    def right(rows: Any) -> float:
        return float(np.mean(rest.run({narrow: np.array(rows, np.float32)})[found.outputs[0]].argmax(1) == kinds))

    noisy = {float(size): right([gaussian_noise.noised(row, 1000 * size, below) for row in clean]) for size in EPSILONS}
    return noisy | {math.inf: right(clean)}


def plot(curves: dict[str, dict[float, float]]) -> str:
    def x(epsilon: float) -> int:
        return 60 + 52 * round(min(9, math.log2(epsilon)))

    def y(share: float) -> int:
        return round(270 - 240 * share)

    parts = ['<rect width="660" height="320" fill="white"/>', '<text x="10" y="16">right answers</text>']
    for percent in range(0, 101, 25):
        parts.append(f'<path d="M50 {y(percent / 100)}H540" stroke="#ddd"/>')
        parts.append(f'<text x="44" y="{y(percent / 100) + 4}" text-anchor="end">{percent} %</text>')
    for epsilon in (*EPSILONS, math.inf):
        said = "no noise" if epsilon == math.inf else epsilon
        parts.append(f'<text x="{x(epsilon)}" y="288" text-anchor="middle">{said}</text>')
    parts.append('<text x="290" y="310" text-anchor="middle">epsilon of one job (above 10 it is weak)</text>')
    for number, (name, shares) in enumerate(curves.items()):
        points = " ".join(f"{x(epsilon)},{y(share)}" for epsilon, share in shares.items())
        parts.append(f'<polyline points="{points}" fill="none" stroke="{COLOURS[name]}" stroke-width="2"/>')
        parts.append(f'<text x="550" y="{50 - 18 * number}" fill="{COLOURS[name]}">{name}.onnx</text>')
    head = '<svg xmlns="http://www.w3.org/2000/svg" width="660" height="320" font-family="sans-serif" font-size="12">'
    return "\n".join([head, *parts, "</svg>\n"])


def main() -> None:
    curves = {name: curve(name) for name in COLOURS}
    (ROOT / "docs/guides/privacy/split-accuracy.svg").write_text(plot(curves))


if __name__ == "__main__":
    main()
