# /// script
# dependencies = ["pandas"]
# ///
"""Groups and pivots sales."""

import pandas as pd

sales = pd.read_csv("sales.csv")
report = sales.groupby("city").agg(total=("price", "sum"), spread=("price", "std"), units=("units", "median"))
print(report)
print(sales.pivot_table("price", "city", "product"))
report.to_csv("report.csv.gz")
