"""Runs the history of a service again on this machine, from message 0."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from quorate.errors import InvalidField, WrongResult
from quorate.hosting.head_chain import first_head, milestone_of, roots_of
from quorate.hosting.merkle_dag import HeldPieces, Pieces, item_branch, listing_of, reached, read_file
from quorate.model.service import ServiceSeat
from quorate.model.service_slot import MessageSlot, ServiceHead
from quorate.model.units import Digest
from quorate.products.services.client.member_calls import ConfirmedAnswer, ServiceMembers
from quorate.products.services.rules.owner_signatures import order_in
from quorate.products.services.rules.slot_execution import ServiceProgram
from quorate.products.services.runtime.runner_interface import AppRunner

PRUNE_PIECES = 2048
"""So many new pieces may lie in memory before those of earlier states are dropped."""


class ServiceReplay(NamedTuple):
    """This machine has reached `head`, which the `operators` have signed. `state` is that after message `number`."""

    number: int
    state: Digest
    head: ServiceHead
    operators: tuple[str, ...]


async def replay(
    members: ServiceMembers, runner: AppRunner, number: int, out: Path | None, progress: Callable[[int, int], None]
) -> ServiceReplay:
    """Replays up to message `number`. If one member's history does not lead to the confirmed head, it tries the next
    one's. Raises WrongResult if none does."""
    last = await members.confirmed(number, members.record.needed)
    program = ServiceProgram(members.key, runner, pieces := HeldPieces())

    async def told_by(seat: ServiceSeat) -> Digest:
        head, kept = first_head(members.record.service), len(pieces)
        async for told in members.history(seat, 0):
            if len(pieces) > kept + PRUNE_PIECES:
                kept = prune(pieces, head)
            await _fetch_orders(members, seat, told.slot, pieces)
            own = await program.apply(head, told.slot)
            if told.slot.before != milestone_of(head).head or own.head != told.head:
                raise _differs(seat, told.slot.number)
            head = own.head
            progress(min(head.count, number + 1), number + 1)
            if head == last.head:
                return own.outcomes[number - told.slot.number].state
            if head.count > number:
                break
        raise WrongResult(f"the history of {seat.operator} does not lead to the confirmed head", field="history")

    state = await members.in_turn(told_by, last.words)
    if out is not None:
        write_folder(pieces, state, out)
    return ServiceReplay(number, state, last.head, _operators(members, last))


async def _fetch_orders(members: ServiceMembers, seat: ServiceSeat, slot: MessageSlot, pieces: Pieces) -> None:
    for number, message in enumerate(slot.messages, slot.number):
        if order := order_in(message):
            await members.require_ordered(seat, number, message)
            await members.fetch_release(seat, order.release, pieces)


def _differs(seat: ServiceSeat, number: int) -> WrongResult:
    said = f"from message {number} on, this machine gets another result than {seat.operator} has recorded"
    return WrongResult(said, field="history", fix="compare your version of Quorate with that of the members")


def _operators(members: ServiceMembers, last: ConfirmedAnswer) -> tuple[str, ...]:
    signers = {word.signed.signer for word in last.words}
    return tuple(sorted(seat.operator for seat in members.record.seats if seat.member in signers))


def prune(pieces: HeldPieces, head: ServiceHead) -> int:
    """Drops what is not needed to go on from `head`. Returns how many pieces stay."""
    for digest in pieces.keys() - set(reached(pieces, roots_of(head), pieces.has)) - HeldPieces().keys():
        del pieces[digest]
    return len(pieces)


def require_empty(out: Path) -> None:
    if out.exists() and (not out.is_dir() or any(out.iterdir())):
        raise InvalidField(f"{out} is not empty", field="out", fix="name a new folder")


def write_folder(pieces: Pieces, folder: Digest, out: Path) -> None:
    """`listing_of` refuses a name that would lead out of `out`."""
    try:
        out.mkdir(mode=0o700, parents=True, exist_ok=True)
        for item in listing_of(pieces, folder):
            if item.is_folder:
                write_folder(pieces, item.piece, out / item.name)
                continue
            with (out / item.name).open("xb") as file:
                file.writelines(read_file(pieces, item_branch(item)))
    except OSError as fault:
        raise InvalidField(f"{out}: {fault.strerror}", field="out", fix="name a folder that you may write to") from None
