# /// script
# dependencies = ["duckdb"]
# ///
"""Sums up a CSV file in SQL."""

import duckdb

duckdb.sql("SELECT city, count(*), round(avg(price), 4) FROM 'sales.csv' GROUP BY city ORDER BY city").show()
duckdb.sql("COPY (SELECT day, sum(price), stddev(price) FROM 'sales.csv' GROUP BY day) TO 'days.parquet'")
