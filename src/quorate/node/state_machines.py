"""Holds, saves, ticks and restores the state machines of a node.

A machine is a set of pure functions and a frozen state (see ARCHITECTURE.md). `MachineKind` names the functions of one
kind, and `Machines` holds all its states at one node. Live states are in memory. Ended states are read from the store
on demand, so a node starts as fast after a million jobs as after one. After some days, only a small archive record (the
*remains*) is left of an ended machine, and after a year nothing (`RetentionRule`). A `Turn` is one iteration of the
node's loop, a `Thing` is the kind and key of a stored row or blob, and a *stamp* is a batch signature.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import takewhile
from typing import Generic, NamedTuple, TypeVar

import msgspec
from cachetools import FIFOCache

from quorate.model.signing.signed_statements import Signed
from quorate.model.units import Digest, Millis
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import keys_after, pack, unpack
from quorate.node.node import Node
from quorate.node.retention.archive import Volumes
from quorate.node.retention.expiry_index import YEAR_DAYS, Thing, blob_things

State = TypeVar("State", bound=msgspec.Struct)
Event = TypeVar("Event")
Effect = TypeVar("Effect")

ENDED_IN_MEMORY_MAX = 1_000
"""How many ended machines of one kind stay in memory. It must exceed the number whose saves can be unfinished at one
time, because the store does not have those yet."""
UNNAMED_DAYS_MIN = 2
"""The minimum retention of an upload that no machine refers to yet, even if a role's retention is shorter."""
TICK_PAUSE_MS = 50
"""The shortest time between two ticks of one machine, to avoid a busy loop if a tick does not move the deadline."""


class Needs(NamedTuple):
    """What a machine needs on disk and may share with others: blobs, the stamps and keys of statements, and rows."""

    blobs: Sequence[Digest] = ()
    statements: Sequence[Signed] = ()
    rows: Sequence[Thing] = ()


class RetentionRule(NamedTuple, Generic[State]):
    """How long a machine's data is kept. Its state and what it `needs` are kept until `days` after its end. Its archive
    record (`remains`) and the data in `remains_need` are kept for a year after its end. Only with `has_blobs` does
    `days` also shorten the retention of uploads that no machine refers to yet."""

    days: int
    needs: Callable[[State], Needs] = lambda state: Needs()
    remains: Callable[[State], bytes] = lambda state: b""
    remains_need: Callable[[State], Needs] = lambda state: Needs()
    has_blobs: bool = True


class MachineKind(NamedTuple, Generic[State, Event, Effect]):
    """One kind of machine. `noun` names its rows in the store. `tick` makes the event for a deadline that has passed.
    `restarted` is the event after a restart. `abandoned` replaces it if the state comes from a backup, and is needed if
    the machine must never contradict itself. `listings` returns index rows by which a machine can be found; they must
    be the same for all its states, and expire with its archive record."""

    noun: str
    form: type[State]  # the type as which a stored state is decoded
    step: Callable[[State, Event, Millis], tuple[State, tuple[Effect, ...]]]
    deadline: Callable[[State], Millis | None]
    must_save: Callable[[State, State], bool]
    is_over: Callable[[State], bool]
    tick: Callable[[], Event]
    restarted: Event
    retention_rule: RetentionRule[State]
    listings: Callable[[State], Sequence[Thing]] = lambda state: ()
    abandoned: Event | None = None


class Machines(Generic[State, Event, Effect]):
    """All machines of one kind. `carry_out` executes the effects of a step. `changed` is called with each new state."""

    def __init__(
        self,
        node: Node,
        machine: MachineKind[State, Event, Effect],
        carry_out: Callable[[bytes, tuple[Effect, ...], Turn], None],
        changed: Callable[[bytes, State, Turn], None] = lambda key, state, turn: None,
    ) -> None:
        self.machine = machine
        self.live: dict[bytes, State] = {}
        self.old = Volumes(node.expiry_index, machine.noun)  # the archive records
        self._node = node
        self._carry_out = carry_out
        self._changed = changed
        self._ended = FIFOCache[bytes, State](ENDED_IN_MEMORY_MAX)
        self._ended_tag = f"ended_{machine.noun}"
        self._rows = node.expiry_index.rows
        node.keep(machine.noun, self.tick, self.restore)
        if machine.retention_rule.has_blobs:
            node.expiry_index.usual_days = min(
                node.expiry_index.usual_days, max(machine.retention_rule.days, UNNAMED_DAYS_MIN)
            )
        node.sweeper.needs.append(self._live_needs)
        node.sweeper.shrinks[self._ended_tag] = self._archive

    def get(self, key: bytes) -> State | None:
        """Return the state of a live or ended machine, or None if it is unknown or only its record in `old` is left."""
        state = self.live.get(key) or self._ended.get(key)
        if state is None:
            row = self._rows.load(self._ended_tag, key)
            state = unpack(row, self.machine.form) if row else None
        return state

    def knows(self, key: bytes) -> bool:
        """Return whether there is such a machine, or was one within the last year."""
        return self.get(key) is not None or self.old.has(key)

    def keys_beginning(self, text: str) -> list[bytes]:
        """Return the keys of all known machines that begin with these hexadecimal digits."""
        found = {key for key in (*self.live, *self._ended) if key.hex().startswith(text)}
        return sorted(found.union(self.saved_keys_beginning(text)))

    def saved_keys_beginning(self, text: str) -> list[bytes]:
        """Return the saved machines' keys with this prefix. It reads only a few rows, however many machines exist."""
        found, lowest = set[bytes](), bytes.fromhex(text + "0" * (len(text) % 2))
        for kind in (self.machine.noun, self._ended_tag, self.old.kind):  # in life-cycle order, to miss no machine
            following = keys_after(self._rows.store, kind, lowest)
            found.update(takewhile(lambda key: key.hex().startswith(text), following))
        return sorted((found | {lowest}) if self.knows(lowest) else found)

    def begin(self, key: bytes, state: State, effects: tuple[Effect, ...], turn: Turn) -> None:
        for row in self.machine.listings(state):
            turn.save(*row, b"")
        self._set_state(key, state, turn, is_saved=True)
        self._carry_out(key, effects, turn)

    def step(self, key: bytes, event: Event, turn: Turn) -> None:
        """Pass an event to a machine. Do nothing if there is no such machine."""
        before = self.get(key)
        if before is None:
            return
        state, effects = self.machine.step(before, event, self._node.now())
        if state is not before:
            self._set_state(key, state, turn, is_saved=self.machine.must_save(before, state))
        self._carry_out(key, effects, turn)

    def adopt_ended(self, key: bytes, state: State, turn: Turn) -> None:
        """Save the final state of a machine that ended before a restore, without calling `changed`."""
        turn.save(self._ended_tag, key, pack(state))
        turn.ended[self.machine.noun, key] = partial(self._note_end, key, *self._needs(state))
        turn.put(self._ended, key, state)

    def forget(self, key: bytes, turn: Turn) -> None:
        """Remove all traces of a machine that began and ended in this turn, so that its key is free again."""
        for row in ((self.machine.noun, key), (self._ended_tag, key), *self.machine.listings(self._ended[key])):
            turn.rows.pop(row, None)
        turn.ended.pop((self.machine.noun, key), None)
        turn.drop(self._ended, key)

    def _set_state(self, key: bytes, state: State, turn: Turn, *, is_saved: bool) -> None:
        is_over = self.machine.is_over(state)
        if is_over and turn.drop(self.live, key) is not None:
            turn.save(self.machine.noun, key, None)
            is_saved = True
        if is_saved:
            turn.save(self._ended_tag if is_over else self.machine.noun, key, pack(state))
        if is_saved and is_over:
            turn.ended[self.machine.noun, key] = partial(self._note_end, key, *self._needs(state))
        if is_over:
            turn.put(self._ended, key, state)
        else:
            turn.put(self.live, key, state)
        turn.due[self.machine.noun, key] = partial(self.machine.deadline, state)
        self._changed(key, state, turn)

    def tick(self, key: bytes, turn: Turn) -> None:
        self.step(key, self.machine.tick(), turn)
        if key in self.live:
            turn.due[self.machine.noun, key] = partial(self._next_tick_ms, self.live[key])

    def _next_tick_ms(self, state: State) -> Millis | None:
        deadline = self.machine.deadline(state)
        return Millis(max(deadline, self._node.now() + TICK_PAUSE_MS)) if deadline is not None else None

    def restore(self, turn: Turn) -> None:
        """Resume every saved machine that has not ended, or abandon it if it comes from a backup."""
        event = self.machine.restarted
        if self._node.drain.is_recovering and self.machine.abandoned is not None:
            event = self.machine.abandoned
        for key, row in self._node.ports.store.scan(self.machine.noun):
            self._set_state(key, unpack(row, self.machine.form), turn, is_saved=False)
            self._node.attempt(key, partial(self.step, key, event), turn)

    # Retention

    def _needs(self, state: State) -> tuple[list[Thing], list[Thing]]:
        """Return the stored items that a state needs, and those that its archive record needs."""
        retention_rule = self.machine.retention_rule
        return self._things(retention_rule.needs(state)), self._things(retention_rule.remains_need(state))

    def _things(self, needs: Needs) -> list[Thing]:
        return [*blob_things(needs.blobs), *self._node.evidence.things(needs.statements), *needs.rows]

    def _live_needs(self) -> Iterator[Thing]:
        return (thing for state in self.live.values() for things in self._needs(state) for thing in things)

    def _note_end(self, key: bytes, for_days: list[Thing], for_a_year: list[Thing]) -> None:
        expiry_index, days = self._node.expiry_index, self.machine.retention_rule.days
        expiry_index.plan([(self._ended_tag, key)], days, expiry_index.hour())
        expiry_index.use(for_a_year, YEAR_DAYS)
        expiry_index.use(for_days, days)

    def _archive(self, keys: Sequence[bytes], ended_hour: int) -> None:
        """Replace the expired states of these machines with their archive records."""
        states = {key: state for key in keys if (state := self.get(key)) is not None}
        remains = {key: self.machine.retention_rule.remains(state) for key, state in states.items()}
        self.old.add(remains, ended_hour, self._node.ports.clock.now_ms())
        for key, state in states.items():
            self._node.expiry_index.plan(self.machine.listings(state), YEAR_DAYS, ended_hour)
            self._ended.pop(key, None)
