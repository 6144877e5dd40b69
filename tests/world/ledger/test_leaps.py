"""A wrong clock at the ledger's machine dates no block, and a right one after a long pause needs nobody if that can be
known."""

from __future__ import annotations

import asyncio

import pytest
from tests.world.simulation.computers import Computer
from tests.world.simulation.weather import FAIR, Weather
from tests.world.simulation.world import World, play

from quorate.errors import ClockSkew, PolicyRefused
from quorate.model.transaction import WithdrawOffer
from quorate.model.units import DAY_MS, HOUR_MS
from quorate.node.handlers.health import condition_of, confirm_clock
from quorate.node.transactions import RESEND_MS
from quorate.ports import KernelTime

pytestmark = pytest.mark.slow


LEAP_MS = 2 * DAY_MS
HELD = (
    "the ledger: its clock has jumped 2 days ahead; fix: correct it; if it is right, run quorate ledger confirm-clock"
)


async def set_clock(computer: Computer, ahead_ms: int, *, restart: bool) -> None:
    if restart:
        await computer.kill()
    computer.clock.ahead_ms = ahead_ms
    if restart:
        await computer.start()
    await asyncio.sleep(10)


async def pause(world: World, *started: str) -> None:
    """All are switched off for two days."""
    for computer in world.computers.values():
        await computer.kill()
    asyncio.get_running_loop().leap(LEAP_MS / 1000)  # type: ignore[attr-defined]
    await start(world, *started)


async def start(world: World, *names: str) -> None:
    for name in names:
        await world.computers[name].start()
    await asyncio.sleep(10)


async def works(world: World) -> None:
    assert await world.result(await world.submit(world.draft(b"abc", "trust"))) == b"cba"


def waits_for(world: World) -> str:
    return condition_of(world.nodes[0].node).waits_for


@pytest.mark.parametrize("restart", [True, False])
def test_a_wrong_clock_dates_no_block(restart: bool) -> None:
    """The founder's node has the same clock. An open job would be overdue by it."""

    async def story(world: World) -> None:
        founder = world.computers["sequencer"], world.nodes[0]
        job = await world.submit(world.draft(b"first"))
        while not world.money.open:
            await asyncio.sleep(0.001)
        for computer in founder:
            computer.clock.ahead_ms = LEAP_MS
        await set_clock(founder[0], LEAP_MS, restart=restart)
        assert waits_for(world).startswith(HELD)
        with pytest.raises(ClockSkew, match="quorate ledger confirm-clock"):
            await world.customers[0].send(1, "p00")
        founder[1].clock.ahead_ms = 0
        await set_clock(founder[0], 0, restart=restart)
        assert (waits_for(world), world.money.state.time_ms <= founder[0].clock.now_ms()) == ("", True)
        await world.customers[0].wait_settled(job)
        await works(world)

    play(story, providers=3)


def test_after_a_pause_the_ledger_goes_on_when_most_machines_agree() -> None:
    async def story(world: World) -> None:
        await pause(world, "sequencer", "node0", "p00")
        assert waits_for(world).startswith(HELD), "two of four machines"
        await start(world, "p01")
        assert waits_for(world) == ""
        await works(world)
        await start(world, "p02")

    play(story, providers=3, longest_s=3 * DAY_MS / 1000)


@pytest.mark.parametrize("delay_ms", [0, 70, 140, 410, 680])
def test_a_node_that_starts_under_a_held_ledger_is_never_ready(delay_ms: int) -> None:
    """The ledger may answer a question before it has noticed the peer."""

    async def story(world: World) -> None:
        await pause(world, "sequencer")
        await asyncio.sleep(delay_ms / 1000)
        await world.nodes[0].start()
        for _ in range(3_000):
            assert waits_for(world)
            await asyncio.sleep(0.001)
        assert waits_for(world).startswith(HELD)
        await start(world, "p00", "p01", "p02")

    play(story, providers=3, longest_s=3 * DAY_MS / 1000)


def test_a_held_ledger_that_stalls_is_not_taken_for_ready() -> None:
    """`quorate node start` succeeds at the first moment in which the node waits for nothing."""
    stall_s = 4 * RESEND_MS / 1000

    async def story(world: World) -> None:
        ledger = world.computers["sequencer"]
        await set_clock(ledger, LEAP_MS, restart=False)
        world.wire.change(Weather(drop_per_mille=1000))
        await asyncio.sleep(stall_s)
        assert waits_for(world).startswith(HELD)

        # The notice that ends the trouble is lost too. Any later answer of the ledger replaces it.
        ledger.clock.ahead_ms = 0
        await asyncio.sleep(2)
        assert not ledger.role.clock_guard.trouble
        world.wire.change(FAIR)
        await world.customers[0].account()
        assert waits_for(world) == ""

    play(story, providers=1)


def test_machines_that_wake_together_go_on() -> None:
    async def story(world: World) -> None:
        for computer in world.computers.values():
            computer.clock.ahead_ms = LEAP_MS
        await asyncio.sleep(150)
        assert world.money.state.time_ms > world.nodes[0].clock.now_ms() - HOUR_MS
        assert (waits_for(world), world.nodes[0].node.skewed) == ("", {})

    play(story, providers=3)


@pytest.mark.parametrize("ledger", ["sequencer", "v0"])
def test_a_founder_who_is_alone_confirms(ledger: str) -> None:
    async def story(world: World) -> None:
        await pause(world, ledger, "node0")
        time_ms = world.money.state.time_ms
        assert waits_for(world).startswith(HELD)
        assert time_ms < world.nodes[0].clock.now_ms() - DAY_MS
        with pytest.raises(PolicyRefused, match="does not store the ledger"):
            await confirm_clock(world.nodes[0].node)
        await confirm_clock(world.computers[ledger].node)
        await set_clock(world.computers[ledger], 0, restart=True)
        assert waits_for(world) == ""
        await world.customers[0].send(1, "p00")
        await start(world, "p00")

    play(story, providers=1, validators=int(ledger == "v0"), longest_s=3 * DAY_MS / 1000)


def test_the_start_of_a_quiet_ledger_is_no_leap() -> None:
    async def story(world: World) -> None:
        await world.computers["p00"].kill()
        asyncio.get_running_loop().leap(LEAP_MS / 1000)  # type: ignore[attr-defined]
        await asyncio.sleep(1)
        await set_clock(world.computers["sequencer"], 0, restart=True)
        assert waits_for(world) == ""
        await start(world, "p00")

    play(story, providers=1, longest_s=3 * DAY_MS / 1000)


@pytest.mark.parametrize(
    ("boot", "slept_ms", "is_served", "is_held"),
    [(b"1", LEAP_MS, False, False), (b"2", 0, True, False), (b"1", 0, False, True), (b"2", LEAP_MS, False, True)],
)
def test_the_kernel_vouches_for_a_clock(boot: bytes, slept_ms: int, is_served: bool, is_held: bool) -> None:
    async def story(world: World) -> None:
        ledger = world.computers["sequencer"]
        ledger.role.clock_guard._kernel = lambda: KernelTime(b"1", 0, 0)
        await asyncio.sleep(301)
        ledger.role.clock_guard._kernel = lambda: KernelTime(boot, slept_ms, is_served * ledger.clock.now_ms())
        await set_clock(ledger, LEAP_MS, restart=False)
        assert waits_for(world).startswith(HELD) == is_held
        await set_clock(ledger, 0, restart=False)

    play(story, providers=1)


def test_every_member_names_a_ledger_that_is_ahead() -> None:
    async def story(world: World) -> None:
        ledger = world.computers["sequencer"]
        await set_clock(ledger, HOUR_MS // 2, restart=False)
        await confirm_clock(ledger.node)
        assert await world.post("p00", WithdrawOffer(network=world.town.network, issued_ms=1)) == "ok"
        await set_clock(ledger, 0, restart=False)
        for computer in world.computers.values():
            assert "its clock is 30 min behind its last block; fix: " in condition_of(computer.node).waits_for
        with pytest.raises(ClockSkew, match="behind its last block"):
            await confirm_clock(ledger.node)
        await asyncio.sleep(HOUR_MS / 2000)
        await works(world)

    play(story, providers=1, longest_s=3_600)


def test_one_of_four_validators_with_a_wrong_clock_is_not_held() -> None:
    async def story(world: World) -> None:
        await set_clock(world.computers["v0"], LEAP_MS, restart=True)
        await world.computers["v1"].kill()
        await works(world)
        await start(world, "v1")

    play(story, providers=1, validators=4)
