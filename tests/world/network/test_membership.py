"""Who may take part can change while a node runs. Only the ledger speaks for the ledger."""

from __future__ import annotations

import asyncio

import msgspec
import pytest
from tests.support.values import made
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import Habits, World, play

from quorate.errors import NotAMember
from quorate.model.network_membership import NEWS_MAX, MemberNews, Removed
from quorate.model.serialization.codec import decode, encode
from quorate.model.signing.signed_statements import Envelope
from quorate.model.transaction import Answer
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow


async def check_receipt(world: World, job: str, place: int = 0) -> None:
    assert check(await world.customers[place].receipt(job), network=world.town.network).outcome == "valid"


def watch(world: World, noun: str) -> list[bytes]:
    """Collects the envelopes with this type tag, from now on."""
    seen: list[bytes] = []
    world.wire.taps.append(lambda source, target, data: seen.append(data) if noun.encode() in data else None)
    return seen


def test_one_joins_and_one_is_removed_during_50_jobs() -> None:
    async def story(world: World) -> None:
        work = asyncio.ensure_future(world.work(50, Habits(private_per_mille=300)))
        await asyncio.sleep(2)
        late, gone = await world.join("p06"), world.computers["p00"]
        await asyncio.sleep(3)
        await world.remove("p00")
        await asyncio.sleep(5)
        assert gone.node.members.is_removed
        assert not any(gone.node_id in one.node.members.ids for one in world.computers.values())
        await work
        for job, draft in world.submitted.items():
            assert await world.result(job) == draft.input[::-1]
            await check_receipt(world, job)
        assert world.money.state.accounts[late.node_id].balance_micro

    # If the member goes between its commitment and its opening, the job needs three others for a second round.
    play(story, providers=6, weather=Weather(drop_per_mille=20))


def test_a_late_user_runs_a_private_job_on_late_providers_after_all_have_restarted() -> None:
    async def story(world: World) -> None:
        for name in ("p00", "p01", "node1", "p02", "p03"):
            await world.join(name)
        await asyncio.sleep(5)
        for computer in world.computers.values():
            await computer.kill()
        await world.computers["node1"].start()
        assert world.computers["p03"].node_id in world.nodes[1].node.envelope_codec.directory
        for name in ("p00", "p01", "p02", "sequencer"):
            await world.computers[name].start()
        await asyncio.sleep(1)
        job = await world.submit(world.draft(b"abc", private=True), 1)
        assert await world.result(job, 1) == b"cba"
        await check_receipt(world, job, 1)

    play(story, providers=0)


@pytest.mark.parametrize("validators", [0, 4])
def test_a_node_that_was_away_catches_up_and_then_nothing_is_sent(validators: int) -> None:
    async def story(world: World) -> None:
        away = world.computers["p00"]
        await away.kill()
        for number in range(1, NEWS_MAX // 2 + 3):
            late = await world.join(f"p{number:02}")
            await world.remove(late.name)
            await late.kill()
        await away.start()
        await asyncio.sleep(20)
        assert away.node.members.known > NEWS_MAX
        assert away.node.members.all() == world.nodes[0].node.members.all()
        news, asked = watch(world, "member_news"), watch(world, "ask_members")
        await asyncio.sleep(20)
        assert news == asked == []

    play(story, validators=validators, providers=1, weather=Weather(drop_per_mille=200))


@pytest.mark.parametrize("validators", [0, 4])
def test_a_removed_member_that_tries_on_is_not_heard_although_the_news_was_lost(validators: int) -> None:
    async def story(world: World) -> None:
        stubborn, node = world.computers["p00"], world.nodes[0].node
        deaf = {stubborn.node_id, node.node_id}
        world.wire.meddlers.append(lambda _, to, data: None if to in deaf and b"member_news" in data else data)
        await world.remove("p00")
        assert stubborn.node_id in node.peers()
        deaf.remove(node.node_id)
        await asyncio.sleep(5)
        assert not stubborn.node.members.is_removed
        assert not stubborn.node.peers()
        last = node.heard[stubborn.node_id]
        stubborn.node.put(lambda turn: turn.send(node.node_id, stubborn.node.hello(), after_save=False))
        await asyncio.sleep(1)
        assert node.heard[stubborn.node_id] == last

    play(story, validators=validators, providers=1)


def test_the_providers_of_a_removed_requester_are_paid() -> None:
    async def story(world: World) -> None:
        await world.submit(world.draft(b"abc"), 1)
        await asyncio.sleep(1)
        await world.remove("node1")
        await asyncio.sleep(1)
        with pytest.raises(NotAMember):
            await world.submit(world.draft(b"more"), 1)

    world = play(story, providers=3, nodes=2, weather=Weather(run_ms_min=2_000, run_ms_max=2_000))
    (settled,) = world.money.settlements.values()
    assert [paid.reason for paid in settled.payments].count("price") == 3


def test_a_removal_without_its_proof_removes_nobody() -> None:
    async def story(world: World) -> None:
        sent, node, liar = watch(world, "member_news"), world.nodes[0].node, world.computers["p00"].node
        victim = await world.join("p01")
        await asyncio.sleep(3)
        real = next(plain for plain in decode(sent[0], Envelope).plain if plain.noun == "member_news")
        event = encode(made(Removed, network=node.network, number=2, account=victim.node_id, time_ms=1))
        forged = msgspec.structs.replace(decode(real.body, MemberNews).changes[0], event=event)
        liar.put(lambda turn: turn.send(node.node_id, MemberNews(node.network, (forged,)), after_save=False))
        await asyncio.sleep(1)
        assert victim.node_id in node.peers()

    play(story, providers=1)


def test_only_the_ledger_answers_a_transaction() -> None:
    async def story(world: World) -> None:
        node, ledger = world.nodes[0].node, world.computers["sequencer"]
        await ledger.kill()
        job = await world.submit(world.draft(b"abc", "trust"))
        await asyncio.sleep(0.5)
        (posted,) = node.transactions.pending
        lie = Answer(network=node.network, transaction=posted, status="malformed", detail="", account=node.node_id)
        world.computers["p00"].node.put(lambda turn: turn.send(node.node_id, lie, after_save=False))
        await asyncio.sleep(0.5)
        await ledger.start()
        assert await world.result(job) == b"cba"

    play(story, providers=1)
