"""A request to a peer is repeated, and takes only that peer's first answer to it."""

import asyncio
from types import SimpleNamespace

from quorate.messaging.envelopes import Outgoing
from quorate.node.loop.loop_turn import Turn
from quorate.node.peers.peer_requests import PeerRequests

QUESTION = Outgoing(b"peer", "question")


async def test_only_the_first_answer_of_the_receiver_counts():
    requests = PeerRequests(SimpleNamespace(put=lambda work: None))
    asking = asyncio.create_task(requests.ask(QUESTION, "key", 600))
    await asyncio.sleep(0)
    assert not requests.answered(b"stranger", "key", "forged")
    assert not requests.answered(b"peer", "other key", "misplaced")
    assert requests.answered(b"peer", "key", "first")
    assert not requests.answered(b"peer", "key", "second")
    assert await asking == "first"
    assert not requests.is_waiting


async def test_silence_gets_the_question_again_and_leaves_nothing():
    turn = Turn()
    requests = PeerRequests(SimpleNamespace(put=lambda work: work(turn)), again_s=0.01)
    assert await requests.ask(QUESTION, "key", 0.025, after_save=True) is None
    assert (turn.now, turn.later) == ([], [QUESTION] * 3)
    assert not requests.answered(b"peer", "key", "late")
