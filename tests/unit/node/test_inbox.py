"""The inbox of a node: nobody waits behind another's flood, and nobody can take all the room."""

from __future__ import annotations

from quorate.model.units import MIB, NodeId
from quorate.node.inbox import ITEM_BYTES, MAIL_BYTES_MAX, Inbox, Message

EVE, ANN, BEN = (NodeId(bytes([number]) * 32) for number in range(3))


def senders(items: list[object]) -> list[NodeId | None]:
    return [item.sender if isinstance(item, Message) else None for item in items]


def test_each_turn_takes_from_all_lines_in_rotation() -> None:
    inbox = Inbox()
    for number in range(100):
        inbox.post(Message(EVE, b"%d" % number))
    inbox.post(Message(ANN, b"a word"))
    inbox.put(lambda turn: None)
    assert senders(list(inbox.take(4))) == [None, EVE, ANN, EVE]
    assert len(inbox) == 98
    inbox.post(Message(BEN, b"another"))
    assert BEN in senders(list(inbox.take(3)))


def test_the_mail_of_one_peer_stays_in_order() -> None:
    inbox = Inbox()
    for number in range(10):
        inbox.post(Message(EVE, bytes([number])))
        inbox.post(Message(ANN, bytes([number])))
    taken = [*list(inbox.take(7)), *list(inbox.take(13))]
    for peer in (EVE, ANN):
        assert [item.data for item in taken if isinstance(item, Message) and item.sender == peer] == [
            bytes([number]) for number in range(10)
        ]
    assert not inbox


def test_one_peer_may_fill_half_and_leaves_room_for_others() -> None:
    inbox, large = Inbox(), bytes(16 * MIB)
    while inbox.post(Message(EVE, large)):
        pass
    assert len(inbox) * (len(large) + ITEM_BYTES) <= MAIL_BYTES_MAX / 2
    assert inbox.refused == 1
    assert inbox.post(Message(ANN, large))
    assert inbox.post(Message(BEN, large))
    assert not inbox.post(Message(EVE, large))
    while inbox:
        list(inbox.take(32))
    assert inbox.post(Message(EVE, large)), "what was taken makes room"


def test_small_messages_are_bounded_in_number() -> None:
    inbox = Inbox()
    while inbox.post(Message(EVE, b"")):
        pass
    assert len(inbox) == MAIL_BYTES_MAX // ITEM_BYTES // 2
