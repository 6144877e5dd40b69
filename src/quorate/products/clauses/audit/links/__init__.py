"""The individual checks (*links*) of a case, one file for each kind. `case_check.py` runs them in order."""
