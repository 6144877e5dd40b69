"""Runs a service's history again on this machine. It consists of slots (batches of messages), each of which leads to a
head (a summary of the state)."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from quorate.errors import InvalidField, WrongResult
from quorate.hosting.chunked_bodies import build_body_branch
from quorate.hosting.head_chain import build_first_head, compute_milestone, list_roots
from quorate.hosting.merkle_dag import HeldPieces, Pieces, build_item_branch, read_file, read_listing, walk_chunks
from quorate.model.services.service import ServiceSeat
from quorate.model.services.service_slot import MessageSlot, ServiceHead
from quorate.model.units import Digest
from quorate.products.services.client.member_calls import ConfirmedAnswer, ServiceMembers
from quorate.products.services.rules.draft_rules import count_undone
from quorate.products.services.rules.owner_signatures import order_in
from quorate.products.services.rules.slot_execution import ServiceProgram, put_end
from quorate.products.services.runtime.runner_interface import AppRunner

PRUNE_PIECES = 2048
"""The chunks of earlier states are dropped from memory after this many new chunks."""


class ServiceReplay(NamedTuple):
    """The result of a replay. It reached `head`, which the `operators` have signed, and `state` is the state after
    message `number`. `undone` counts the messages that the members rolled back, which were not rerun or verified."""

    number: int
    state: Digest
    head: ServiceHead
    operators: tuple[str, ...]
    undone: int = 0


async def replay(
    members: ServiceMembers, runner: AppRunner, number: int, out: Path | None, progress: Callable[[int, int], None]
) -> ServiceReplay:
    """Replay up to message `number`. Raises WrongResult if no member's history leads to the confirmed head."""
    last = await members.confirmed(number, members.record.needed)
    program = ServiceProgram(members.key, runner, pieces := HeldPieces())

    async def told_by(seat: ServiceSeat) -> tuple[Digest, int]:
        head, kept = build_first_head(members.record.service), len(pieces)
        undone = 0
        async for entry in members.history(seat, 0):
            if len(pieces) > kept + PRUNE_PIECES:
                kept = prune(pieces, head)
            await _fetch_orders(members, seat, entry.slot, pieces)
            await _rerun_decided(program, head, entry.slot, seat)
            own = await program.apply(head, entry.slot)
            if entry.slot.before != compute_milestone(head).head or own.head != entry.head:
                raise _mismatch_error(seat, entry.slot.number)
            head = own.head
            undone += count_undone(entry.slot) if head.count <= number + 1 else 0
            progress(min(head.count, number + 1), number + 1)
            if head == last.head:
                return own.outcomes[number - entry.slot.number].state, undone
            if head.count > number:
                break
        raise WrongResult(
            f"replaying the service's request history that {seat.operator} sent does not lead to the state that the "
            "members confirmed",
            field="history",
        )

    state, undone = await members.in_turn(told_by, last.words)
    if out is not None:
        write_folder(pieces, state, out)
    return ServiceReplay(number, state, last.head, _operators(members, last), undone)


async def _rerun_decided(program: ServiceProgram, head: ServiceHead, slot: MessageSlot, seat: ServiceSeat) -> None:
    """Rerun and store the messages that a native app's slot did not roll back. Raise WrongResult if a result
    differs."""
    if slot.decision is None:
        return
    if len(slot.decision.logs) != len(slot.messages) or count_undone(slot) not in (0, 1):
        raise _mismatch_error(seat, slot.number)
    recorded = slot.decision.ends
    ends = await program.run_draft(head, replace(slot, messages=slot.messages[: len(recorded)]))
    for number, (end, digest) in enumerate(zip(ends, recorded, strict=True), slot.number):
        if put_end(program.pieces, end) != digest:
            raise WrongResult(
                f"message {number} gives a different result on this machine than {seat.operator} recorded, so the "
                "replay confirms nothing from there on; a native app can differ between runs, so this does not prove "
                "that a member is wrong",
                field="history",
                fix="try again, and look for code that depends on threads, on memory addresses or on the time limit",
            )


async def _fetch_orders(members: ServiceMembers, seat: ServiceSeat, slot: MessageSlot, pieces: Pieces) -> None:
    for number, message in enumerate(slot.messages, slot.number):
        if order := order_in(message):
            await members.require_ordered(seat, number, message)
            await members.fetch_release(seat, order.release, pieces)
        elif body := message.request.chunked:
            await members.fetch_tree(seat, build_body_branch(body), pieces, "upload")


def _mismatch_error(seat: ServiceSeat, number: int) -> WrongResult:
    text = f"from message {number} on, this machine computes a different result than {seat.operator} recorded"
    return WrongResult(text, field="history", fix="compare your version of Quorate with that of the members")


def _operators(members: ServiceMembers, last: ConfirmedAnswer) -> tuple[str, ...]:
    signers = {word.signed.signer for word in last.words}
    return tuple(sorted(seat.operator for seat in members.record.seats if seat.member in signers))


def prune(pieces: HeldPieces, head: ServiceHead) -> int:
    """Drop the chunks that are not needed to continue from `head`, and return the number that remain."""
    for digest in pieces.keys() - set(walk_chunks(pieces, list_roots(head), pieces.has)) - HeldPieces().keys():
        del pieces[digest]
    return len(pieces)


def require_empty(out: Path) -> None:
    if out.exists() and (not out.is_dir() or any(out.iterdir())):
        raise InvalidField(
            f"{out} is not an empty directory", field="out", fix="pass a new or empty directory to --out"
        )


def write_folder(pieces: Pieces, folder: Digest, out: Path) -> None:
    """Write a stored directory tree to `out`. `read_listing` rejects names that would escape from `out`."""
    try:
        out.mkdir(mode=0o700, parents=True, exist_ok=True)
        for item in read_listing(pieces, folder):
            if item.is_folder:
                write_folder(pieces, item.piece, out / item.name)
                continue
            with (out / item.name).open("xb") as file:
                file.writelines(read_file(pieces, build_item_branch(item)))
    except OSError as error:
        raise InvalidField(f"{out}: {error.strerror}", field="out", fix="pass a writable directory to --out") from None
