"""Geometry on a grid: which land does a water level flood, and how much of each parcel?

The terrain is a SYNTHETIC raster: a round hollow with even slopes. Parcels are polygons in metres. Water spreads from
the lowest cell. The check uses closed forms: the lake is a circle, and its water is a cone.
"""

import json
import math
import sys


def hollow(size, cell_m, slope):
    middle = size * cell_m / 2
    cells = ((x, y) for x in range(size) for y in range(size))
    return {(x, y): slope * math.hypot((x + 0.5) * cell_m - middle, (y + 0.5) * cell_m - middle) for x, y in cells}


def flooded(heights, level_m):
    """The depth of each cell that the water reaches. Low land behind a ridge stays dry."""
    depths, reached = {}, [min(heights, key=heights.get)]
    while reached:
        x, y = cell = reached.pop()
        if cell not in depths and heights.get(cell, level_m) < level_m:
            depths[cell] = level_m - heights[cell]
            reached += [(x + 1, y), (x - 1, y), (x, y + 1), (x, y - 1)]
    return depths


def edges(polygon):
    return zip(polygon, [*polygon[1:], polygon[0]], strict=True)


def area(polygon):
    return abs(sum(x1 * y2 - x2 * y1 for (x1, y1), (x2, y2) in edges(polygon))) / 2


def contains(polygon, x, y):
    """A ray from a point inside crosses the edges an odd number of times."""
    crossed = (
        x < x1 + (y - y1) * (x2 - x1) / (y2 - y1) for (x1, y1), (x2, y2) in edges(polygon) if (y1 > y) != (y2 > y)
    )
    return sum(crossed) % 2 == 1


def run(level_m, parcels, size=100, cell_m=10, slope=0.01):
    depths = flooded(hollow(size, cell_m, slope), level_m)
    centres = [((x + 0.5) * cell_m, (y + 0.5) * cell_m) for x, y in depths]
    return {
        "flooded_m2": len(depths) * cell_m**2,
        "water_m3": round(math.fsum(depths.values()) * cell_m**2),
        "parcels": {
            name: {"m2": area(shape), "flooded_m2": sum(contains(shape, *centre) for centre in centres) * cell_m**2}
            for name, shape in sorted(parcels.items())
        },
    }


def check():
    """The parcel is a triangle with an angle of 60 degrees at the middle of the lake, so it has a sixth of the lake."""
    found = run(4, {"wedge": [(500, 500), (1000, 500), (750, 500 + 250 * math.sqrt(3))]})
    lake, wedge = math.pi * 400**2, found["parcels"]["wedge"]
    got = [found["flooded_m2"], found["water_m3"], wedge["flooded_m2"], round(wedge["m2"])]
    known = [round(value) for value in (lake, lake * 4 / 3, lake / 6, math.sqrt(3) / 4 * 500**2)]
    return {"got": got, "known": known, "passed": all(abs(a / b - 1) < 0.01 for a, b in zip(got, known, strict=True))}


if __name__ == "__main__":
    if sys.argv[1:] == ["check"]:
        print(json.dumps(found := check()))
        sys.exit(not found["passed"])
    with open("geometry.json") as file:
        print(json.dumps(run(**json.load(file))))
