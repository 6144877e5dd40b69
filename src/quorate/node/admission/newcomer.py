"""The joining machine's side of an admission: from an invitation and its own keys to the authority's `Welcome`."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from functools import partial

from quorate.crypto import proof_of_work
from quorate.crypto.digests import value_digest
from quorate.crypto.tls_certificates import check_own_certificate, fingerprint_of
from quorate.errors import WrongNetwork
from quorate.model.network import read_genesis
from quorate.model.network_membership import check_name
from quorate.model.networks.admission import DeskTerms, Welcome
from quorate.model.networks.admission_endpoints import Desks
from quorate.model.nodes.addresses import parse_endpoint
from quorate.model.protocols import require_supported_protocol
from quorate.model.serialization.codec import decode, entry_in
from quorate.model.units import Millis, NodeId
from quorate.node.admission.client import CONNECT_S, AskAuthority, call_authority
from quorate.node.admission.invitation import Invitation
from quorate.node.admission.requests import (
    NEW_INVITATION_FIX,
    NEWCOMER_SKEW_MS_MAX,
    Newcomer,
    check_clock,
    check_uninvited,
    read_answer,
)
from quorate.sockets.https_proxy import connect, find_proxy

TRIES_AT_ONCE = 20_000
"""The proof of work yields to the event loop after this many tries, so that Ctrl-C works."""


async def join(invitation: Invitation, newcomer: Newcomer) -> Welcome:
    """Join the network, and return once the ledger has registered the new member. This writes no file.

    Save the keys first: after a WorldError or an interruption, the registration may still have succeeded. A retry with
    the same keys then gets the `Welcome`, even if the invitation is used up or has expired.
    """
    await _require_mesh_route(invitation)
    call = partial(call_authority, invitation.address, invitation.fingerprint)
    return await join_through(call, invitation, newcomer, lambda: Millis(time.time_ns() // 1_000_000))


async def _require_mesh_route(invitation: Invitation) -> None:
    """Fail before the invitation is used, if only a proxy reaches the network and it has no hubs (relay nodes)."""
    endpoint = parse_endpoint(invitation.address, "desk")
    proxy = find_proxy(endpoint.host)
    if proxy is None or (await request_terms(invitation)).hubs:
        return
    try:
        (await connect(endpoint, None, CONNECT_S)).close()
    except OSError:
        fix = "connect directly or through a VPN, or join a network that was created with --hubs"
        raise proxy.build_error(f"is of no use, because the network at {endpoint} has no hubs", fix) from None


async def request_terms(invitation: Invitation) -> DeskTerms:
    """Return the public terms of an invitation's admission endpoint. The secret is not sent."""
    return _read_terms(await call_authority(invitation.address, invitation.fingerprint, b""))


async def join_through(
    call: AskAuthority, invitation: Invitation, newcomer: Newcomer, now: Callable[[], Millis]
) -> Welcome:
    """Join as `join` does, with the given function to call the admission endpoint and the given clock."""
    check_name(newcomer.name, "name")
    terms = _read_terms(await call(b""))
    check_clock(now(), terms.now_ms, NEWCOMER_SKEW_MS_MAX)
    if newcomer.check_terms:
        newcomer.check_terms(terms)
    solution, node = 0, newcomer.identity.node_id
    if not invitation.secret:
        check_uninvited(newcomer.role, terms.puzzle_bits)
        solution = await _solve_puzzle(terms, node)
    welcome = read_answer(await call(newcomer.question(terms.network, invitation.secret, solution, now())), Welcome)
    network = value_digest(read_genesis(welcome.genesis))
    if (network, fingerprint_of(welcome.authority_pem)) != (terms.network, invitation.fingerprint):
        raise WrongNetwork(
            "the admission endpoint responded for a different network than the invitation names",
            field="authority",
            fix=NEW_INVITATION_FIX,
        )
    check_own_certificate(welcome.certificate_pem, welcome.authority_pem, node, newcomer.tls_key, now())
    check_name(welcome.name, "name")
    check_name(welcome.operator, "operator")
    check_name(welcome.neighbourhood, "neighbourhood")
    if welcome.desks:
        decode(welcome.desks, Desks)
    return welcome


def _read_terms(data: bytes) -> DeskTerms:
    """Decode the terms. The version is checked first, because another version may have other fields."""
    version = entry_in(data, "version")
    if isinstance(version, int):
        require_supported_protocol(version)
    return read_answer(data, DeskTerms)


async def _solve_puzzle(terms: DeskTerms, node: NodeId) -> int:
    start = 0
    while (
        found := proof_of_work.search(terms.network, node, range(start, start + TRIES_AT_ONCE), terms.puzzle_bits)
    ) is None:
        start += TRIES_AT_ONCE
        await asyncio.sleep(0)
    return found
