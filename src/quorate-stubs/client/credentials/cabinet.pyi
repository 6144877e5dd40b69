# Written by docs/generate_reference.py.
# fmt: off
from quorate.client.credentials.store import CredentialStore as Cabinet
__all__ = ['Cabinet']
