# /// script
# dependencies = ["xarray"]
# ///
"""Averages temperatures by season."""

import numpy as np
import pandas as pd
import xarray as xr

days = pd.date_range("2024-01-01", periods=366)
values = np.random.default_rng(9).normal(12, 5, (366, 3))
heat = xr.DataArray(values, coords={"time": days, "lat": [10, 40, 70]}, name="heat")
print(heat.weighted(np.cos(np.deg2rad(heat.lat))).mean("lat").groupby("time.season").mean())
