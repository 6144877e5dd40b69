"""Routines are computations on shares that take many steps of a plan, such as a logarithm, a join or a regression.

The outline of a study names a routine in one step, and each owner expands it again. So a routine must give the same
steps on every machine, and a released one must never change. `catalogue.py` lists them.
"""
