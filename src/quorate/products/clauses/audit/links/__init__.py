"""The links of a case, one file for each kind. `case_check.py` walks them in order."""
