# /// script
# dependencies = ["pandas"]
# ///
"""Smooths weekly sums."""

import pandas as pd

sales = pd.read_csv("sales.csv", parse_dates=["day"], index_col="day").sort_index(kind="stable")
weekly = sales.price.tz_localize("Europe/Berlin").resample("W").sum()
print(weekly.rolling(4).mean().tail())
print(weekly.ewm(span=5).std().iloc[-1])
weekly.to_pickle("weekly.pkl")
