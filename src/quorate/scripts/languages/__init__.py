"""The languages that a step of a job can be written in. Each has one directory, and one row in `table.py`.

record.py          `Language`: the interface through which all other code uses a language
text_search.py     the search for file names in a script, on which each language builds
launchers.py       shell scripts that start languages which the starter (Quorate's code inside a job) does not support
notebook_cells.py  reads the code cells of a notebook

docs/internals/extending.md explains how to add a language.
"""
