"""The API plugin of notes and tickets."""

from quorate.api.endpoints.access import REGISTRY, TENANTS
from quorate.api.endpoints.registry import Handlers
from quorate.api.plugin import ApiPlugin
from quorate.node.ledger_queries.ledger_client import LedgerClient
from quorate.node.node import Node
from quorate.products.anonymity.api import notes, tickets
from quorate.products.anonymity.node.holder_access import HolderGate
from quorate.products.anonymity.node.note_handler import NoteHandler
from quorate.products.anonymity.node.ticket_issuer import Issuer


def _add_handlers(node: Node, handlers: Handlers) -> None:
    ledger = node.part(LedgerClient)
    holders = None
    if TENANTS in handlers:
        holders = HolderGate(node, ledger, handlers[REGISTRY], handlers[TENANTS].tenant_usage)
        handlers[tickets.ISSUER] = Issuer(node, ledger, holders)
    handlers[notes.NOTES] = NoteHandler(node, ledger, holders)


ANONYMITY_API = ApiPlugin((notes, tickets), _add_handlers)
