# Written by docs/generate_reference.py.
# fmt: off
from quorate.client.teams.tenant_join import ask_to_join, join_tenant
__all__ = ['ask_to_join', 'join_tenant']
