# /// script
# dependencies = ["pyarrow"]
# ///
"""Writes Parquet with three codecs."""

from pyarrow import csv, parquet

table = csv.read_csv("sales.csv")
for codec in ("snappy", "zstd", "gzip"):
    parquet.write_table(table, f"{codec}.parquet", compression=codec)
    print(codec, parquet.read_table(f"{codec}.parquet", filters=[("units", ">", 5)]).num_rows)
