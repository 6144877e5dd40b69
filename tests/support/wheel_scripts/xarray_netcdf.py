# /// script
# dependencies = ["xarray", "netcdf4"]
# ///
"""Writes and reads NetCDF."""

import numpy as np
import xarray as xr

depth = np.linspace(0, 100, 21)
sea = xr.Dataset({"light": ("depth", np.exp(-depth / 25))}, coords={"depth": depth})
sea.to_netcdf("sea.nc", encoding={"light": {"zlib": True}})
print(xr.load_dataset("sea.nc").light.integrate("depth").item())
