"""What a minority of the providers gets by the words and prices in its offers, with production nodes."""

from __future__ import annotations

import asyncio
from typing import Any

import msgspec
import pytest
from tests.support import wasm_contracts
from tests.support.values import made
from tests.world.guests import PROGRAM
from tests.world.test_contract_calls import KEEPER, deposit
from tests.world.world import World, play

from quorate import Job
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import BUDGET_DEFAULT_MICRO
from quorate.errors import CohortTooLarge
from quorate.execute.declared import contract_of
from quorate.model.offer import Prices

POOL, FRIENDS = 12, 4


async def offer(world: World, place: int, **changes: Any) -> None:
    """The provider has a new offer."""
    promise = world.computers[f"p{place:02}"].role.promise
    promise.offer = msgspec.structs.replace(promise.offer, **changes)
    promise.renewal.set(world.computers[f"p{place:02}"].node.now())


async def known(world: World) -> None:
    """Waits until the customers' node knows the new offers."""
    await asyncio.sleep(30)
    assert world.nodes[0].role.trade.standing_offers() >= len(world.town.providers)


def test_a_third_does_not_decide_every_job_while_the_others_upgrade() -> None:
    """Four providers that lie together call their engine by a name of their own."""

    async def story(world: World) -> None:
        for place in range(POOL):
            await offer(world, place, engine="a" if place < FRIENDS else f"engine {place % 2}")
        await known(world)
        job = await world.submit(world.draft(b"half way"))
        with pytest.raises(CohortTooLarge, match="wait until their upgrade is done"):
            await world.result(job)
        for place in range(FRIENDS, POOL):
            await offer(world, place, engine="engine 1")
        await known(world)
        assert await world.result(await world.submit(world.draft(b"done"))) == b"enod"

    world = play(story, providers=POOL, members={"colluder": FRIENDS})
    assert not world.jobs.wrong


def test_bytecode_is_called_while_its_members_upgrade() -> None:
    """Its result is the same on every engine, so the members vote alike and the receipt holds. A WebAssembly contract
    has to wait."""

    async def story(world: World) -> None:
        for place in range(4):
            able = ("bytecode:contract", "wasm:contract", "tier:light")
            await offer(world, place, engine=f"engine {place % 2}", capabilities=able)
        await known(world)
        await deposit(world, await world.customers[0].deploy(KEEPER))
        with pytest.raises(CohortTooLarge, match="wait until their upgrade is done"):
            await world.customers[0].usual_proof(contract_of(wasm_contracts.one("i64.const 1", "i64")))

    play(story, providers=4)


def test_a_provider_that_asks_for_the_whole_budget_gets_no_job() -> None:
    def job(number: int) -> Draft:
        return Job.builder().wasm(PROGRAM).public_input(b"%d" % number).replication(3).build()

    async def story(world: World) -> None:
        dear = int(BUDGET_DEFAULT_MICRO / 3.1)
        await offer(world, 0, prices=made(Prices, base_micro=dear))
        await known(world)
        quote = await world.customers[0].quote(job(0))
        (line,) = quote.removed
        assert line.startswith(f"rule price removed {world.computers['p00'].node_id.hex()[:8]}: ")
        assert f"may cost {dear:,} micro-credits, more than 10 times the median price" in line
        for number in range(6):
            await world.result(await world.submit(job(number)))

    world = play(story, providers=6)
    payments = (pay for ended in world.money.settlements.values() for pay in ended.payments)
    assert 0 < max(pay.amount_micro for pay in payments if pay.reason == "price") < 1_000
