"""The values that parties exchange. Each is immutable and has exactly one byte encoding (`serialization/codec.py`).

A job passes through `offer`, `job`, `agreement`, `assignment`, `claim`, `verdict`, `settlement` and `outcome`. Files
named `*views` hold the types that are sent only as JSON. Docstrings of types are published in docs/spec/values.json.
"""
