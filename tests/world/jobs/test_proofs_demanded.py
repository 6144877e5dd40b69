"""Who demands a proof gets one, or a refusal by name: a client, a policy, a clause. An operator may sell none."""

from __future__ import annotations

import asyncio
from functools import cache
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace
from tests.support.policy_texts import policy_text, signed_policy
from tests.support.repository import ROOT
from tests.support.verification.proved_jobs import PRICES, PROGRAM
from tests.world.jobs.test_policies import labelled
from tests.world.market.holding import operator
from tests.world.network.tenants import restart
from tests.world.products.offices import ON_RAIN, Office
from tests.world.simulation.enclaves import enclave_draft
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.api import endpoints
from quorate.client.draft import Draft
from quorate.errors import BadProof, BadText, CohortTooLarge, InvalidField, NotProvable, PolicyRefused, QuorateError
from quorate.language.assembler import assemble
from quorate.model.responses.audit_views import RerunOrder
from quorate.products.clauses.api.audits import rerun_step
from quorate.products.clauses.audit.case_check import CaseRecords, check_case
from quorate.products.clauses.client.exports import verify_case
from quorate.products.clauses.rules import log_entries as log
from quorate.products.clauses.rules.parser import read_clause
from quorate.receipt.verify import to_json
from quorate.texts.signed import CLAUSE_TYPE, read_signed, sign

pytestmark = pytest.mark.slow


STEP = '[[step]]\nname = "twice"\nrun = "p.mhb"\nfunction = "double"\narguments = ["event.data.mm"]\nproof = "stark"\n'


def doubled(n: int, proof: Any = "stark") -> Draft:
    return Job.builder().bytecode(PROGRAM, "double", {"n": n}, public=True).proof(proof).build()


@cache
def proved_receipt() -> tuple[bytes, str]:
    """A receipt file, and the id of its network."""
    found = []

    async def story(world: World) -> None:
        client = world.customers[0]
        found.append(to_json(await client.receipt((await client.run(doubled(21))).job)))

    network = play(story, providers=1, proofs=True).town.network
    return found[0], network.hex()


def test_the_client_believes_no_node_about_a_proved_job(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        result, other = await client.run(doubled(21)), await client.run(world.draft(b"abc", "trust"))
        assert (result.call().results, result.is_checked, other.proved) == ((42,), True, None)
        assert result.proved is not None
        with pytest.raises(InvalidField, match="no proof"):
            await client.proof(other.job)
        courier, receipt = client.proposer.courier, await client.receipt(result.job)
        honest, lies = courier.ask, dict[Any, Any]()

        async def ask(verb: Any, *more: Any) -> Any:
            return lies[verb.name] if verb.name in lies else await honest(verb, *more)

        monkeypatch.setattr(courier, "ask", ask)
        lies[endpoints.status.name] = replace(await client.status(result.job), proof="trust")
        for shown, said in ((None, "without its proof"), (replace(result.proved, results=(8,)), "output differs")):
            lies[endpoints.receipt.name] = replace(receipt, proved=shown)
            with pytest.raises(BadProof, match=said):
                await client.result(result.job)
        del lies[endpoints.receipt.name]
        lies[endpoints.result.name] = replace(other.outcome, job=result.outcome.job)
        with pytest.raises(QuorateError, match="not the accepted result"):
            await client.result(result.job)
        lies.clear()

    play(story, providers=1, proofs=True)


def test_an_operator_sets_the_price_of_proofs_or_sells_none() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        assert (await operator(world, "p00").price()).prove_micro == PRICES
        assert (await operator(world, "p00").price(proof_micro=500)).prove_micro == tuple(one // 2 for one in PRICES)
        await asyncio.sleep(15)
        quote = await client.quote(doubled(1))
        assert (quote.proving_least_micro, quote.proving_most_micro) == (500, PRICES[-1] // 2)
        assert [way.way for way in quote.ways] == ["now", "auction"]
        for wrong in ({"proof_micro": 0}, {"proof_micro": 1, "proves": False}):
            with pytest.raises(QuorateError, match=r"^proof"):
                await operator(world, "p00").price(**wrong)
        await operator(world, "p00").price(proves=False)
        await restart(world, "p00")
        await asyncio.sleep(15)
        with pytest.raises(CohortTooLarge, match="no provider sells proof stark"):
            await client.submit(doubled(1))
        assert (await operator(world, "p00").price(proves=True)).prove_micro[0] == 500

    play(story, providers=1, proofs=True)


@pytest.mark.parametrize("has_them", [True, False], ids=["offered", "lacking"])
def test_a_signed_policy_demands_proof_shares_or_enclave(has_them: bool) -> None:
    pytest.importorskip("numpy", reason="shares need the extra [shares]")
    from tests.world.products.share_jobs import product

    rules = (ROOT / "examples/policies/strong.toml").read_text().partition("version = 1\n")[2]
    demands = (
        ("scoring", doubled(21), "scores need a proof", "no provider sells proof stark"),
        ("statistics", product(), "statistics run on shares", "shares"),
        ("diagnosis", enclave_draft(b"abc"), "diagnoses run in an enclave", "no provider offers sim-enclave"),
    )

    async def story(world: World) -> None:
        client = world.customers[0]
        await client.policies.adopt(signed_policy(policy_text(rules, of="abc"), by="ab"))
        for name in () if has_them else world.town.offering:
            await operator(world, name).price(proves=False)
        await asyncio.sleep(15)
        for purpose, draft, rule, lack in demands:
            for weaker in (world.draft(b"abc", private=True), *(row[1] for row in demands if row[1] is not draft)):
                with pytest.raises(PolicyRefused, match=rule):
                    await client.quote(labelled(weaker, purpose=purpose))
            if has_them:
                assert (await client.run(labelled(draft, purpose=purpose))).ok
            else:
                with pytest.raises(QuorateError, match=lack):
                    await client.run(labelled(draft, purpose=purpose))
        with pytest.raises(PolicyRefused, match="scores need a proof"):
            await client.submit(labelled(doubled(1, "trust"), purpose="scoring"))

    play(story, providers=3, proofs=True, shares=has_them, enclaves=has_them)


def clause_of(office: Office, steps: str, name: str, program: bytes = PROGRAM) -> bytes:
    text = read_signed(office.clause(steps, name=name), CLAUSE_TYPE).payload
    return sign(
        CLAUSE_TYPE, text + f'[files]\n"p.mhb" = "{log.file_name(program)}"\n'.encode(), office.owner
    ).to_bytes()


def test_the_proof_of_a_step_is_in_the_export_and_holds_under_no_other_clause() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        stateful = assemble(".func double(n: int) -> 1\n EPOCH\n RET\n")
        with pytest.raises(NotProvable, match=r"step twice.* EPOCH"):
            await office.publish(clause_of(office, STEP, "bad", stateful), {"p.mhb": stateful})
        for name, bar in (("flood", 280), ("other", 290)):
            await office.publish(clause_of(office, f'{STEP}go_on = "output.result > {bar}"', name), {"p.mhb": PROGRAM})
        cases = [await office.wait(effect.case) for effect in (await office.send_event(office.event("ev-1"))).effects]
        key, network = office.agent_process.log_writer.log.key, world.town.network
        reports = [verify_case(await office.export(one.case), network_id=network.hex(), log_key=key) for one in cases]
        assert sorted(report.line for report in reports) == [
            "valid: rain -> twice -> not met; 1 receipt; nothing missing",
            "valid: rain -> twice; 1 receipt; nothing missing",
        ]
        own, foreign = office.entries(log.StepVoted)
        assert any(own.proof in report.files for report in reports)
        with pytest.raises(InvalidField, match="verified instead of repeated"):
            await office.ask(rerun_step, RerunOrder(own.case, "twice", 0, "again"))
        for forged, said in (
            (replace(own, proof=msgspec.UNSET), "the proof of twice is missing"),
            (replace(own, proof=foreign.proof), "not the proof that the accepted claim names"),
            (replace(own, proof=foreign.proof, receipt=foreign.receipt), "a different job"),
        ):
            entries = {at: log.entry_bytes(forged if one == own else one) for at, one in enumerate(office.entries())}
            report = check_case(CaseRecords(entries, office.agent_process.tools.files.get, network), own.case)
            assert (report.outcome, said in report.line) == ("invalid", True), report.line

    play(story, providers=1, proofs=True)


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ("p.mhb", "p.py", "cannot run with the proof method stark"),
        ('proof = "stark"', "", "a step that runs bytecode needs a proof method"),
        ('function = "double"', "", "the key `function` is missing"),
        ("proof =", "private = true\nproof =", "private: the key `private` has no meaning with proof stark"),
    ],
    ids=["source", "no proof", "no function", "private"],
)
def test_a_step_that_cannot_be_proved_is_refused_by_name(old: str, new: str, said: str) -> None:
    head = 'clause = "c"\nversion = 1\nregion = "TG"\ndomain = "d"\nrisk = "r"\nauthorities = ["a"]\nneeded = 1\n'
    with pytest.raises(BadText, match=said):
        read_clause(f"{head}[on]\n{ON_RAIN}\n{STEP.replace(old, new)}".encode(), unbound=[])
