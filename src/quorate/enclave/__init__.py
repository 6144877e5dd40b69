"""The enclave of a provider: a process of its own, and the launcher that gets its reports (docs/adr/privacy.md).

Unless the provider runs in a measured image, it is SIMULATED, and its operator can read everything.
"""
