# /// script
# dependencies = ["polars", "pyarrow", "duckdb"]
# ///
"""Passes a table from polars to duckdb and back."""

import duckdb
import polars as pl

sales = pl.read_csv("sales.csv")
totals = duckdb.sql("SELECT city, product, sum(price) AS total FROM sales GROUP BY ALL ORDER BY ALL").pl()
print(totals.pivot("product", index="city", values="total"))
sales["city"].value_counts().write_ndjson("cities.ndjson")
