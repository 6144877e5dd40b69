"""Disputes, scores and uptime with production nodes and the real client."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from unittest.mock import Mock

import msgspec
import pytest
from starlette.datastructures import QueryParams
from tests.products.contracts.world.test_contract_calls import KEEPER
from tests.world.simulation.genesis import BOND_MICRO, STAKE_MICRO
from tests.world.simulation.guests import PROGRAM
from tests.world.simulation.world import LIMITS, World, play

from quorate import Job, ResourceLimits, errors
from quorate.cli.jobs import logs, results
from quorate.cli.jobs.job_ids import member_names, named
from quorate.cli.jobs.result_output import Destination, write_result
from quorate.cli.options.global_options import OutputOptions
from quorate.client import runs_api
from quorate.client.drafting.defaults import BUDGET_DEFAULT_MICRO
from quorate.dashboard.pages.job import save_result
from quorate.model.market.score_feed import NEWEST
from quorate.model.serialization.codec import decode
from quorate.model.settlement import Settlement
from quorate.model.units import DAY_MS
from quorate.node.roles.ledger.history_settings import USUAL_PACE
from quorate.publishing.writing import read_voted_run
from quorate.receipt.jury import check_and_remove_refutation
from quorate.receipt.parsed_receipt import ParsedReceipt, StepFailed
from quorate.receipt.verify import check

HOUR_S = 3_600


async def bought_from(world: World, number: int, given: bytes = b"abc") -> str:
    """A public job that only this provider runs."""
    job = Job.builder().wasm(PROGRAM).limits(LIMITS).proof("trust").operators(f"operator-{number}").public_input(given)
    made = await world.submit(job.build())
    await world.result(made)
    return made


async def hours(count: int) -> None:
    """In each hour every node that is up gets to post its offer."""
    for _ in range(count):
        asyncio.get_running_loop().leap(HOUR_S)  # type: ignore[attr-defined]
        await asyncio.sleep(2)


@pytest.mark.parametrize("validators", [0, 4])
def test_a_third_party_has_a_liar_refuted_by_the_three_others(validators: int) -> None:
    async def story(world: World) -> None:
        (victim, accuser), liar = world.customers, world.computers["p00"].node_id
        job = await bought_from(world, 0)
        had = [(await one.account()).balance_micro for one in (victim, accuser)]
        jury = await accuser.wait_settled(await accuser.dispute(job))
        assert (jury.refuted, jury.jurors, jury.disputes) == ((liar.hex(),), 3, job)
        assert "p00 (operator-0) lost" in named(jury.jury_line, await member_names(accuser, jury.refuted))
        assert await world.result(jury.job, 1) == b"cba"
        has = [(await one.account()).balance_micro for one in (victim, accuser)]
        assert has == [had[0] + BOND_MICRO - jury.paid_micro, had[1]]
        assert (await victim.status(job)).refuted_by == jury.job
        report = check(await accuser.receipt(jury.job), network=world.town.network)
        assert report.outcome == "valid"
        assert f"refuted {liar.hex()[:16]} in job {job[:16]}" in report.line
        account = await victim.account("p00")
        assert (account.stake_micro, account.reputation) == (STAKE_MICRO - BOND_MICRO, 0)
        assert [(one.job, one.line) for one in account.movements] == [
            (job, "a jury of 3 refuted your result"),
            (job, f"paid by {victim.parties.requester.hex()[:8]}"),
        ]
        assert [(one.name, one.earned_micro) for one in account.machines] == [("p00", 103)]
        with pytest.raises(errors.AlreadyRefuted):
            await accuser.dispute(job)
        recomputed, page = await accuser.recomputed_scores()
        assert recomputed == page.scores == {"operator-0": 0, **{f"operator-{number}": 649 for number in (1, 2, 3)}}

    play(story, providers=4, nodes=2, validators=validators, members={"wrong_byte": 1})


@pytest.mark.slow
def test_every_reader_of_a_refuted_result_names_the_jury(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        job = await bought_from(world, 0)
        assert ((await client.result(job)).refuted_by, capsys.readouterr().err) == ("", "")
        jury = (await client.wait_settled(await client.dispute(job))).job
        await asyncio.sleep(2)
        warning = (
            f"a jury refuted the result of job {job[:12]}, so do not use it; the jury's result is in job {jury[:12]}"
        )
        result = await client.wait(job)
        assert (result.refuted_by, jury[:16] in repr(result)) == (jury, True)
        assert warning in capsys.readouterr().err
        await write_result(client, await client.status(job), Destination(tmp_path), OutputOptions(json=True))
        printed = capsys.readouterr()
        assert (json.loads(printed.out)["refuted_by"], warning in printed.err) == (jury, True)
        with pytest.raises(errors.AlreadyRefuted, match=jury[:12]):
            await read_voted_run(client, job, Mock())

        with pytest.MonkeyPatch.context() as patch:
            for module in (logs, results):
                patch.setattr(module, "with_sender", lambda _, work: work(client))
            await logs.logs(job, output=OutputOptions(json=True))
            await results._write_receipt(job, tmp_path / "receipt.json", None, OutputOptions(json=True))
        printed = capsys.readouterr()
        assert (printed.out.count(f'"{jury}"'), printed.err.count(warning)) == (2, 2)
        download = await save_result(Mock(client=client, text=lambda _: job, texts=lambda _: ()))
        assert download.name.startswith(f"refuted-by-{jury[:8]}")

        request = Mock(path_params={"job": job}, query_params=QueryParams())
        described = await runs_api._describe_run(client, request, await client.status(job))
        assert (json.loads(bytes(described.body))["refuted_by"], warning.encode() in described.body) == (jury, True)
        client.origin_of = Mock(return_value=Mock(folder="", script="main.py"))  # as if it had come through a form
        with pytest.raises(errors.AlreadyRefuted, match=jury[:12]):
            await runs_api.run_output(client, request)

    play(story, providers=4, members={"wrong_byte": 1})


@pytest.mark.slow
def test_the_receipt_of_a_won_appeal_clears_the_victim_and_nobody_else() -> None:
    """The world lets no honest party be slashed. So the victim has a vice that leaves its result right."""

    async def story(world: World) -> None:
        client, liars = world.customers[0], [world.computers[f"p0{number}"] for number in range(3)]
        honest = [world.computers[f"p{number:02}"] for number in range(4, 11)]
        for computer in honest:  # so that the liars are the only jury
            await computer.kill()
        await hours(3)
        jury = await client.wait_settled(await client.dispute(await bought_from(world, 3)))
        assert (await client.account("p03")).reputation == 0
        for computer in honest:
            await computer.start()
        await asyncio.sleep(5)
        appeal = await client.wait_settled(await client.dispute(jury.job))
        assert set(appeal.refuted) == {liar.node_id.hex() for liar in liars}
        recomputed, page = await client.recomputed_scores()
        assert recomputed == page.scores
        assert (await client.account("p03")).reputation == recomputed["operator-3"] > 500
        receipt = await client.receipt(appeal.job)
        assert check(receipt, network=world.town.network).outcome == "valid"
        assert receipt.settlement is not None
        settlement = decode(receipt.settlement.event, Settlement)
        *others, cleared = settlement.reputation
        stranger = msgspec.structs.replace(cleared, account=liars[0].node_id)
        with pytest.raises(StepFailed, match="clears other members"):
            check_and_remove_refutation(
                ParsedReceipt(receipt), msgspec.structs.replace(settlement, reputation=(*others, stranger))
            )

    play(story, providers=11, members={"colluder": 3, "hasty": 1}, longest_s=10 * HOUR_S)


@pytest.mark.slow
def test_a_node_that_was_away_hears_that_its_job_was_refuted_and_a_forged_settlement_is_noticed() -> None:
    async def story(world: World) -> None:
        victim, accuser = world.customers
        job = await bought_from(world, 0)
        jury = await accuser.dispute(job)
        await world.computers["node0"].kill()
        await accuser.wait_settled(jury)
        for _ in range(2):
            await world.computers["node0"].start()
            await asyncio.sleep(2)
            assert (await victim.status(job)).refuted_by == jury
            await world.computers["node0"].kill()
        await world.computers["node0"].start()
        receipt = await accuser.receipt(jury)
        assert receipt.settlement
        true, replace = decode(receipt.settlement.event, Settlement), msgspec.structs.replace
        (*paid, last), (*scored, refuted) = true.payments, true.reputation
        for forged in (
            replace(true, payments=(*paid, replace(last, account=scored[0].account))),
            replace(true, payments=(*paid, replace(last, amount_micro=BOND_MICRO))),
            replace(true, reputation=(*scored, replace(refuted, account=scored[0].account))),
            replace(true, accepted=False),
        ):
            with pytest.raises(StepFailed):
                check_and_remove_refutation(ParsedReceipt(receipt), forged)

    play(story, providers=4, nodes=2, members={"wrong_byte": 1})


@pytest.mark.slow
def test_a_jury_upholds_an_honest_call_whose_caller_is_gone_and_does_not_apply_it_again() -> None:
    async def story(world: World) -> None:
        caller, accuser = world.customers
        contract = await caller.deploy(KEEPER)
        call = Job.builder().call(await caller.contract(contract), "keep", deposit_micro=100).build()
        job = await caller.submit(call)
        assert (await caller.wait(job)).ok
        await world.computers["node0"].kill()
        had = (await accuser.account()).balance_micro
        jury = await accuser.wait_settled(await accuser.dispute(job))
        assert (jury.is_upheld, jury.refuted, jury.jurors) == (True, (), 9)
        assert (await accuser.account()).balance_micro == had - jury.paid_micro - 4 * BOND_MICRO
        assert "upheld" in check(await accuser.receipt(jury.job), network=world.town.network).line
        await world.computers["node0"].start()
        head = (await caller.contract(contract)).head
        assert head
        assert (head.version, head.balance_micro) == (1, 100)

    play(story, providers=13, nodes=2)


@pytest.mark.slow
def test_a_job_that_fits_the_usual_budget_can_be_disputed_without_naming_one() -> None:
    async def story(world: World) -> None:
        (client,), large = world.customers, ResourceLimits(run_ms=4_000, fuel=10**13)
        voted = Job.builder().wasm(PROGRAM).limits(large).proof("quorum").replication(2)
        job = await world.submit(voted.public_input(b"abc").build())
        await world.result(job)
        jury = await client.wait_settled(await client.dispute(job))
        assert jury.is_upheld
        assert jury.jurors * jury.price_max_micro > BUDGET_DEFAULT_MICRO

    play(story, providers=7)


@pytest.mark.slow
def test_each_bad_dispute_has_its_error_and_costs_nothing() -> None:
    async def story(world: World) -> None:
        own, other = world.customers
        private, wide = [await world.submit(world.draft(b"abc", private=hidden)) for hidden in (True, False)]
        old = await bought_from(world, 1)
        await own.wait_all([private, wide])
        had = [(await one.account()).balance_micro for one in world.customers]
        for client in (own, other):
            with pytest.raises(errors.JuryTooSmall if client is own else errors.NotDisputable):
                await client.dispute(private)
            with pytest.raises(errors.JuryTooSmall, match=r"a jury of 7 needs .* 1 offer this"):
                await client.dispute(wide)
            with pytest.raises(errors.NeverSettled):
                await client.dispute("ab" * 32)
            with pytest.raises(errors.UnaffordableJob, match="set a budget of"):
                await client.dispute(old, 10)
        asyncio.get_running_loop().leap(24 * HOUR_S + 1)  # type: ignore[attr-defined]
        await asyncio.sleep(2)
        for client in (own, other):
            with pytest.raises(errors.DisputeTooLate):
                await client.dispute(old)
        assert [(await one.account()).balance_micro for one in world.customers] == had

    play(story, providers=4, nodes=2, longest_s=30 * HOUR_S)


@pytest.mark.slow
def test_a_stopped_provider_falls_below_its_promise_and_a_third_node_follows_the_feed() -> None:
    async def story(world: World) -> None:
        client, third = world.customers
        await client.wait_all(await client.submit_many([world.draft(b"%d" % n, "trust") for n in range(70)]))
        scores, page = await third.recomputed_scores()
        await world.computers["p00"].kill()
        await hours(5)
        await world.computers["p00"].start()
        await asyncio.sleep(2)
        account = await client.account("p00")
        assert (account.uptime.hours, account.uptime.missed_hours) == (5, 3)
        assert account.stake_micro == STAKE_MICRO - 3 * BOND_MICRO // 24
        assert (await client.account("p01")).stake_micro == STAKE_MICRO
        later, page = await third.recomputed_scores(page.next, scores)
        assert later == page.scores == await client.scores()
        assert later["operator-0"] == account.reputation < scores["operator-0"]
        assert await world.result(await bought_from(world, 1)) == b"cba", "the first offers have long expired"

    play(story, providers=3, nodes=2, uptime_per_mille=1000, longest_s=30 * HOUR_S)


@pytest.mark.slow
def test_the_feed_says_when_the_ledger_has_removed_its_beginning() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        await bought_from(world, 0)
        for _ in range(USUAL_PACE.keep_ms // DAY_MS + 3):
            asyncio.get_running_loop().leap(24 * HOUR_S)  # type: ignore[attr-defined]
            await asyncio.sleep(5)
        with pytest.raises(errors.ResultGone):
            await client.recomputed_scores()
        assert not (await client.score_feed()).changes
        start = await client.score_feed(NEWEST)
        await bought_from(world, 0)
        scores, page = await client.recomputed_scores(start.next, start.scores)
        assert scores == page.scores == {"operator-0": 796}

    play(story, providers=1, longest_s=60 * 24 * HOUR_S)
