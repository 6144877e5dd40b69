"""A provider gives free service and credit only by its operator's rule."""

from __future__ import annotations

import asyncio
import re

import pytest
from tests.world.market.holding import job_of, operator
from tests.world.network.tenants import restart
from tests.world.simulation.world import World, play

from quorate.cli.jobs.quote import print_quote_of
from quorate.cli.jobs.run_summary import announce
from quorate.cli.options.global_options import PLAIN
from quorate.errors import ContradictoryOptions, InvalidField, JobRejected, NoDeal, UnknownAccount, UnknownFriend

pytestmark = pytest.mark.slow


JOB = job_of(b"abc", "friend")
MOST_MICRO, PRICE_MICRO = 3_100, 103


def test_a_job_is_free_only_while_the_operator_says_so() -> None:
    async def story(world: World) -> None:
        (anna, stranger), host = world.customers, operator(world, "p00")
        with pytest.raises(NoDeal, match=r"has not named your node as a friend.*quorate friend add"):
            await anna.run(JOB)
        await host.add_friend("node0", free=True)
        before, job = (await anna.account()).balance_micro, await anna.submit(job_of(b"long 5", "friend"))
        await asyncio.sleep(1)
        await restart(world, "p00")
        result = await anna.wait(job)
        assert (result.decrypt(), result.paid_micro, (await anna.account()).balance_micro) == (b"5 gnol", 0, before)
        assert (await anna.run(job_of(b"abc"))).paid_micro, "a job that does not ask as a friend is paid"
        with pytest.raises(NoDeal):
            await stranger.run(JOB)
        assert await host.remove_friend("node0") == ()
        with pytest.raises(NoDeal):
            await anna.run(JOB)

    play(story, providers=2, nodes=2)


def test_a_friend_is_not_told_to_pay_the_standing_price(capsys: pytest.CaptureFixture[str]) -> None:
    async def story(world: World) -> None:
        announce(*await world.customers[0].fit(JOB))
        await print_quote_of(world.customers[0], JOB, 200, False, PLAIN)
        said = capsys.readouterr()
        for text in (said.err, said.out):
            assert re.search(r"^price +free; on credit you would owe at most 0\.0031 ", text, re.MULTILINE)
        assert "auction" not in said.out

    play(story, providers=1)


def test_credit_is_written_down_and_a_friend_of_the_friend_gets_a_tenth() -> None:
    async def story(world: World) -> None:
        (ben, carl), host = world.customers, operator(world, "p00")
        await host.add_friend("node0", credit_micro=10 * (MOST_MICRO + 50))
        with pytest.raises(NoDeal):
            await carl.run(JOB)
        await ben.add_friend("node1", vouch=True)
        await asyncio.sleep(1)
        assert [(await client.run(JOB)).paid_micro for client in (ben, carl)] == [0, 0]
        with pytest.raises(
            NoDeal, match=r"you have 0\.003047 credits left there, and the job may cost 0\.0031 credits"
        ):
            await carl.run(JOB)
        await restart(world, "p00")
        rows = [(one.name, one.vouched_by, one.owes_micro, one.left_micro) for one in await host.friends()]
        assert rows == [("node0", "", PRICE_MICRO, 31_500 - 2 * PRICE_MICRO), ("node1", "node0", PRICE_MICRO, 3_047)]
        assert [(one.name, one.you_owe_micro) for one in await carl.friends()] == [("p00", PRICE_MICRO)]
        await host.note_repayment("node1", PRICE_MICRO)
        assert (await carl.run(JOB)).ok

    play(story, providers=1, nodes=2)


def test_jobs_that_run_at_once_share_one_credit() -> None:
    async def story(world: World) -> None:
        await operator(world, "p00").add_friend("node0", credit_micro=MOST_MICRO + 1_000)
        runs = (world.customers[0].run(job_of(b"long 5", "friend")) for _ in range(3))
        ends = await asyncio.gather(*runs, return_exceptions=True)
        assert sum(isinstance(end, NoDeal | JobRejected) for end in ends) == 2

    play(story, providers=1)


def test_rules_that_make_no_sense_are_refused() -> None:
    async def story(world: World) -> None:
        host = operator(world, "p00")
        for refused, error in (
            (host.add_friend("nobody", free=True), UnknownAccount),
            (host.add_friend("p00", free=True), InvalidField),
            (host.add_friend("node0"), InvalidField),
            (host.add_friend("node0", credit_micro=-1), InvalidField),
            (host.add_friend("node0", free=True, credit_micro=1), ContradictoryOptions),
            (world.customers[0].add_friend("p00", free=True), ContradictoryOptions),
            (host.remove_friend("node0"), UnknownFriend),
            (host.note_repayment("node0", 1), InvalidField),
        ):
            with pytest.raises(error):
                await refused
        assert await host.friends() == ()

    play(story, providers=1)


def test_a_job_may_cost_the_whole_credit_and_no_more() -> None:
    async def story(world: World) -> None:
        host, ben = operator(world, "p00"), world.customers[0]
        await host.add_friend("node0", credit_micro=MOST_MICRO - 1)
        with pytest.raises(
            NoDeal, match=r"you have 0\.003099 credits left there, and the job may cost 0\.0031 credits"
        ):
            await ben.run(JOB)
        await host.add_friend("node0", credit_micro=MOST_MICRO)
        assert (await ben.run(JOB)).ok

    play(story, providers=1)
