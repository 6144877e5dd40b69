"""The import path of release 0.2.0 for `quorate.client.teams.tenant_join`."""

from quorate.client.teams.tenant_join import ask_to_join, join_tenant

__all__ = ["ask_to_join", "join_tenant"]
