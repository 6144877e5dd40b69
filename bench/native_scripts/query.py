"""An aggregate in DuckDB."""

import duckdb

duckdb.sql("set threads = 1; set enable_progress_bar = false")
sums = "select i % 1000 as shop, sum(i * 7 % 1013) as amount from range(80000000) t(i) group by shop"
print(duckdb.sql(f"select max(amount) from ({sums})").fetchall())
