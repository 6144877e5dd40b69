"""The products that stand on the kernel: services, clauses, shares, anonymity and contracts.

Outside this folder, only files named `products.py` import a product. docs/internals/products.md lists the subpackages
of a product, and says how to add one.
"""
