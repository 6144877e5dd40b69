"""Sums the sales of each region. Run it with `python sales.py`, or with `quorate run sales.py --file sales.csv`."""

import csv
from collections import defaultdict

amounts = defaultdict(list)
with open("sales.csv", newline="") as file:
    for sale in csv.DictReader(file):
        amounts[sale["region"]].append(float(sale["amount"]))

table = [("region", "count", "sum")]
table += [(region, str(len(each)), f"{sum(each):.2f}") for region, each in sorted(amounts.items())]
for region, count, total in table:
    print(f"{region:<6} {count:>6} {total:>9}")
with open("by_region.csv", "w", newline="") as file:
    csv.writer(file, lineterminator="\n").writerows(table)
