"""The HTTP API, asked by somebody who alters what a client would ask: it answers each question, never by a fault of
its own, and honest jobs go on."""

from __future__ import annotations

import asyncio
from random import Random

import pytest
from tests.hostile.mutations import KINDS, Mutator
from tests.support.long_mode import seeds
from tests.world.simulation import customers
from tests.world.simulation.world import Habits, World, play

from quorate.api.products import ENDPOINTS
from quorate.client.transport.connection import HttpAnswer
from quorate.errors import MalformedBytes
from quorate.model.serialization.codec import decode, encode, type_tag_in

pytestmark = pytest.mark.slow

QUESTIONS = 1_500
PATIENCE_S = 2.0


class Asker:
    """Sends altered copies of the questions that were put to the API of one node."""

    def __init__(self, world: World, dice: Random) -> None:
        self._door = customers.InnerDoor(world.nodes[0])
        self._dice = dice
        self._mutator = Mutator(dice)
        self.heard: list[tuple[str, str, bytes]] = []

    def hear(self, method: str, path: str, body: bytes) -> None:
        self.heard.append((method, path, body))
        kind = _kind_of(body)
        if kind:
            self._mutator.see(decode(body, kind))

    async def ask(self) -> HttpAnswer | None:
        """None when the API takes its time, as it may for questions that wait."""
        method, path, body = self._dice.choice(self.heard)
        way = self._dice.randrange(10)
        if way == 0:
            method = self._dice.choice(("GET", "POST", "PUT", "DELETE", "HEAD"))
        if way in (1, 2):
            path = self._path(path)
        if way > 2:
            body = self._body(body)
        try:
            return await self._door._answer(method, path, body, PATIENCE_S)
        except TimeoutError:
            return None

    def _path(self, path: str) -> str:
        other = self._dice.choice([verb for verb in ENDPOINTS if verb.name != "drain"]).path  # it takes no question
        at = self._dice.randrange(len(path))
        return self._dice.choice((other, path[:at], path[:at] + "%00" + path[at:], f"{path}?limit=-1", path + "/" * 9))

    def _body(self, body: bytes) -> bytes:
        kind = _kind_of(body)
        if kind and self._dice.random() < 0.8:
            return encode(self._mutator.mutated(decode(body, kind)))
        if not body:
            return self._dice.choice((b"{}", b"[", b'{"digests":[1]}', self._dice.randbytes(40)))
        at = self._dice.randrange(len(body))
        return body[:at] + self._dice.randbytes(1) + body[at + 1 :]


def _kind_of(body: bytes):  # type: ignore[no-untyped-def]
    try:
        return KINDS.get(type_tag_in(body))
    except MalformedBytes:
        return None


@pytest.mark.parametrize("seed", seeds(5))
def test_no_question_finds_the_door_at_a_loss(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    print(f"seed {seed}")
    statuses: set[int] = set()

    async def story(world: World) -> None:
        asker = Asker(world, Random(seed))
        ask = customers._ask

        async def heard(app: object, method: str, target: str, body: bytes, *rest: object) -> HttpAnswer:
            asker.hear(method, target, body)
            return await ask(app, method, target, body, *rest)  # type: ignore[arg-type]

        with monkeypatch.context() as patched:
            patched.setattr(customers, "_ask", heard)
            await world.work(6, Habits(private_per_mille=500))
        for _ in range(QUESTIONS // 50):
            for answer in await asyncio.gather(*(asker.ask() for _ in range(50))):
                if answer is not None:
                    statuses.add(answer.status)
                    assert answer.status != 500, answer
        assert await world.result(await world.submit(world.draft(b"honest", private=True))) == b"tsenoh"

    world = play(story, seed=seed)
    assert {200, 400, 404, 422} <= statuses
    assert world.computers["node0"].node.fault_log.faults == 0
