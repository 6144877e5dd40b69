"""Sends a read-only request from a gateway to one member, and verifies a random sample on other members."""

from __future__ import annotations

import logging
from collections import Counter
from contextlib import ExitStack
from functools import partial

from msgspec.structs import replace

from quorate.errors import QuorateError
from quorate.hosting.chunked_bodies import read_body
from quorate.hosting.head_chain import build_read_statement
from quorate.hosting.keys import has_signed
from quorate.model.serialization.codec import Value, encode
from quorate.model.services.service_reads import AskRead, PassReason, ReadPassed, ReadServed
from quorate.model.services.web import WebReply, WebRequest
from quorate.model.units import NodeId
from quorate.products.services.node.body_transfer import BodyTransfer
from quorate.products.services.node.proxy.upstream import Upstream
from quorate.products.services.rules.member_selection import AVOIDED_FOR_MS, DOUBTED_FOR_MS, LIAR_FOR_MS

READ_MS = 20_000
CHECK_ONE_IN = 20


async def read_app(upstream: Upstream, request: WebRequest, least: int) -> WebReply | set[PassReason]:
    """Return the reply from a state with at least `least` messages, or the reasons why the members declined."""
    node, req = upstream.node, AskRead(upstream.record.service, upstream.nonce(), request, least, None)
    began = node.now()
    reasons = Counter[PassReason]()
    found = list[tuple[NodeId, ReadServed]]()
    queued = {member: upstream.gauges[member].asked for member in upstream.record.members}

    def takes(member: NodeId, answer: Value) -> bool:
        if isinstance(answer, ReadPassed):
            reasons[answer.reason] += upstream.record.seat_of(member) is not None
            return max(reasons["site"], reasons["halted"]) > upstream.record.liars_max
        if (
            isinstance(answer, ReadServed)
            and answer.moment.at.count >= least
            and _is_signed(upstream, member, req, answer)
        ):
            found.append((member, answer))
        return bool(found)

    await upstream.in_turn(upstream.record.members, req.nonce, req, takes, READ_MS)
    if not found:
        return set(reasons)
    member, served = found[0]
    upstream.gauges.worked(member, node.now() - began, queued.get(member, 0))
    # Use fresh randomness, because the member has seen the request's nonce.
    if int.from_bytes(upstream.nonce()) % CHECK_ONE_IN == 0:
        node.spawn_contained(member, _check(upstream, replace(req, again=served.moment), member, served))
    return await fetch_whole_reply(upstream, member, served)


def _is_signed(upstream: Upstream, member: NodeId, req: AskRead, served: ReadServed) -> bool:
    seat = upstream.record.seat_or_copy_of(member)
    return has_signed(seat, build_read_statement(req, served.moment, served.reply), served.signature)


async def _check(upstream: Upstream, req: AskRead, reader: NodeId, served: ReadServed) -> None:
    """Repeat a read on voting replicas until an honest one confirms a reply, and penalize members that differ."""
    record = upstream.record
    given = {reader: served}
    unknown = list[NodeId]()

    def find_confirmed() -> ReadServed | None:
        # A differing reply bans a member unless the app `is_native`, so one liar must not decide that flag either.
        seats = [one for member, one in given.items() if record.seat_of(member)]
        votes = Counter((one.reply, one.is_native) for one in seats)
        return next((one for one in seats if votes[one.reply, one.is_native] > record.liars_max), None)

    def is_shared() -> bool:
        return any(one.reply == served.reply for member, one in given.items() if member != reader)

    def takes(member: NodeId, answer: Value) -> bool:
        if isinstance(answer, ReadServed) and answer.moment == req.again and _is_signed(upstream, member, req, answer):
            given[member] = answer
        elif isinstance(answer, ReadPassed) and answer.reason in ("unknown", "behind"):
            unknown.append(member)
        confirmed = find_confirmed()
        # A native app's replies may differ and split evenly, so the last replica can still confirm the first reader.
        return confirmed is not None and (not confirmed.is_native or is_shared())

    await upstream.in_turn([seat for seat in upstream.seats if seat != reader], req.nonce, req, takes, READ_MS)
    confirmed = find_confirmed()
    if confirmed is None:
        if len(unknown) >= record.needed:
            # The first reader may have invented the state that it read, or may only be far behind.
            upstream.gauges[reader].slow_until = upstream.node.now() + DOUBTED_FOR_MS
    elif not confirmed.is_native:
        for member, one in given.items():
            if one.reply != confirmed.reply:
                _ban_member(upstream, req, member, one)
    elif served.reply != confirmed.reply and not is_shared():
        _note_contradiction(upstream, reader)


def _ban_member(upstream: Upstream, req: AskRead, member: NodeId, served: ReadServed) -> None:
    upstream.gauges[member].barred_until = upstream.node.now() + LIAR_FOR_MS
    signed = f"{encode(build_read_statement(req, served.moment, served.reply)).hex()} {served.signature.hex()}"
    text = (
        f"this member gave a false response to a read of {upstream.record.name}, and gets no reads for a day. It "
        f"signed: {signed}"
    )
    upstream.node.fault_log.write(logging.WARNING, member.hex()[:8], text, kind="false read")


def _note_contradiction(upstream: Upstream, member: NodeId) -> None:
    if upstream.gauges[member].count_contradiction(upstream.node.now()):
        text = (
            f"this member's responses to reads of {upstream.record.name} keep differing from those of the others, so "
            f"it is asked last for {AVOIDED_FOR_MS // 60_000} minutes. A native app can cause this on an honest member"
        )
        upstream.node.fault_log.write(logging.INFO, member.hex()[:8], text, kind="differing reads")


async def fetch_whole_reply(upstream: Upstream, member: NodeId, served: ReadServed) -> WebReply | set[PassReason]:
    """Return the reply with its full body, whose chunks are covered by the member's signature of their root.
    If the member withholds them, it is queried last for a while, and the result is `{"unknown"}`.
    """
    reply = served.reply
    if reply.chunked is None:
        return reply
    transfer = upstream.node.part(BodyTransfer)
    with ExitStack() as held:
        held.callback(transfer.release_offer, served.nonce, member)
        if not transfer.incoming.take(member, reply.chunked.size_bytes, held):
            return {"busy"}
        try:
            chunks = await transfer.fetch(reply.chunked, lambda: [member], partial(transfer.ask_chunks, served.nonce))
        except QuorateError:
            upstream.gauges[member].slow_until = upstream.node.now() + DOUBTED_FOR_MS
            return {"unknown"}
        return WebReply(reply.status, reply.headers, read_body(reply, chunks))
