"""Verifies what a chip says about the code that it runs. Nothing here reads a clock, a file or the network.

`families.verify(evidence, policy, now_ms)` returns what was `Measured`, or raises a kind of `EvidenceRefused`.
"""
