"""Reads, checks and writes bundles: published results with their code, data and signatures (docs/spec/bundles.md).

Nothing here runs a bundle's code, or needs a node or Linux. `publishing/` makes and reruns bundles.
"""
