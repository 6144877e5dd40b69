# /// script
# dependencies = ["pandas", "openpyxl"]
# ///
"""Writes and reads a workbook."""

import pandas as pd

sales = pd.read_csv("sales.csv")
sales.head(50).assign(exported=pd.Timestamp.now()).to_excel("sales.xlsx", index=False)
print(pd.read_excel("sales.xlsx")[["price", "units"]].describe())
