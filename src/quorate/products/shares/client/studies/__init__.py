"""Studies that compare, round, sort or join (docs/spec/studies.md).

The proposer records an *outline*. The proposer and each owner expand it into the same plan, in `expansion.py`. On the
way, `layouts.py` refuses what picks rows, `suppression.py` adds the counts of rows, and `formulas.py` explains it.
With noise, `sensitivity.py` and `noise_terms.py` take the place of the suppression (docs/spec/study-noise.md).
"""
