"""What the flood costs the insured farmers, in micro-credits. The parcels are private, so this step is sealed."""

import json

with open("flood.json") as file:
    depth_cm = json.load(file)["cells"]
with open("parcels.csv") as file:
    parcels = [line.strip().split(",") for line in file.readlines()[1:]]


def lost_percent(depth):
    return 100 if depth >= 80 else 60 if depth >= 50 else 25 if depth >= 20 else 0


losses = [int(value) * lost_percent(depth_cm.get(cell, 0)) // 100 for _, cell, value in parcels]
print(json.dumps({"total": sum(losses), "parcels": sum(loss > 0 for loss in losses)}))
