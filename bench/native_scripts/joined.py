"""Groups and joins in polars."""

import polars as pl

sales = pl.select(shop=pl.int_range(4_000_000) * 7_919 % 500_000, amount=pl.int_range(4_000_000) % 1_013)
for _ in range(2):
    sums = sales.group_by("shop").agg(total=pl.col("amount").sum())
    print(sales.join(sums, on="shop")["total"].sum())
