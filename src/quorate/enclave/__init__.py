"""The SIMULATED enclave of a provider: a process of its own, and the launcher that plays its chip (ADR 0103).

No hardware protects it. Its operator can read everything.
"""
