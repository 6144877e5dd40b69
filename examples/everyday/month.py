"""Sums up one month of taxi trips with pandas. The file is read in parts, so it may be larger than the memory.

python month.py make 500                 # writes trips.csv with 500 MB
quorate data add trips.csv
quorate run month.py 3 --data trips
"""

import random
import sys

ZONES = ["airport", "centre", "harbour", "suburbs"]


def make(megabytes):
    draw = random.Random(1)
    rides = [
        f"{draw.choice(ZONES)},{draw.randrange(1, 5)},{draw.uniform(1, 30):.2f},{draw.uniform(4, 90):.2f}\n"
        for _ in range(20_000)
    ]
    with open("trips.csv", "w") as file:
        size = file.write("month,day,zone,people,km,fare\n")
        while size < megabytes * 1e6:
            date, first = f"{draw.randrange(1, 13)},{draw.randrange(1, 29)},", draw.randrange(len(rides))
            size += file.write(date + date.join(rides[first : first + 200]))


def report(month):
    import pandas as pd

    sums = [
        part[part.month == month].groupby("zone").agg(trips=("fare", "size"), km=("km", "sum"), fare=("fare", "sum"))
        for part in pd.read_csv("trips.csv", chunksize=200_000)
    ]
    print(pd.concat(sums).groupby("zone").sum().reset_index().to_string(index=False, float_format="%.2f"))


match sys.argv[1:]:
    case ["make", megabytes]:
        make(float(megabytes))
    case [month] if month.isdigit():
        report(int(month))
    case _:
        sys.exit(__doc__)
