"""Finds the data of a private table in other files. This guards against accidents, and proves nothing.

search.py     searches the files of a bundle. Begin here
values.py     finds identifiers and sequences of numbers in any bytes. The output checks of requests use it too
columns.py    says which columns identify a row, and which ones only name groups
unpacking.py  finds compressed and encoded streams in a file of any format
rows.py       finds rows in lines of text, also with rounded numbers or in another order
texts.py      turns workbooks, databases, JSON and HTML into such lines
"""
