"""The import path of release 0.2.0 for `quorate.client.credentials.store`."""

from quorate.client.credentials.store import CredentialStore as Cabinet

__all__ = ["Cabinet"]
