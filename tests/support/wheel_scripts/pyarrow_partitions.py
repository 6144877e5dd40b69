# /// script
# dependencies = ["pyarrow", "pandas"]
# ///
"""Writes and reads a partitioned data set."""

import pandas as pd

pd.read_csv("sales.csv").to_parquet("by_city", partition_cols=["city"])
print(pd.read_parquet("by_city").groupby("city", observed=True).price.sum())
