"""The inbox of a node: nobody waits behind another's flood, and nobody can take all the room."""

from __future__ import annotations

from quorate.model.units import MIB, NodeId
from quorate.node.node import INBOX_BYTES_MAX, ITEM_BYTES, Inbox, RawEnvelope

EVE, ANN, BEN = (NodeId(bytes([number]) * 32) for number in range(3))


def senders(items: list[object]) -> list[NodeId | None]:
    return [item.sender if isinstance(item, RawEnvelope) else None for item in items]


def test_each_turn_takes_from_all_lines_in_rotation() -> None:
    inbox = Inbox()
    for number in range(100):
        inbox.post(RawEnvelope(EVE, b"%d" % number))
    inbox.post(RawEnvelope(ANN, b"a word"))
    inbox.put(lambda turn: None)
    assert senders(list(inbox.take(4))) == [None, EVE, ANN, EVE]
    assert len(inbox) == 98
    inbox.post(RawEnvelope(BEN, b"another"))
    assert BEN in senders(list(inbox.take(3)))


def test_the_mail_of_one_peer_stays_in_order() -> None:
    inbox = Inbox()
    for number in range(10):
        inbox.post(RawEnvelope(EVE, bytes([number])))
        inbox.post(RawEnvelope(ANN, bytes([number])))
    taken = [*list(inbox.take(7)), *list(inbox.take(13))]
    for peer in (EVE, ANN):
        assert [item.data for item in taken if isinstance(item, RawEnvelope) and item.sender == peer] == [
            bytes([number]) for number in range(10)
        ]
    assert not inbox


def test_one_peer_may_fill_half_and_leaves_room_for_others() -> None:
    inbox, large = Inbox(), bytes(16 * MIB)
    while inbox.post(RawEnvelope(EVE, large)):
        pass
    assert len(inbox) * (len(large) + ITEM_BYTES) <= INBOX_BYTES_MAX / 2
    assert inbox.refused == 1
    assert inbox.post(RawEnvelope(ANN, large))
    assert inbox.post(RawEnvelope(BEN, large))
    assert not inbox.post(RawEnvelope(EVE, large))
    while inbox:
        list(inbox.take(32))
    assert inbox.post(RawEnvelope(EVE, large)), "what was taken makes room"


def test_small_messages_are_bounded_in_number() -> None:
    inbox = Inbox()
    while inbox.post(RawEnvelope(EVE, b"")):
        pass
    assert len(inbox) == INBOX_BYTES_MAX // ITEM_BYTES // 2
