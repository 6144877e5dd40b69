"""The languages that a step of a job can be written in. Each has one directory, and one row in `table.py`.

record.py          `Language`: all that the rest of the source may know about one
text_search.py     the search for file names in a script, on which each language builds
launchers.py       the shell script that starts a language which the starter does not know
notebook_cells.py  the code of a notebook

docs/internals/extending.md explains how to add a language.
"""
