# /// script
# dependencies = ["duckdb", "pandas"]
# ///
"""Ranks the rows of a data frame in SQL."""

import duckdb
import pandas as pd

sales = pd.read_csv("sales.csv")
best = "SELECT city, price FROM sales QUALIFY rank() OVER (PARTITION BY city ORDER BY price DESC) <= 2 ORDER BY ALL"
print(duckdb.sql(best).df())
