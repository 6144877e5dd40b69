# /// script
# dependencies = ["polars"]
# ///
"""Streams a Parquet file of many row groups."""

import polars as pl

pl.scan_csv("sales.csv", try_parse_dates=True).sink_parquet("sales.parquet", row_group_size=100)
large = pl.scan_parquet("sales.parquet").filter(pl.col("units") > 2)
months = large.group_by(month=pl.col("day").dt.month()).agg(revenue=(pl.col("price") * pl.col("units")).sum())
print(months.sort("month").collect())
months.sink_csv("months.csv")
