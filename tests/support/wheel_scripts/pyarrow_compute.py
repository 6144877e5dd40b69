# /// script
# dependencies = ["pyarrow"]
# ///
"""Groups an Arrow table."""

from pyarrow import compute, csv, feather

table = csv.read_csv("sales.csv")
means = table.group_by(["city", "product"]).aggregate([("price", "mean")])
print(means.sort_by("price_mean").slice(0, 3).to_pylist())
print(compute.stddev(table["price"]))
feather.write_feather(means, "means.feather")
