"""A gateway's write path: sends a visitor's message to the members, and decides which reply to trust."""

from __future__ import annotations

from collections import Counter
from functools import lru_cache

from msgspec.structs import replace

from quorate.crypto.digests import value_digest
from quorate.hosting.chunked_bodies import put_body
from quorate.hosting.head_chain import is_agreed, is_leaf, message_id
from quorate.hosting.merkle_dag import HeldPieces
from quorate.model.protocols import RULES
from quorate.model.serialization.codec import Value
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_replication import MessageRefused, MessageSent, MessageServed
from quorate.model.services.service_slot import ServiceMessage
from quorate.model.services.web import WebReply, sentence
from quorate.model.units import NodeId
from quorate.products.services.node.body_transfer import BodyTransfer
from quorate.products.services.node.proxy.upstream import Upstream
from quorate.products.services.rules.backend import Served
from quorate.products.services.rules.gateway_signatures import signed_visit
from quorate.products.services.rules.member_selection import SILENCE_MS_MAX, SLOW_FOR_MS, patience_ms, smoothed
from quorate.products.services.rules.upload_rules import compute_lifetime_ms

MESSAGE_MS = 15_000
"""Long enough for the members to replace a leader that ignores the message."""


def _describe_timeout(waited_ms: int) -> WebReply:
    return sentence(
        503,
        f"too few members of this service agreed within {waited_ms // 1000} s, but the message may still take effect: "
        "with an Idempotency-Key it is safe to send it again",
    )


_is_agreed = lru_cache(maxsize=64)(is_agreed)  # all messages of one agreed batch share their signatures


async def send_message(upstream: Upstream, message: ServiceMessage) -> Served:
    return await _await_reply(upstream, _sign(upstream, message), MESSAGE_MS)


async def send_upload(upstream: Upstream, message: ServiceMessage, data: bytes) -> Served:
    """Send a message with the large body `data`, whose chunks the voting replicas fetch from this node meanwhile."""
    body = put_body(chunks := HeldPieces(), data)
    message = _sign(upstream, replace(message, request=replace(message.request, chunked=body)))
    with upstream.node.part(BodyTransfer).offer(message_id(message), chunks, lambda peer: peer in upstream.seats):
        return await _await_reply(upstream, message, compute_lifetime_ms(body))


def _sign(upstream: Upstream, message: ServiceMessage) -> ServiceMessage:
    node = upstream.node
    if not RULES[node.members.protocol].gateways_sign:
        return message
    return signed_visit(node.identity, node.network, upstream.record.service, message)


async def _await_reply(upstream: Upstream, message: ServiceMessage, within_ms: int) -> Served:
    is_upload = message.request.chunked is not None
    now, sent = upstream.node.now, MessageSent(upstream.record.service, message)
    began, leader = now(), upstream.record.leader
    wait_ms, claims = patience_ms(upstream.message_ms or 0), dict[NodeId, Value]()
    is_for_all = is_upload or upstream.is_away(leader) or began < upstream.gauges[leader].slow_until
    with upstream.request(message_id(message)) as request:
        while now() < (deadline := upstream.extend_wait(began + within_ms, upstream.seats, upstream.record.needed)):
            upstream.send(upstream.seats if is_for_all else [leader], sent)
            until = min(now() + wait_ms, deadline)
            while now() < until and (got := await request.answer(until - now())):
                if served := _verify_reply(upstream.record, claims, *got):
                    return _record_reply(upstream, served, None if is_upload else now() - began)
                if not is_for_all:
                    break
            if leader not in claims and not is_for_all:
                upstream.gauges[leader].slow_until = now() + SLOW_FOR_MS
            upstream.refresh()
            wait_ms, is_for_all = min(SILENCE_MS_MAX, 2 * wait_ms) if is_for_all else wait_ms, True
    return Served(_describe_timeout(now() - began))


def _record_reply(upstream: Upstream, served: Served, took_ms: int | None) -> Served:
    if served.number is not None:
        upstream.count = max(upstream.count, served.number + 1)
    if served.number is not None and took_ms is not None:
        upstream.message_ms = smoothed(upstream.message_ms or 0, min(took_ms, SILENCE_MS_MAX))
    return served


def _verify_reply(record: ServiceRecord, claims: dict[NodeId, Value], member: NodeId, answer: Value) -> Served | None:
    """Return the reply once it is proved, or enough replicas agree on it. `claims` collects unproved replies."""
    if isinstance(answer, MessageServed):
        answered, proof = answer.answered, answer.proof
        if answered.service != record.service or answered.reply != value_digest(answer.reply):
            return None
        served = Served(answer.reply, record.service, answered.number)
        if proof and is_leaf(answered, proof) and _is_agreed(record, proof.agreed):
            return served
        claims[member] = answered
    elif isinstance(answer, MessageRefused):
        served, claims[member] = Served(answer.reply), answer
    else:
        return None
    votes = Counter(claim for one, claim in claims.items() if record.seat_of(one))
    return served if votes[claims[member]] > record.liars_max else None
