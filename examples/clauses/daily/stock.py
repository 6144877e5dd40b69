"""Adds up the sacks in all stores."""

import json

with open("stock.csv") as file:
    print(json.dumps({"sacks": sum(int(line.split(",")[1]) for line in file.readlines()[1:])}))
