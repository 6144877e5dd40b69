# /// script
# dependencies = ["scipy"]
# ///
"""Tests two samples."""

import numpy as np
from scipy import stats

before, after = np.random.default_rng(3).normal([[10], [10.4]], 2, (2, 200))
print(stats.ttest_ind(before, after))
print(stats.mannwhitneyu(before, after))
print(stats.shapiro(before))
print(stats.beta.ppf(0.9, 2.5, 7), stats.binom.cdf(40, 100, 0.45), stats.t.ppf(0.975, 12))
