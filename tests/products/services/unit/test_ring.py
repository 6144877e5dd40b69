"""The rules of the game in examples/services/ring, played through the machine that members run."""

from __future__ import annotations

import json
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.fakes.apps import NO_STATE, UnjailedApps, web_call
from tests.support.repository import ROOT

from quorate.model.services.web import TICKS_HEADER, header_of
from quorate.products.services.client.release_builder import packed
from quorate.products.services.rules.slot_execution import TICK
from quorate.products.services.runtime.runner_interface import AppCall, AppEnd

RING = ROOT / "examples/services/ring"
WAIT_TICKS, IDLE_TICKS = 30, 600


class Game:
    def __init__(self) -> None:
        self._app, self._number, self.state = packed(RING / "ring.wasm"), 0, NO_STATE

    async def run(self, call: AppCall) -> AppEnd:
        self._number += 1
        call = replace(call, number=self._number, seed=b"%d" % self._number)
        (end,) = await UnjailedApps().run(self._app.release, self.state, [call], self._app.pieces)
        self.state = end.state
        return end

    async def send(self, **message: object) -> AppEnd:
        return await self.run(web_call("POST /", json.dumps(message).encode()))

    async def join(self, name: str) -> str:
        return json.loads((await self.send(join=name)).reply.body)["key"]

    async def tick(self) -> AppEnd:
        return await self.run(replace(web_call(), request=TICK, origin="timer"))

    async def board_after(self, ticks: int) -> Any:
        ends = [await self.tick() for _ in range(ticks)]
        return json.loads(dict(ends[-1].events)["board"])


def pauses(end: AppEnd) -> bool:
    return header_of(end.reply, TICKS_HEADER) == "pause"


async def test_the_module_has_the_page_and_shows_the_board_of_its_stream() -> None:
    game = Game()
    assert (await game.run(web_call("GET /"))).reply.body == (RING / "ring.html").read_bytes()
    key, board = await game.join("Ada"), await game.board_after(1)
    read = await game.run(web_call("GET /board"))
    assert (json.loads(read.reply.body), read.wrote) == (board, False)
    assert key.encode() not in read.reply.body


async def test_a_key_steers_its_own_snake_and_a_wall_sends_one_back() -> None:
    game = Game()
    ada, _, grace = [await game.join(name) for name in ("Ada", "Alan", "Grace")]
    await game.send(key=ada, turn="left")
    await game.send(key=grace, turn="right")
    snakes = (await game.board_after(WAIT_TICKS + 3))["snakes"]
    assert [snake and snake["path"][:4] for snake in snakes] == ["5678", "gggg", "rqpo", None]
    assert snakes[1]["head"] == [-42, 560]
    alan = (await game.board_after(60))["snakes"][1]
    assert (alan["head"], alan["wait"] > 0) == ([0, 560], True)


@pytest.mark.slow
async def test_a_spark_feeds_a_snake() -> None:
    game = Game()
    key, board = await game.join("Ada"), await game.board_after(WAIT_TICKS)
    spark = min(board["sparks"], key=lambda one: abs(complex(*one) - complex(*board["snakes"][0]["head"])))
    while not (snake := board["snakes"][0])["points"] and board["tick"] < 150:
        await game.send(key=key, turn=_towards(snake, spark))
        board = await game.board_after(1)
    assert (snake["points"], len(snake["path"]), spark in board["sparks"]) == (1, 20, False)


@pytest.mark.slow
async def test_who_is_hit_gets_three_points() -> None:
    game = Game()
    ada, alan = [await game.join(name) for name in ("Ada", "Alan")]
    await game.send(key=ada, turn="right")
    await game.send(key=alan, turn="left")
    board = await game.board_after(WAIT_TICKS + 16)
    while not any(snake["wait"] for snake in board["snakes"][:2]) and board["tick"] < 150:
        await game.send(key=alan, turn=_towards(board["snakes"][1], [560, 0]))
        before, board = board["snakes"][:2], await game.board_after(1)
    gains = [(now["points"] - was["points"], now["wait"]) for was, now in zip(before, board["snakes"], strict=False)]
    assert sorted(gains) == [(0, WAIT_TICKS), (3, 0)]


def _towards(snake: Any, aim: list[int]) -> str:
    ahead = 1j ** (int(snake["path"][0], 32) / 8)
    return "right" if ((complex(*aim) - complex(*snake["head"])) / ahead).imag > 0 else "left"


@pytest.mark.slow
async def test_the_ticks_pause_while_nobody_plays() -> None:
    game = Game()
    assert pauses(await game.tick())
    assert pauses(await game.send(turn="up"))
    assert not pauses(await game.send(turn="left"))
    assert (await game.board_after(IDLE_TICKS))["snakes"][0]["name"] == "guest"
    assert pauses(await game.tick())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("message", "status"),
    [
        ({"join": "Eve"}, 409),
        ({"turn": "left"}, 409),
        ({"key": "a" * 16, "turn": "left"}, 403),
        ({"key": "", "turn": "left"}, 403),
        ({"turn": "up"}, 400),
        ({"join": "x" * 13}, 400),
        ({"join": 'a","points":"'}, 400),
        ({"join": "x" * 10_000}, 400),
        ({"join": 7}, 400),
    ],
)
async def test_a_refused_message_changes_nothing(message: dict[str, object], status: int) -> None:
    game = Game()
    assert len({await game.join(name) for name in ("Ada", "Alan", "Grace", "join")}) == 4
    before = game.state
    assert ((await game.send(**message)).reply.status, game.state) == (status, before)
