"""How deep the water stands on a flood plain after a day of rain. The terrain is made up, and the model is a toy.

The SCS curve number says how much of the rain runs off. That water fills the plain from its lowest cell upwards.
"""

import json

CURVE_NUMBER = 80
CATCHMENT_CELLS = 170
"""The rain of so many cells drains into the plain."""


def runoff_mm(rain_mm):
    retained = 25400 / CURVE_NUMBER - 254
    excess = max(0, rain_mm - 0.2 * retained)
    return excess * excess / (excess + retained)


with open("rain.json") as file:
    rain = json.load(file)
with open("terrain.csv") as file:
    ground_cm = {cell: int(height) for cell, height in (line.split(",") for line in file.readlines()[1:])}

water = runoff_mm(rain["mm_24h"]) / 10 * CATCHMENT_CELLS
level = min(ground_cm.values())
while sum(max(0, level + 1 - height) for height in ground_cm.values()) <= water:
    level += 1

cells = {cell: level - height for cell, height in ground_cm.items() if height < level}
deepest = max(cells.values(), default=0)
print(json.dumps({"depth_cm": deepest, "depth_m": round(deepest / 100, 1), "cells": cells}))
