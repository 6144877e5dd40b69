"""The values that parties exchange. Each is frozen and has exactly one byte form (`codec`).

A job passes through `offer`, `job`, `agreement`, `assignment`, `claim`, `verdict`, `settlement` and `outcome`.
Files that end in `views` hold what travels only as JSON. Docstrings of types are published in docs/spec/values.json.
"""
