"""The import path of release 0.2.0 for `quorate.client.tenant_join`."""

from quorate.client.tenant_join import ask_to_join, join_tenant

__all__ = ["ask_to_join", "join_tenant"]
