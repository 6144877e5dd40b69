"""Requests: an analyst sends a script to the owner of the data, and receives only approved results.

A request is a bundle that was run on mock data. An answer is the same recipe run on the real data, and signed by the
owner's checkers (the people who review outputs). Both are files, so this product needs no node.
"""
