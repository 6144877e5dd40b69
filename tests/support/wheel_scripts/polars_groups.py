# /// script
# dependencies = ["polars"]
# ///
"""Groups sales, and writes the groups unsorted."""

import polars as pl

sales = pl.read_csv("sales.csv")
report = sales.group_by("city", "product").agg(pl.col("price").sum(), pl.col("units").std())
print(report.sort("city", "product"))
report.write_csv("unsorted.csv")
