"""A node that has lost a part of its past never signs a second time.

The world checks at every block and message that no honest node loses a bond or contradicts itself, and that nobody is
paid twice.
"""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial

import pytest
from tests.support.long_mode import sample
from tests.world.network.authority import WITH_AUTHORITY, ask_desk, join, newcomer
from tests.world.network.test_goodbyes import RUNS, state_of, until
from tests.world.simulation.computers import Computer
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import Habits, World, play

from quorate.errors import BadSignature, InvitationRefused, JobError, NetworkRunning, NotServing, ResultGone
from quorate.model.networks.admission import PresenceAnswer, PresenceRequest
from quorate.node.admission.requests import read_answer, signed_request
from quorate.node.deployment.duplicate_check import await_absence
from quorate.ports import Row
from quorate.receipt.verify import check

BUSY = Weather(run_ms_min=600, run_ms_max=1_500, duplicate_per_mille=20, reorder_per_mille=50, delay_ms_max=20)
RUSH = Habits(jobs_per_second=30, proofs=("quorum of 3", "quorum 3 of 4", "rerun 1 in 2"), private_per_mille=200)


async def restore(world: World, computer: Computer, rows: list[Row]) -> None:
    await computer.kill()
    if computer in world.nodes:
        world.jobs.states.clear()
    computer.replace_disk(rows)
    if computer in world.nodes:  # the jobs after the backup are lost with the disk
        world.submitted = {job: one for job, one in world.submitted.items() if bytes.fromhex(job) in world.jobs.states}
    await computer.start()


@pytest.mark.parametrize("seed", range(1, 1 + sample(1, large=2)))
@pytest.mark.parametrize("names", ["p00", "node0", "node0 p00 p01"])
@pytest.mark.slow
def test_restored_from_a_backup_with_50_jobs_under_way(names: str, seed: int) -> None:
    async def story(world: World) -> None:
        dice, unlucky = world.town.dice("restore"), [world.computers[name] for name in names.split()]
        work = asyncio.ensure_future(world.work(75, RUSH))
        await until(lambda: len(world.nodes[0].role.jobs.live) >= 50)
        backups = [computer.backup() for computer in unlucky]
        await work
        for computer, rows in zip(unlucky, backups, strict=True):
            await asyncio.sleep(dice.uniform(0, 4))
            await restore(world, computer, rows)
        await asyncio.sleep(dice.uniform(0, 1))
        await unlucky[0].kill()  # a recovery goes on after a crash
        await unlucky[0].start()
        assert unlucky[0].node.drain.state == "recovering"
        if "node0" in names:
            with pytest.raises(NotServing, match="restored"):
                await world.customers[0].submit(world.draft(b"too early"))
        async with asyncio.timeout(400):
            await until(lambda: all(computer.node.drain.takes_work for computer in unlucky), 0.5)
        assert not any(unlucky[0].node_id in world.money.state.escrows[key].terms.members for key in world.money.open)
        last = await world.submit(world.draft(b"abc", "quorum 6 of 6"))
        assert await world.result(last) == b"cba"
        for job in world.submitted:
            if state_of(world, job).accepted:
                assert check(await world.customers[0].receipt(job), network=world.town.network).outcome == "valid"

    world = play(story, seed=seed, weather=BUSY)
    assert len(world.money.settlements) > 70
    assert not world.money.slashed
    if "node0" not in names:
        # A lone member can lose the only copy of a result between opening and delivery. It is not paid for it then.
        lost = [state for state in world.jobs.states.values() if state.state != "completed"]
        for state in lost:
            ending = state.error, state.current.tally.agreed, state.settled.accepted
            assert ending == ("VerifyTimeout", (world.computers["p00"].node_id,), False)
        assert world.ends()["completed"] + len(lost) == 76


@pytest.mark.slow
@pytest.mark.parametrize("has_backup", [True, False], ids=["restored", "store deleted"])
def test_an_assignment_from_the_lost_past_is_refused_for_ever(has_backup: bool) -> None:
    """A requester's node could send it again, to get a second commitment and with it the bond."""

    async def story(world: World) -> None:
        node, member, sent = world.nodes[0].node_id, world.computers["p00"], list[bytes]()
        rows = member.backup() if has_backup else []
        world.wire.taps.append(
            lambda a, b, envelope: sent.append(envelope) if (a, b) == (node, member.node_id) else None
        )
        job = await world.submit(world.draft(b"abc"))
        await world.result(job)
        earned, old = world.money.state.accounts[member.node_id].balance_micro, tuple(sent)
        await restore(world, member, rows)
        await asyncio.sleep(5)
        assert member.node.drain.takes_work
        refusals = world.statements.counts["ack"]
        for envelope in old:
            world.wire.slip(node, member.node_id, envelope)
        await asyncio.sleep(5)
        assert world.statements.counts["ack"] > refusals
        assert not member.role.leases.knows(state_of(world, job).agreement_id)
        assert await world.result(await world.submit(world.draft(b"xyz"))) == b"zyx"
        assert world.money.state.accounts[member.node_id].balance_micro == 2 * earned > 0

    play(story, providers=3)


@pytest.mark.slow
def test_a_commitment_on_the_ledger_is_opened_although_its_lease_is_gone() -> None:
    async def story(world: World) -> None:
        member = world.computers["p00"]
        rows = member.backup()
        job = await world.submit(world.draft(b"abc"))
        await until(lambda: any(lease.stage == "opened" for lease in member.role.leases.live.values()))
        await world.nodes[0].kill()
        (key,) = world.money.open

        def is_at_stake() -> bool:
            windows = world.money.state.escrows[key].pending
            return bool(windows and windows.ballots.rounds[0].seat(member.node_id).at_stake)

        await until(is_at_stake, 0.5)
        await restore(world, member, rows)
        await until(lambda: not world.money.open, 0.5)
        assert (member.node_id, "price") in {(one.account, one.reason) for one in world.money.settlements[key].payments}
        await world.nodes[0].start()
        with contextlib.suppress(JobError):
            await world.result(job)

    assert not play(story, weather=RUNS, providers=3).money.slashed


def test_a_job_that_was_paid_after_the_backup_fails_and_shows_what_it_cost() -> None:
    async def story(world: World) -> None:
        client, job = world.customers[0], await world.submit(world.draft(b"abc"))
        await until(lambda: state_of(world, job).begun)
        rows = world.nodes[0].backup()
        paid = (await client.wait_settled(job)).paid_micro
        await restore(world, world.nodes[0], rows)
        await asyncio.sleep(1)
        view = await client.wait_settled(job)
        assert (view.state, view.paid_micro) == ("failed", paid)
        assert "restored from a backup" in view.detail
        with pytest.raises(ResultGone, match="restored"):
            await client.receipt(job)

    assert len(play(story, weather=RUNS).money.settlements) == 1


@pytest.mark.slow
def test_validators_end_the_jobs_of_restored_nodes_too() -> None:
    async def story(world: World) -> None:
        await world.result(await world.submit(world.draft(b"the backup has the program")))
        backups = {computer: computer.backup() for computer in (world.nodes[0], world.computers["p00"])}
        job = await world.submit(world.draft(b"abc"))
        await until(lambda: state_of(world, job).begun)
        for computer, rows in backups.items():
            await restore(world, computer, rows)
        await until(lambda: all(computer.node.drain.takes_work for computer in backups), 0.5)
        assert await world.result(await world.submit(world.draft(b"xyz"))) == b"zyx"

    world = play(story, weather=RUNS, providers=3, validators=4)
    assert [one.cause for one in world.money.settlements.values()] == ["settle", "cancel", "settle"]


def test_a_restore_waits_for_a_dead_node_and_is_refused_beside_a_living_one() -> None:
    async def story(world: World) -> None:
        old, network = world.computers["p00"], world.town.network
        check = partial(await_absence, partial(ask_desk, world), network, old.identity, old.clock.now_ms)
        with pytest.raises(NetworkRunning, match="is still running"):
            await check()
        forged = PresenceRequest(network, old.identity.bundle, old.clock.now_ms())
        with pytest.raises(BadSignature):
            read_answer(await ask_desk(world, signed_request(forged, [newcomer("spy").identity])), PresenceAnswer)
        await old.kill()
        await check()
        await old.start()

    play(story, providers=1, roles=WITH_AUTHORITY)


def test_a_restored_founder_honours_no_invitation_twice_and_keeps_later_members() -> None:
    async def story(world: World) -> None:
        founder = world.customers[0]
        made = await founder.invite()
        rows = world.nodes[0].backup()
        await join(world, made.line, newcomer("ann"))
        await restore(world, world.nodes[0], rows)
        await asyncio.sleep(10)
        with pytest.raises(InvitationRefused, match="revoked"):
            await join(world, made.line, newcomer("ben"))
        await join(world, (await founder.invite()).line, newcomer("ben"))
        assert [one.name for one in await founder.members() if one.state != "removed"][-2:] == ["ann", "ben"]

    play(story, providers=1, roles=WITH_AUTHORITY)
