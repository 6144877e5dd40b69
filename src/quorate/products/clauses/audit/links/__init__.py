"""The links of a case, one file for each kind. `products/clauses/audit/case_check.py` walks them in order."""
