"""Sums up sales by region with pandas, and fits a line to them with scikit-learn.

quorate run sales.py                     # makes sales.csv if there is none
quorate run sales.py --file sales.csv
"""

from pathlib import Path

import numpy as np
import pandas as pd
from sklearn.linear_model import LinearRegression

if not Path("sales.csv").exists():
    draw, rows = np.random.default_rng(1), 10_000
    made = pd.DataFrame({"region": np.array(["north", "south", "east", "west"])[draw.integers(4, size=rows)]})
    made["items"] = draw.integers(1, 20, size=rows)
    made["amount"] = (9.5 * made["items"] + draw.uniform(0, 12, size=rows)).round(2)
    made.to_csv("sales.csv", index=False)

sales = pd.read_csv("sales.csv")
by_region = sales.groupby("region", as_index=False)["amount"].agg(["count", "sum"]).round(2)
print(by_region.to_string(index=False))
by_region.to_csv("by_region.csv", index=False)

if "items" in sales:
    line = LinearRegression().fit(sales[["items"]], sales["amount"])
    print(f"one more item brings {line.coef_[0]:.2f}")
