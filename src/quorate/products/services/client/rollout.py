"""Makes a release the program of a service: the members get its pieces and try it, and then the owner orders it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import cast

from quorate.client.formatting.units import file_size
from quorate.errors import BadScript, NoNetwork, QuorateError, StateConflict, WrongResult
from quorate.hosting.head_chain import message_id
from quorate.hosting.merkle_dag import HeldPieces, release_of
from quorate.model.service import ServiceSeat
from quorate.model.service_admin_calls import (
    CALL_BYTES_MAX,
    CALL_PIECES_MAX,
    AskHead,
    AskOrdered,
    AskPieces,
    AskPrepared,
    HeadShown,
    MessageDone,
    PiecesGiven,
    PiecesLacking,
)
from quorate.model.service_release import Release
from quorate.model.service_slot import ServiceHead, ServiceMessage
from quorate.model.units import Digest
from quorate.model.web import LINE_CHARACTERS_MAX, WebReply
from quorate.products.services.client.member_calls import ServiceMembers, outcomes

START_TRIES = 60
"""A call waits ten seconds. A member that has never compiled the runtime needs many of them."""
TOLD_BYTES = 50_000_000
LAST_MEMBER_S = 5.0
"""So long the order waits for the last member. If that is later, it takes the pieces from the others."""


async def prepare(
    members: ServiceMembers, release: Digest, pieces: Mapping[Digest, bytes], sent: Callable[[int], None]
) -> None:
    """Returns when enough members have started the release. `sent` hears of each upload. Raises BadScript if it does
    not start, and NotServing."""
    record = members.record
    ready = 0
    faults = list[QuorateError]()
    async with members.at_once(partial(_prepared, members, release, pieces, sent)) as tasks:
        async for _ in outcomes(tasks, faults):
            if (ready := ready + 1) >= record.needed:
                await asyncio.wait(tasks, timeout=LAST_MEMBER_S)
                return
    said = [fault.message for fault in faults if isinstance(fault, BadScript)]
    if believed := next((one for one in said if said.count(one) > record.liars_max), ""):
        raise BadScript(believed, field="target", fix="mend it; quorate serve --here tries each saved change")
    raise members.too_few("have started this version", ready, record.needed, faults)


async def described(members: ServiceMembers, release: Digest | None) -> Release | None:
    """A release without its files. It is only for telling the user, so it is None if no member gives it soon."""
    if release is None:
        return None

    async def shown_by(seat: ServiceSeat) -> Release:
        pieces = HeldPieces()
        for piece in (await members.ask(seat, AskPieces((release,)), PiecesGiven)).pieces:
            pieces.put(piece)
        return release_of(pieces, release)

    with contextlib.suppress(TimeoutError):
        async with members.at_once(shown_by) as tasks, asyncio.timeout(LAST_MEMBER_S):
            async for shown in outcomes(tasks, []):
                return shown
    return None


def dropped_options(old: Release, new: Release) -> list[str]:
    """What the running version was given and the new one is not. A forgotten secret key would else go unnoticed."""
    before, now = ({entry.partition("=")[0] for entry in one.environment} for one in (old, new))
    ticks = ["--every"] if old.every_ms and not new.every_ms else []
    return [f"--env {name}" for name in sorted(before - now)] + ticks


def upload_counter(progress: Callable[[str], None]) -> Callable[[int], None]:
    """A `sent` that speaks only of large uploads."""
    total = 0

    def sent(size: int) -> None:
        nonlocal total
        if (total := total + size) % TOLD_BYTES < size:
            progress(f"{file_size(total)} sent")

    return sent


async def _prepared(
    members: ServiceMembers,
    release: Digest,
    pieces: Mapping[Digest, bytes],
    sent: Callable[[int], None],
    seat: ServiceSeat,
) -> None:
    given = set[Digest]()
    while wanted := await _lacking(members, seat, release):
        if not given.isdisjoint(wanted) or not pieces.keys() >= set(wanted):
            raise WrongResult(f"{seat.operator} asks for pieces that it should have", field="member")
        given.update(wanted)
        for load in _loads(pieces[digest] for digest in dict.fromkeys(wanted)):
            await members.ask(seat, PiecesGiven(load), PiecesLacking)
            sent(sum(map(len, load)))


async def _lacking(members: ServiceMembers, seat: ServiceSeat, release: Digest) -> tuple[Digest, ...]:
    """Raises BadScript if this one member says that the app does not start."""
    for _ in range(START_TRIES):
        try:
            answer = await members.insist(seat, AskPrepared(release), PiecesLacking, WebReply)
        except NoNetwork:
            await members.ask(seat, AskHead(), HeadShown)  # a member that is only busy answers this
            continue
        if isinstance(answer, WebReply):
            raise BadScript(answer.body.decode(errors="replace").strip()[:LINE_CHARACTERS_MAX], field="target")
        return cast(PiecesLacking, answer).digests
    raise NoNetwork(f"{seat.operator} is still starting it", field="member")


def _loads(pieces: Iterable[bytes]) -> Iterator[tuple[bytes, ...]]:
    load, size = list[bytes](), 0
    for piece in pieces:
        if load and (size + len(piece) > CALL_BYTES_MAX or len(load) == CALL_PIECES_MAX):
            yield tuple(load)
            load, size = [], 0
        load.append(piece)
        size += len(piece)
    yield tuple(load)


async def ordered(members: ServiceMembers, order: ServiceMessage, release: Digest) -> ServiceHead:
    """The head after the order. Its name makes it count once, however many members hear it. Raises StateConflict if
    another order was faster."""

    async def through(seat: ServiceSeat) -> ServiceHead:
        done = await members.ask(seat, AskOrdered(order), MessageDone)
        confirmed = await members.confirmed(done.answered.number)
        if confirmed.answered.message != message_id(order):
            raise WrongResult(f"{seat.operator} names another message than the order", field="member")
        return confirmed.head

    head = await members.in_turn(through)
    if head.release != release:
        said = f"version {head.version} was ordered from elsewhere at the same time"
        raise StateConflict(said, field="service", fix="look at quorate service logs, and try again")
    return head
