# /// script
# dependencies = ["matplotlib", "pandas"]
# ///
"""Plots a data frame."""

import matplotlib.pyplot as plt
import pandas as pd

totals = pd.read_csv("sales.csv").groupby("product").price.sum()
totals.plot.bar()
plt.tight_layout()
plt.savefig("totals.jpg", dpi=50)
print(totals.to_dict())
