"""The links of a case, one file for each kind. `audit/check.py` walks them in order."""
