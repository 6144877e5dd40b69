"""Admits the providers of a local network by the rules of the admission endpoint, before any process runs
(docs/adr/0085).

Their registrations go into the genesis and not into a block. So all processes start at once, and nobody reconnects.
"""

from __future__ import annotations

import os

from msgspec.structs import replace

from quorate.crypto.digests import value_digest
from quorate.crypto.tls_certificates import Authority
from quorate.model.admission import SECRET_BYTES, JoinRequest
from quorate.model.admission_views import InvitationOrder
from quorate.model.network import Genesis, GenesisAccount
from quorate.model.transaction import Register
from quorate.node.admission.requests import Newcomer, read_request
from quorate.node.roles.authority import rules


def admitted(genesis: Genesis, authority: Authority, newcomer: Newcomer, operator: str = "") -> tuple[Genesis, bytes]:
    """The genesis with one more provider, which is an operator of its own, and its certificate. Raises the refusals of
    a join."""
    now_ms, secret = genesis.created_ms, os.urandom(SECRET_BYTES)
    operator = operator or newcomer.name.replace("provider", "operator")
    made = rules.new_grant(InvitationOrder(operator=operator, role="provider"), secret, {}, now_ms)
    request, signatures = read_request(newcomer.question(value_digest(genesis), secret, 0, now_ms))
    assert isinstance(request, JoinRequest)
    grant = rules.entitlement(request, {made.key: made}, genesis.joining.puzzle_bits, now_ms)
    certificate_pem = rules.certificate(authority, request, signatures, now_ms, os.urandom)
    register = rules.registration(request, grant, (one.name for one in genesis.accounts))
    return _with_account(genesis, register), certificate_pem


def _with_account(genesis: Genesis, register: Register) -> Genesis:
    stake, gift = genesis.joining.funds(register.role, has_user=False)
    account = GenesisAccount(
        bundle=register.bundle,
        role="provider",
        name=register.name,
        operator=register.operator,
        neighbourhood=register.neighbourhood,
        balance_micro=gift,
        stake_micro=stake,
    )
    return replace(genesis, accounts=(*genesis.accounts, account))
