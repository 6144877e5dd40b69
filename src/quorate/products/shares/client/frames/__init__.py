"""The tables of `style="pandas"`, and the named analyses on them. Everything here is built from the tracer's secrets.

Rows never move or disappear on shares. A filter is a secret column of 0 and 1, and so are missing cells.
"""
