"""Collects the effects of one *turn* (one iteration of a node's loop), and can undo a part that failed."""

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
from quorate.node.loop.error_log import ErrorLog, ends_node
from quorate.node.loop.timers import TimerKey

K = TypeVar("K")
V = TypeVar("V")


class Asker(Protocol):
    """A role that posts transactions. `key` identifies the state machine or task to which a transaction belongs."""

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        """Handle the ledger's response to `transaction`."""

    def on_statement_signed(self, key: bytes, beside: Signed) -> None:
        """Handle a statement that was signed together with the transaction. Most transactions have none."""
        return


class PendingPost(NamedTuple):
    """A transaction that `asker` wants to post for `key`."""

    asker: Asker
    key: bytes
    post: Post


class Turn:
    """The effects of a turn: blobs and rows to save, messages to send `now` or `later` (after the save), and posts.

    - `signed`: callbacks that receive the signed messages, keyed by the `id()` of their values.
    - `due`, `ended`: called at the end of the turn, to get a state machine's next timer or to record its end.
    - `answers`, `after`: called after the save; `answers` wake waiting users before the messages are signed.
    - `removed`: blobs to delete before the save.
    - `saves_side_rows`: forces a save of the buffered rows (`SideRows`) that otherwise wait for the next one.

    Each inbox item gets its own Turn, which `take` merges into the loop's on success, and `undo` reverts on error.
    """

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
        """Send a small blob to `peer`, before the messages with the same `after_save`."""
        (self.inline_blobs_later if after_save else self.inline_blobs_now).setdefault(peer, []).append(data)

    def put(self, table: MutableMapping[K, V], key: K, value: V) -> None:
        """Set an entry of an in-memory table, in a way that `undo` can revert."""
        self._remember(table, key)
        table[key] = value

    def drop(self, table: MutableMapping[K, V], key: K) -> V | None:
        """Remove an entry from an in-memory table, in a way that `undo` can revert."""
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
        """Undo all changes in memory, in reverse order."""
        for change in reversed(self.undoing):
            change()

    def take(self, part: Turn) -> None:
        """Merge the effects of `part` into this turn. The checks save time, because most parts are nearly empty."""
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


def attempt_work(fault_log: ErrorLog, source: bytes, work: Work, turn: Turn) -> Iterator[bool]:
    """Run `work` as a part of `turn`, and yield True after each step. On an error, undo its changes, log the error and
    yield False. `source` is the id of the peer or job to which the work belongs."""
    part = Turn()
    try:
        if isinstance(steps := work(part), GeneratorType):
            yield from (True for _ in steps)
    except Exception as error:
        part.undo()
        if ends_node(error):
            raise
        fault_log.note(source, error)
        yield False
    else:
        turn.take(part)
        yield True


async def in_turn(put: Callable[[Work], None], work: Callable[[Turn], V]) -> V:
    """Run `work` in the next turn. Return its result after the turn is saved, or raise its exception."""

    def one_step(turn: Turn) -> Generator[None, None, V]:
        yield from ()
        return work(turn)

    return await in_steps(put, one_step)


async def in_steps(put: Callable[[Work], None], work: Callable[[Turn], Generator[None, None, V]]) -> V:
    """Like `in_turn`, for long work that yields where the node may pause. An error still undoes all of its steps."""
    done: asyncio.Future[V] = asyncio.get_running_loop().create_future()

    def inside(turn: Turn) -> Iterator[None]:
        try:
            result = yield from work(turn)
        except Exception as error:
            if not done.done():
                done.set_exception(error)
            raise
        turn.after.append(lambda: None if done.done() else done.set_result(result))
        turn.failed.append(lambda error: None if done.done() else done.set_exception(error))

    put(inside)
    return await done
