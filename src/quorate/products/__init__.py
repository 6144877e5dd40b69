"""The products that are built on Quorate's core: services, clauses, shares, anonymity and contracts.

Outside this directory, only files named `products.py` import a product. docs/internals/products.md lists the
subpackages of a product, and explains how to add one.
"""
