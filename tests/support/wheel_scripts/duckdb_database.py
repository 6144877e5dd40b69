# /// script
# dependencies = ["duckdb"]
# ///
"""Loads a table into a database file, and samples it."""

import duckdb

with duckdb.connect("shop.duckdb") as shop:
    shop.execute("CREATE TABLE sales AS SELECT uuid() AS id, now() AS loaded, * FROM 'sales.csv'")
    shop.execute("COPY (FROM sales USING SAMPLE 5) TO 'sample.csv'")
    print(shop.execute("SELECT product, median(price) FROM sales GROUP BY ALL ORDER BY ALL").fetchall())
