# /// script
# dependencies = ["polars"]
# ///
"""Joins sales with the means of their days."""

import polars as pl

sales = pl.read_csv("sales.csv", try_parse_dates=True)
days = sales.group_by("day").agg(usual=pl.col("price").mean())
joined = days.join(sales, on="day").with_columns(ratio=pl.col("price") / pl.col("usual"))
print(joined["ratio"].std(), joined["day"].n_unique())
joined.unique(["city", "day"]).write_parquet("joined.parquet")
