"""The state machine that starts, restarts and ends one party's session on shares (docs/adr/secret-shares.md).

A party exchanges greetings with its peers (stage `greeting`), computes once all three are ready (`working`), and ends
on `Worked` (`ended`). A lost frame or a peer's restart returns it to `greeting`, for a new attempt.

The computation's own frames bypass this machine. Its state is never saved: a party that restarts gets a new `seed`, and
so new nonces. A party requests an execution slot only when the peers `ahead` of it have theirs. All providers use the
same order, so two sessions cannot deadlock on slots.
"""

from __future__ import annotations

from typing import Literal, TypeAlias

import msgspec
from msgspec.structs import replace

from quorate.crypto.digests import keyed
from quorate.model.shares.mpc_session import Greeting, PartyStage, SessionFault
from quorate.model.units import Digest

ATTEMPTS_MAX = 3
TICK_MS = 1_000
SILENT_TICKS_MAX = 5
"""The timeout for a silent peer. It counts ticks and not time, so that a stalled node does not blame its peers."""
LONG_SESSION_TICKS = 60
"""A session that has worked this long also waits this long for a silent peer, because more would be lost by its end."""
LEFT_TICKS_MAX = 2
"""How long a party goes on after a peer has aborted. It may detect the same cheating, which identifies the cheater."""


class PartyPeer(msgspec.Struct, frozen=True):
    """A peer's state. `said` is its latest greeting."""

    said: Greeting | None = None
    quiet_ticks: int = 0  # consecutive ticks in which it was expected but not heard

    @property
    def has_ended(self) -> bool:
        return self.said is not None and self.said.stage in ("done", "failed")


class SessionState(msgspec.Struct, frozen=True, kw_only=True):
    """The state of party number `place`. `ticks_left` limits the greeting stage, and `peer` caused `fault` or is 0."""

    plan: Digest
    place: int
    seed: bytes
    peers: dict[int, PartyPeer]
    ahead: tuple[int, ...]
    ticks_left: int
    stage: Literal["greeting", "working", "ended"] = "greeting"
    slot: Literal["", "asked", "held"] = ""
    attempt: int = 1
    worked_ticks: int = 0  # in all attempts
    fault: SessionFault = ""
    peer: int = 0


class Greeted(msgspec.Struct, frozen=True):
    peer: int
    greeting: Greeting


class SlotHeld(msgspec.Struct, frozen=True):
    pass


class FrameLost(msgspec.Struct, frozen=True):
    pass


class Worked(msgspec.Struct, frozen=True):
    """The event that this party has finished its computation, or has failed with the error `fault`."""

    fault: SessionFault = ""
    peer: int = 0


class SessionTick(msgspec.Struct, frozen=True):
    """A timer event. Peers in `heard` have sent data since the last tick, and peers in `gone` are unreachable."""

    heard: frozenset[int]
    gone: frozenset[int]


SessionEvent: TypeAlias = Greeted | SlotHeld | FrameLost | Worked | SessionTick


def step(state: SessionState, event: SessionEvent) -> tuple[SessionState, tuple[int, ...]]:
    """Return the next state and the peers to greet. The caller reads from the state when to take a slot or compute."""
    if state.stage == "ended":
        return state, (event.peer,) if isinstance(event, Greeted) and not PartyPeer(event.greeting).has_ended else ()
    after = _advanced(_apply_event(state, event))
    if isinstance(event, SessionTick) or greeting_of(after) != greeting_of(state):
        return after, tuple(state.peers)
    # A peer that started later has missed the earlier greetings.
    is_behind = isinstance(event, Greeted) and state.peers[event.peer].said is None
    return after, tuple(state.peers) if is_behind else ()


def nonce_of(state: SessionState) -> bytes:
    """Return this party's nonce, which is new in every attempt. Otherwise a cheater could replay known randomness."""
    return keyed(state.seed, "session nonce", bytes([state.attempt]))


def nonces_of(state: SessionState) -> tuple[bytes, ...]:
    """Return the three nonces of a working session, in party order."""
    known = {place: peer.said.nonce for place, peer in state.peers.items() if peer.said}
    return tuple(nonce for _, nonce in sorted({**known, state.place: nonce_of(state)}.items()))


def greeting_of(state: SessionState, frames: int = 0) -> Greeting:
    stage: PartyStage = "ready" if state.slot == "held" else "queued"
    if state.stage == "ended":
        stage = "failed" if state.fault else "done"
    return Greeting(plan=state.plan, attempt=state.attempt, nonce=nonce_of(state), stage=stage, frames=frames)


def _apply_event(state: SessionState, event: SessionEvent) -> SessionState:
    match event:
        case Greeted(peer, greeting):
            return _greeted(state, peer, greeting)
        case SlotHeld():
            return replace(state, slot="held")
        case FrameLost():
            return _restart(state, state.attempt + 1)
        case Worked(error, peer):
            return _ended(state, error, peer)
        case SessionTick():
            return _ticked(state, event)


def _ended(state: SessionState, error: SessionFault, peer: int = 0) -> SessionState:
    return replace(state, stage="ended", fault=error, peer=peer)


def _restart(state: SessionState, attempt: int) -> SessionState:
    return _ended(state, "attempts") if attempt > ATTEMPTS_MAX else replace(state, stage="greeting", attempt=attempt)


def _greeted(state: SessionState, place: int, greeting: Greeting) -> SessionState:
    if greeting.plan != state.plan:
        return _ended(state, "other_plan", place)
    if state.peers[place].has_ended:
        return state
    before = state.peers[place].said
    state = replace(state, peers={**state.peers, place: PartyPeer(greeting)})
    if greeting.attempt > state.attempt:
        return _restart(state, greeting.attempt)
    has_restarted = before is not None and before.attempt == state.attempt and before.nonce != greeting.nonce
    return _restart(state, state.attempt + 1) if has_restarted else state


def _awaited(state: SessionState) -> list[int]:
    """Return the peers that are not ready for this attempt, with the likeliest cause of the delay first.

    Peers that never greeted come first. The rest are in slot order, because a later peer may just be waiting too.
    """
    late = [
        place
        for place, peer in state.peers.items()
        if not peer.said or peer.said.attempt != state.attempt or peer.said.stage in ("queued", "failed")
    ]
    return sorted(late, key=lambda place: state.peers[place].said is not None)


def _advanced(state: SessionState) -> SessionState:
    if state.stage != "greeting":
        return state
    awaited = _awaited(state)
    if left := [place for place in awaited if state.peers[place].has_ended]:
        return _ended(state, "left", left[0])
    if not state.slot and all(peer.said for peer in state.peers.values()) and not set(awaited) & set(state.ahead):
        return replace(state, slot="asked")
    return replace(state, stage="working") if state.slot == "held" and not awaited else state


def _ticked(state: SessionState, tick: SessionTick) -> SessionState:
    peers = {}
    silent_ticks_max = LONG_SESSION_TICKS if state.worked_ticks >= LONG_SESSION_TICKS else SILENT_TICKS_MAX
    for place, peer in state.peers.items():
        # A connected peer that has not greeted yet may still be downloading its input.
        is_expected = peer.said.stage != "done" if peer.said else place in tick.gone
        peers[place] = replace(peer, quiet_ticks=peer.quiet_ticks + 1 if is_expected and place not in tick.heard else 0)
        if peers[place].quiet_ticks > (LEFT_TICKS_MAX if peer.has_ended else silent_ticks_max):
            return _ended(state, "left" if peer.has_ended else "silent", place)
    if state.stage == "working":
        return replace(state, peers=peers, worked_ticks=state.worked_ticks + 1)
    if state.ticks_left <= 0:
        return _ended(state, "worker") if state.slot == "asked" else _ended(state, "absent", _awaited(state)[0])
    return replace(state, peers=peers, ticks_left=state.ticks_left - 1)
