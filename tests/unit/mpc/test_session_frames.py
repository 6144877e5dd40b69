"""Sealed frames and greetings, and the order in which parties take their slots."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from quorate.errors import BadSeal
from quorate.model.shares.mpc_session import MARK_BYTES, MARKED_ROUNDS_MAX
from quorate.mpc.frames import PIECE_BYTES, SealedLine, Trio
from quorate.mpc.session import Greeted, PartyPeer, SessionState, greeting_of, step

MEMBERS = NONCES = tuple(bytes([number]) * 32 for number in range(3))
ONE, TWO = (Trio(bytes(32), MEMBERS, place, {3 - place: b"s" * 32}) for place in (1, 2))
STATE = SessionState(
    plan=bytes(32), place=1, seed=bytes(32), peers=dict.fromkeys((2, 3), PartyPeer()), ahead=(2,), ticks_left=9
)


def test_a_long_message_is_cut_and_opens_only_at_its_peer_and_in_order() -> None:
    sender, receiver, message = SealedLine(ONE, 2, 1, NONCES), SealedLine(TWO, 1, 1, NONCES), bytes(PIECE_BYTES) + b"x"
    first, last = sender.seal(message, 0), sender.seal(message, PIECE_BYTES)
    for line, frame in ((sender, first), (receiver, last)):
        with pytest.raises(BadSeal):
            line.open(frame)
    assert [receiver.open(first), receiver.open(last)] == [(message[:-1], False), (b"x", True)]


def test_a_restarted_party_takes_no_frame_of_its_earlier_attempt(monkeypatch: pytest.MonkeyPatch) -> None:
    """It counts from attempt 1 again, and gets the old greetings of both peers. Only its own nonce is new."""

    def replayed() -> bytes:
        old = SealedLine(ONE, 2, 1, NONCES).seal(b"old", 0)
        return SealedLine(TWO, 1, 1, (NONCES[0], b"n" * 32, NONCES[2])).open(old)[0]

    with pytest.raises(BadSeal):
        replayed()
    real = Trio.key
    monkeypatch.setattr(Trio, "key", lambda trio, peer, nonces, use: real(trio, peer, (), use))
    assert replayed() == b"old"


def test_a_greeting_is_neither_altered_nor_sent_back() -> None:
    frame = ONE.greet(2, greeting_of(STATE))
    assert TWO.greeting_in(1, frame) == greeting_of(STATE)
    with pytest.raises(BadSeal):
        ONE.greeting_in(2, frame)
    for at in range(len(frame)):
        with pytest.raises(BadSeal):
            TWO.greeting_in(1, frame[:at] + bytes([frame[at] ^ 1]) + frame[at + 1 :])


def test_a_party_asks_for_its_slot_after_those_ahead_have_theirs() -> None:
    state, queued = STATE, greeting_of(STATE)
    for peer in (2, 3):
        state, _ = step(state, Greeted(peer, queued))
    assert state.slot == ""
    assert step(state, Greeted(2, replace(queued, stage="ready")))[0].slot == "asked"


@pytest.mark.parametrize("heard_in", [(1, 4), (2, MARKED_ROUNDS_MAX - 1, MARKED_ROUNDS_MAX + 3), (MARKED_ROUNDS_MAX,)])
def test_rounds_without_a_frame_are_recorded_as_empty_once_the_peer_has_passed_them(heard_in: tuple[int, ...]) -> None:
    line, sender = SealedLine(ONE, 2, 1, NONCES), SealedLine(TWO, 1, 1, NONCES)
    for number in range(1, max(heard_in) + 3):
        line.mark_sent(b"own")
        if number <= max(heard_in):
            sender.mark_sent(b"%d" % number if number in heard_in else b"")
        if number in heard_in:
            line.mark_received(b"%d" % number)
    assert line.record().received == sender.record().sent
    assert len(line.record().received) == MARK_BYTES * min(max(heard_in), MARKED_ROUNDS_MAX)
