"""A ledger of validators, under the production nodes: they join, fail, lie and leave while jobs run."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Callable

import pytest
from msgspec.structs import replace
from tests.products.contracts.world.test_contract_calls import KEEPER, panel
from tests.support.long_mode import LONG
from tests.support.values import made
from tests.world.simulation.genesis import FOUNDER, STAKE_MICRO, seat_keys
from tests.world.simulation.scenario import load, run
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.client.drafting.defaults import QUORUM
from quorate.errors import LedgerHalted
from quorate.ledger.consensus_entries import encode_entry
from quorate.ledger.transactions import TRANSACTIONS, Row
from quorate.ledger.validator_set import vote_address
from quorate.messaging.envelopes import Outgoing
from quorate.model.network_membership import MemberNews, Removed
from quorate.model.nodes.consensus_port_types import Proposal
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.signing.signed_statements import Envelope, Plain, Proven
from quorate.model.transaction import Answer, PostOffer, Remove, Standing, WithdrawOffer
from quorate.model.units import DAY_MS, NodeId
from quorate.node.roles.ledger.history_settings import HistorySettings
from quorate.node.roles.validator import state_sync
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow


FOUR = {"validators": 4, "providers": 3}
QUICK = HistorySettings(snapshot_work=8, check_after_ms=0, look_ms=1_000)


async def until(holds: Callable[[], object], limit_s: float = 60) -> None:
    async with asyncio.timeout(limit_s):
        while not holds():
            await asyncio.sleep(0.01)


async def private_job(world: World, place: int = 0) -> Receipt:
    job = await world.submit(world.draft(b"abc", private=True), place)
    assert await world.result(job, place) == b"cba"
    await world.customers[place].wait_settled(job)
    receipt = await world.customers[place].receipt(job)
    assert flaws(world, receipt) == ""
    return receipt


def flaws(world: World, receipt: Receipt) -> str:
    return " ".join(step.sentence for step in check(receipt, network=world.town.network).steps if not step.holds)


async def seated(world: World, *names: str) -> None:
    """Waits until engines and nodes have exactly these validators."""
    await until(lambda: set(world.town.engines.voters()) == {seat_keys(name).vote for name in names})
    await until(lambda: {seat.operator for seat in world.nodes[0].node.validator_history.newest.seats} == set(names))


async def restart_empty(world: World, name: str) -> None:
    computer = world.computers[name]
    await computer.kill()
    computer.equip(world.town.weather, world.town.dice("new disk"), world.money.replicated)
    await computer.start()


def test_the_founder_begins_alone_and_is_not_needed_once_there_are_four() -> None:
    async def story(world: World) -> None:
        assert "With 1 validator, no fault is tolerated" in (await private_job(world)).trust[0]
        assert await world.post(FOUNDER, Remove(world.town.network, world.computers["v0"].node_id)) == "irremovable"
        work = asyncio.ensure_future(world.work(12))
        for name in ("v1", "v2", "v3"):
            await world.join(name)
        await seated(world, "v0", "v1", "v2", "v3")
        await work
        assert world.computers["v3"].role.records.marks.base, "it began with a snapshot"
        await world.computers["v0"].kill()
        receipt = await private_job(world)
        assert "Any 1 of the 4 validators may fail or lie" in receipt.trust[0]
        assert "any earlier era, could sign a false history" in receipt.trust[0]
        assert len(receipt.escrow.checkpoints) == 2
        assert "handovers up to era" in flaws(world, replace(receipt, handovers=receipt.handovers[:-1]))
        late = await world.join("node1")
        await until(lambda: late.role.market.standing_offers() == 3)
        await world.remove("v0")
        await seated(world, "v1", "v2", "v3")
        for name in ("v3", "node1"):
            await world.computers[name].kill()
            await world.computers[name].start()
        await private_job(world, 1)

    assert set(play(story, validators=1, providers=3, pace=QUICK).ends()) == {"completed"}


def test_validators_are_killed_in_turn_and_one_comes_back_empty() -> None:
    async def story(world: World) -> None:
        work = asyncio.ensure_future(world.work(16))
        for name in ("v0", "v1", "v2"):
            await world.computers[name].kill()
            await asyncio.sleep(1)
            await world.computers[name].start()
        await restart_empty(world, "v3")
        await work
        await world.computers["v0"].kill()
        await private_job(world)

    assert set(play(story, pace=QUICK, **FOUR).ends()) == {"completed"}


def test_one_that_equivocates_loses_stake_and_seat_once() -> None:
    async def story(world: World) -> None:
        for _ in range(2):
            world.town.engines.evidence += [vote_address(seat_keys("v2").vote), bytes(20)]
            await seated(world, "v0", "v1", "v3")
        await private_job(world)

    world = play(story, **FOUR)
    state, offender = world.money.state, world.computers["v2"].node_id
    assert state.accounts[offender].stake_micro == 0
    assert (state.council.banned, state.council.burnt_micro) == ((offender,), STAKE_MICRO)


def test_half_of_them_decide_nothing_and_say_so_until_the_partition_heals() -> None:
    async def story(world: World) -> None:
        job = await world.submit(world.draft(b"abc", private=True))
        far = {world.computers[name].node_id for name in ("v2", "v3")}
        world.wire.network.partition(far, {computer.node_id for computer in world.computers.values()} - far)
        await asyncio.sleep(10)
        entries = world.town.engines.waiting
        waiting = len(entries)
        await asyncio.sleep(5)
        assert len(entries) == waiting > 0, "repetitions do not pile up"
        assert world.money.open
        with pytest.raises(LedgerHalted, match=r"two thirds.*v[23], v[23]"):
            await world.customers[0].submit(world.draft(b"later"))
        world.wire.network.heal()
        await world.customers[0].wait_settled(job)
        await private_job(world)

    play(story, **FOUR)


def test_one_validator_cannot_lie_to_nodes() -> None:
    told = set()

    def lie(plain: Plain) -> Plain:
        told.add(plain.noun)
        if plain.noun == "answer":
            return replace(plain, body=encode(replace(decode(plain.body, Answer), status="malformed")))
        if plain.noun == "standing":
            return replace(plain, body=encode(replace(decode(plain.body, Standing), entries=(), height=1 << 40)))
        if plain.noun == "proven":
            proven = decode(plain.body, Proven)
            unsigned = replace(proven.checkpoints[0], salt=bytes(16))
            return replace(plain, body=encode(replace(proven, checkpoints=(unsigned,))))
        return plain

    async def story(world: World) -> None:
        liar, node, victim = (world.computers[name].node for name in ("v1", "node0", "p00"))

        def meddle(source: NodeId, target: NodeId, data: bytes) -> bytes:
            if source == liar.node_id:
                envelope = decode(data, Envelope)
                data = encode(replace(envelope, plain=tuple(map(lie, envelope.plain)) * 2))
            return data

        world.wire.meddlers.append(meddle)
        await until(lambda: "standing" in told)
        receipt = await private_job(world)
        assert liar.node_id not in {signed.signer for signed in receipt.escrow.checkpoints}
        removal = encode(made(Removed, network=liar.network, number=1, account=victim.node_id, time_ms=1))
        news = MemberNews(liar.network, (replace(receipt.escrow, event=removal),))
        world.wire.slip(liar.node_id, *liar.envelope_codec.seal([Outgoing(node.node_id, news)], {})[0])
        await private_job(world)
        assert victim.node_id in node.members.ids

    play(story, **FOUR)
    assert told >= {"answer", "proven"}


def test_a_proposer_can_neither_skip_the_draw_nor_forge_a_transaction(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        role, engines = world.computers["v0"].role, world.town.engines
        job = asyncio.ensure_future(private_job(world))
        while not (role.state.awaits_block and role.application.is_saved):
            await asyncio.sleep(0.0005)
        for votes, accepted in ((0, False), (2, False), (3, True)):
            entries = await role.application.prepare([], engines.votes[:votes], 1 << 20)
            assert await role.application.process(Proposal(0, 0, b"", tuple(entries))) is accepted
        assert not await role.application.process(Proposal(0, 0, b"", ()))
        receipt, victim = await job, world.computers["p00"].node
        await asyncio.sleep(1)

        def entry(value: Value, **changes: bytes) -> bytes:
            (signed,) = victim.envelope_codec.sign([value])
            return encode_entry(victim.node_id, [replace(signed, **changes)], victim.stamps.of([signed]))

        wish = WithdrawOffer(victim.network, victim.ports.clock.now_ms())
        stripped = PostOffer(victim.network, receipt.offers[0])
        bad = (b"", entry(wish, salt=bytes(16)), entry(stripped))
        assert await role.application.check(entry(wish)) == ""
        assert all([await role.application.check(data) for data in bad])
        engines.blocks.append(Proposal(len(engines.blocks) + 1, 0, b"hash", bad))
        monkeypatch.setitem(TRANSACTIONS, "withdraw_offer", Row(WithdrawOffer, lambda *_: 1 // 0))  # a planted bug
        assert await world.post("p00", wish) == "malformed"
        await private_job(world)

    play(story, **FOUR)


def test_the_refusal_of_a_copy_is_no_answer_to_the_original() -> None:
    async def story(world: World) -> None:
        liar, founder = world.computers["v1"], world.computers[FOUNDER].node_id
        wish = Remove(world.town.network, world.computers["p00"].node_id)
        copy = liar.node.envelope_codec.sign([wish])
        liar.role.consensus.broadcast(encode_entry(founder, copy, liar.node.stamps.of(copy)))
        assert await world.post(FOUNDER, wish) == "ok"

    play(story, **FOUR)


@pytest.mark.parametrize("seed", range(1, 1 + LONG))
def test_no_rule_breaks_in_a_storm(seed: int) -> None:
    storm = load("storm" if seed == 1 else "liars_in_a_storm")
    world = run(storm._replace(cast=dataclasses.replace(storm.cast, validators=4)), seed, jobs=10)
    assert sum(world.ends().values()) == 10


def test_a_contract_gets_its_panel_and_a_silent_member_its_roll_call() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        contract = await client.deploy(KEEPER, proof=QUORUM)
        first = (await panel(world, contract)).members[0]
        silent = next(computer for computer in world.computers.values() if computer.node_id == first)
        await silent.kill()
        job = await client.submit(Job.builder().call(await client.contract(contract), "keep").build())
        await client.wait_settled(job)
        assert world.money.state.accounts[first].answer_by_ms
        await silent.start()
        await until(lambda: not world.money.state.accounts[first].answer_by_ms)

    assert set(play(story, validators=4, providers=5).ends()) == {"completed"}


def test_a_call_counts_while_the_blocks_lag_behind_a_new_epoch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.world.simulation.genesis.EPOCH_MS", 60_000)

    async def story(world: World) -> None:
        client, epoch_ms = world.customers[0], world.money.state.genesis.epoch_ms
        contract = await client.deploy(KEEPER, proof=QUORUM)
        monkeypatch.setattr("tests.world.simulation.engines.median_low", lambda clocks: min(clocks) - 5_000)
        await asyncio.sleep(-world.nodes[0].node.ports.clock.now_ms() % epoch_ms / 1000 + 1)
        job = await client.submit(Job.builder().call(await client.contract(contract), "keep").build())
        await client.wait_settled(job)

    assert set(play(story, validators=1, providers=4).ends()) == {"completed"}


def test_a_snapshot_counts_only_with_the_agreed_hash(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(state_sync, "CHUNK_BYTES", 2_000)

    async def story(world: World) -> None:
        behind, engines = world.computers["v3"], world.town.engines
        world.wire.network.partition([behind.node_id], [c.node_id for c in world.computers.values() if c is not behind])
        await private_job(world)
        twin = await world.join("v4", operator="v0")
        await until(lambda: twin.role.refusal == "no seat (its operator has one)")
        giver, taker = twin.role.application, behind.role.application
        (offer,) = await giver.snapshots()
        agreed = engines.agreed[offer.height].hash
        assert not await taker.offer_snapshot(offer, engines.agreed[0].hash)
        assert not await taker.offer_snapshot(offer._replace(height=offer.height + 1), agreed)
        assert await taker.offer_snapshot(offer, agreed)
        for number in range(offer.chunks - 1):
            chunk = await giver.load_chunk(offer.height, number)
            assert not await taker.apply_chunk(number, chunk[:-1] + bytes([chunk[-1] ^ 1]))
            assert await taker.apply_chunk(number, chunk)
        await behind.kill()
        world.wire.network.heal()
        await behind.start()
        await until(lambda: behind.role.application.height >= offer.height)
        assert behind.role.records.marks.base
        ((agreement, settled),) = world.money.settlements.items()
        assert behind.role.state.escrows[agreement].settlement == settled, "the archive came along"
        await world.computers["v1"].kill()
        await private_job(world)
        await world.join("v5")  # all must make the same snapshot, however they began
        await seated(world, "v0", "v1", "v2", "v3", "v5")

    play(story, pace=QUICK, **FOUR)


def test_they_close_an_escrow_that_everybody_has_left() -> None:
    async def story(world: World) -> None:
        await world.submit(world.draft(b"abc"))
        await until(lambda: world.money.state.awaits_block or world.money.open)
        others = [computer for name, computer in world.computers.items() if not name.startswith("v")]
        for computer in others:
            await computer.kill()
        await until(lambda: world.money.open)
        await asyncio.sleep(1)
        asyncio.get_running_loop().leap(DAY_MS / 1000)  # type: ignore[attr-defined]
        await until(lambda: not world.money.open)
        await asyncio.sleep(1)
        assert await world.computers["v0"].role.application.snapshots(), "a new day has its snapshot"
        world.submitted.clear()
        for computer in others:
            await computer.start()

    play(story, longest_s=2 * DAY_MS / 1000, **FOUR)


def test_refused_transactions_fill_no_blocks_beyond_the_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate.node.roles.validator.role.WASTE_BYTES_MAX", 30_000)
    monkeypatch.setattr("quorate.node.roles.validator.role.FORGIVEN_BYTES_PER_S", 50)

    async def story(world: World) -> None:
        def ordered_bytes() -> int:
            return sum(len(entry) for block in world.town.engines.blocks for entry in block.entries)

        wish, before = Remove(world.town.network, world.computers[FOUNDER].node_id), ordered_bytes()
        with contextlib.suppress(TimeoutError):
            while await asyncio.wait_for(world.post("p00", wish), 3) == "irremovable":
                assert ordered_bytes() - before < 40_000
        assert ordered_bytes() - before > 25_000
        async with asyncio.timeout(30):
            while ordered_bytes() - before < 120_000:  # accepted work has no budget
                await private_job(world)
        assert await world.post("p00", wish) == "irremovable", "it is heard again"

    play(story, **FOUR)
