"""Rainfall-runoff on a raster. The raster is SYNTHETIC: a valley from a formula, not satellite data.

Each cell is a bucket. Rain first fills its soil. The rest is surface water, and each hour a share of that flows to the
lowest neighbour. The check compares a row of cells with the formula for a cascade of linear reservoirs (Nash, 1957).
"""

import json
import math
import sys


def valley(size):
    """The height of each cell. The valley falls towards the middle of its first row."""
    return {(x, y): 2 * y + 3 * abs(x - size // 2) for x in range(size) for y in range(size)}


def storm(size):
    """The share of the gauge's rain that each cell gets: all of it in the middle, less at the edges."""
    middle = size // 2
    return {(x, y): 1 - math.hypot(x - middle, y - middle) / (2 * size) for x in range(size) for y in range(size)}


def downhill(heights):
    """The lowest of the eight neighbours of each cell, or None for an outlet."""
    below = {}
    for (x, y), height in heights.items():
        near = [(x + dx, y + dy) for dx in (-1, 0, 1) for dy in (-1, 0, 1)]
        lowest = min((cell for cell in near if cell in heights), key=heights.get)
        below[x, y] = lowest if heights[lowest] < height else None
    return below


def route(heights, shares, rain_mm, soil_mm, drains):
    """The outflow of each hour, and the water that stays. Both are millimetres on one cell."""
    below, soil, surface, outflow = downhill(heights), dict.fromkeys(heights, 0.0), dict.fromkeys(heights, 0.0), []
    for rain in rain_mm:
        arriving = dict.fromkeys([*heights, None], 0.0)
        for cell in heights:
            soaked = min(rain * shares[cell], soil_mm - soil[cell])
            soil[cell] += soaked
            surface[cell] += rain * shares[cell] - soaked
            arriving[below[cell]] += drains * surface[cell]
            surface[cell] *= 1 - drains
        for cell in heights:
            surface[cell] += arriving[cell]
        outflow.append(arriving[None])
    return outflow, math.fsum([*soil.values(), *surface.values()])


def run(rain_mm, size=15, cell_m=500, soil_mm=30, drains=0.6, hours_after=48):
    shares = storm(size)
    outflow, stays = route(valley(size), shares, [*rain_mm, *[0] * hours_after], soil_mm, drains)
    m3 = cell_m**2 / 1000
    return {
        "raster": "synthetic",
        "peak_m3_per_s": round(max(outflow) * m3 / 3600, 1),
        "peak_hour": outflow.index(max(outflow)),
        "rain_m3": round(math.fsum(rain_mm) * math.fsum(shares.values()) * m3),
        "runoff_m3": round(math.fsum(outflow) * m3),
        "stored_m3": round(stays * m3),
    }


def check():
    cells, drains = 5, 0.3
    row = {(x, 0): x for x in range(cells)}
    outflow, _ = route(row, {cell: float(cell[0] == cells - 1) for cell in row}, [1, *[0] * 59], 0, drains)
    nash = [math.comb(hour, cells - 1) * drains**cells * (1 - drains) ** (hour - cells + 1) for hour in range(60)]
    error = max(abs(got - known) for got, known in zip(outflow, nash, strict=True))
    found = run([40, 70, 33], size=9)
    lost = found["rain_m3"] - found["runoff_m3"] - found["stored_m3"]
    return {"error": round(error, 12), "lost_m3": lost, "passed": error < 1e-12 and abs(lost) <= 1}


if __name__ == "__main__":
    if sys.argv[1:] == ["check"]:
        print(json.dumps(found := check()))
        sys.exit(not found["passed"])
    with open("runoff.json") as file:
        print(json.dumps(run(**json.load(file))))
