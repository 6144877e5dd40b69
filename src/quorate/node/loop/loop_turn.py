"""Collects everything that one turn of a node's loop has to do, and can undo a part that failed."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Generator, Iterator, MutableMapping
from types import GeneratorType
from typing import NamedTuple, Protocol, TypeAlias, TypeVar

from quorate.errors import QuorateError
from quorate.messaging.envelopes import Outgoing
from quorate.model.effects import Post
from quorate.model.serialization.codec import Value
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import Answer
from quorate.model.units import Digest, Millis, NodeId
from quorate.node.loop.error_log import FaultLog, ends_node
from quorate.node.loop.timers import TimerKey

K = TypeVar("K")
V = TypeVar("V")


class Asker(Protocol):
    """Who posts transactions. Roles do. `key` names the machine or task that a transaction belongs to."""

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        """Called with the ledger's answer."""

    def on_statement_signed(self, key: bytes, beside: Signed) -> None:
        """Called with a statement that was signed together with the transaction. Most are posted alone."""
        return


class PendingPost(NamedTuple):
    """A transaction that `asker` wants to post for `key`."""

    asker: Asker
    key: bytes
    post: Post


class Turn:
    """A turn has the blobs and rows to save, messages to send now and after the save, transactions to post, and work to
    start after the save. `signed` has functions that get the signed evidence, by the `id()` of its value. `due` has
    functions that return when a changed machine needs its next tick; they are called at the end of the turn. So are
    those in `ended`, which note in the expiry index that a machine has ended. `removed` has blobs that go before the
    save. With `saves_side_rows`, the turn saves the node's `SideRows` even if it has no rows of its own. `answers`
    wake users who wait for the save, before the messages are signed.

    Each item of the inbox gets its own turn. If the item succeeds, `take` merges this turn into the turn of the loop.
    If it fails, `undo` restores the node's memory, and nothing of the item remains."""

    def __init__(self) -> None:
        self.rows: dict[tuple[str, bytes], bytes | None] = {}
        self.now: list[Outgoing] = []
        self.inline_blobs_now: dict[NodeId, list[bytes]] = {}
        self.inline_blobs_later: dict[NodeId, list[bytes]] = {}
        self.later: list[Outgoing] = []
        self.posts: list[PendingPost] = []
        self.signed: list[Callable[[dict[int, Signed]], None]] = []
        self.after: list[Callable[[], Awaitable[None] | None]] = []
        self.answers: list[Callable[[], None]] = []
        self.blobs: list[bytes] = []
        self.failed: list[Callable[[QuorateError], None]] = []
        self.due: dict[TimerKey, Callable[[], Millis | None]] = {}
        self.ended: dict[TimerKey, Callable[[], None]] = {}
        self.removed: list[Digest] = []
        self.saves_side_rows = False
        self.undoing: list[Callable[[], object]] = []

    def save(self, kind: str, key: bytes, value: bytes | None) -> None:
        self.rows[(kind, key)] = value

    def send(self, peer: NodeId, value: Value, *, after_save: bool) -> None:
        (self.later if after_save else self.now).append(Outgoing(peer, value))

    def send_along(self, peer: NodeId, data: bytes, *, after_save: bool) -> None:
        """Sends a small blob to `peer`, before the messages with the same `after_save`."""
        (self.inline_blobs_later if after_save else self.inline_blobs_now).setdefault(peer, []).append(data)

    def put(self, table: MutableMapping[K, V], key: K, value: V) -> None:
        """Sets a row of a table in the node's memory, so that `undo` can restore it."""
        self._remember(table, key)
        table[key] = value

    def drop(self, table: MutableMapping[K, V], key: K) -> V | None:
        """Removes a row from a table in the node's memory, so that `undo` can restore it."""
        if key not in table:
            return None
        self._remember(table, key)
        return table.pop(key)

    def _remember(self, table: MutableMapping[K, V], key: K) -> None:
        before = table.get(key)
        if before is None:
            self.undoing.append(lambda: table.pop(key, None))
        else:
            self.undoing.append(lambda: table.__setitem__(key, before))

    def undo(self) -> None:
        """Undoes all changes in memory, starting with the last one."""
        for change in reversed(self.undoing):
            change()

    def take(self, part: Turn) -> None:
        """Adds everything that `part` has collected. Most parts have little."""
        self.undoing += part.undoing
        if part.rows:
            self.rows |= part.rows
        if part.due:
            self.due |= part.due
        if part.ended:
            self.ended |= part.ended
        self.saves_side_rows |= part.saves_side_rows
        self.now += part.now
        self.later += part.later
        self.posts += part.posts
        self.signed += part.signed
        self.after += part.after
        self.answers += part.answers
        self.blobs += part.blobs
        self.failed += part.failed
        for own, others in (
            (self.inline_blobs_now, part.inline_blobs_now),
            (self.inline_blobs_later, part.inline_blobs_later),
        ):
            for peer, inline_blobs in others.items():
                own.setdefault(peer, []).extend(inline_blobs)


Work: TypeAlias = Callable[[Turn], Iterator[None] | None]


def attempted(fault_log: FaultLog, source: bytes, work: Work, turn: Turn) -> Iterator[bool]:
    """Does `work` for `turn`, and yields True after each of its steps. If it fails, undoes all of its changes and
    yields False at last. `source` is the peer or job that it belongs to."""
    part = Turn()
    try:
        if isinstance(steps := work(part), GeneratorType):
            yield from (True for _ in steps)
    except Exception as fault:
        part.undo()
        if ends_node(fault):
            raise
        fault_log.note(source, fault)
        yield False
    else:
        turn.take(part)
        yield True


async def in_turn(put: Callable[[Work], None], work: Callable[[Turn], V]) -> V:
    """Runs `work` in the next turn. Returns its result after the turn is saved, or raises its exception."""

    def one_step(turn: Turn) -> Generator[None, None, V]:
        yield from ()
        return work(turn)

    return await in_steps(put, one_step)


async def in_steps(put: Callable[[Work], None], work: Callable[[Turn], Generator[None, None, V]]) -> V:
    """The same for long work, which yields where the node may give way. An error still undoes all of its steps."""
    done: asyncio.Future[V] = asyncio.get_running_loop().create_future()

    def inside(turn: Turn) -> Iterator[None]:
        try:
            result = yield from work(turn)
        except Exception as fault:
            if not done.done():
                done.set_exception(fault)
            raise
        turn.after.append(lambda: None if done.done() else done.set_result(result))
        turn.failed.append(lambda fault: None if done.done() else done.set_exception(fault))

    put(inside)
    return await done
