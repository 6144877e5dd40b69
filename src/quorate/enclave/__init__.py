"""A provider's enclave: a separate process, and the launcher that gets its attestation reports (docs/adr/privacy.md).

Unless the provider runs in a measured image, the enclave is SIMULATED, and its operator can read everything.
"""
