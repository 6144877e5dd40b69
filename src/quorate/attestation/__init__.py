"""Verifies a processor's signed evidence of the code that it runs. Nothing here reads a clock, a file or the network.

`families.verify(evidence, policy, now_ms)` returns a `Measured`, or raises a subclass of `EvidenceRefused`.
"""
