"""Several owners: what comes out, who may drop out, and what a proposer, an owner or an operator gets by lying."""

from __future__ import annotations

import asyncio
import dataclasses
import runpy
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from quorate.products.shares.node.engine import PartyHost

pytest.importorskip("numpy", reason="needs the extra [shares]")

import numpy as np
from tests.support.long_mode import sample
from tests.support.repository import ROOT
from tests.support.shares.sessions import lying
from tests.support.shares.share_liars import LIARS, wrong_result
from tests.world.ledger.test_retention import restart
from tests.world.products.owner_jobs import LEFT, PRODUCT, RIGHT, XS, Round, study
from tests.world.products.share_jobs import state_of
from tests.world.simulation.world import World, play

import quorate.shares as qs
from quorate import errors
from quorate.api import endpoints
from quorate.crypto.digests import blob_digest, body_digest
from quorate.model.proposal_files import JobFile
from quorate.model.serialization.codec import decode, encode
from quorate.model.shares.mpc_owners import Gathering, OwnerKeys
from quorate.model.shares.mpc_session import SessionRecord
from quorate.model.submission import Wraps
from quorate.privacy.tier import Place
from quorate.privacy.tiers import tier_of
from quorate.products.shares.client.owners import join, propose
from quorate.products.shares.client.owners.gather import Gatherer
from quorate.products.shares.client.owners.inputs import OwnNumbers
from quorate.products.shares.client.owners.proposal_folder import put
from quorate.receipt.verify import check

Story = Callable[[World], Any]
NAMES = [f"o{at}" for at in range(10)]


def played(story: Story, nodes: int = 1) -> None:
    async def tidy(world: World) -> None:
        await story(world)
        for client in world.customers:  # or their jobs would wait half an hour for keys
            for view in await client.list():
                await client.wait_settled(view.job) if view.ended else await client.cancel(view.job)

    play(tidy, providers=3, shares=True, nodes=nodes)


def vector(name: str) -> Any:
    return np.array([1, -2.5, 0.125]) * (1 + int(name[1:])) ** 2


async def joined_average(world: World, owners: int, least: int) -> Round:
    made = await Round(world).of_average(owners, least)
    for name in NAMES[:owners]:
        made.owner(name).join(vector(name))
    return made


async def joined_study(world: World) -> Round:
    made = await Round(world).of_study()
    made.owner("b").join(RIGHT)
    return made


@pytest.mark.slow
def test_rows_are_matched_by_key_and_quote_and_receipt_name_the_owners() -> None:
    async def story(world: World) -> None:
        made = await joined_study(world)
        assert "Owner b (key" in (await made.gatherer().quote()).who_sees[2]
        await made.drawn(LEFT)
        await restart(world.nodes[0])
        with pytest.raises(TimeoutError):  # a user who only waits must not wrap the proposer's key alone
            await asyncio.wait_for(made.client.wait((await made.client.list())[0].job), 3)
        found = await made.finished(["b"])
        assert (found.value, found.owners) == (PRODUCT, ("a", "b"))
        assert (await made.gatherer().gather()).job == found.job, "a second call starts no second job"
        receipt = await made.client.receipt(found.job)
        report = check(receipt, network=world.town.network)
        assert report.outcome == "valid"
        assert "Only the proposer (a, key" in report.session[0]
        assert all(line.endswith("signed the proposal and gave its keys.") for line in report.session[1:3])
        with pytest.raises(errors.InvalidField, match="data of all its owners"):
            await made.client.blame(found.job)
        with pytest.raises(errors.KeysGiven):
            made.owner("b").withdraw()

    played(story)


def test_ten_clients_average_and_three_drop_out_at_three_moments() -> None:
    async def story(world: World) -> None:
        made = await Round(world).of_average(10, 7)
        for name in NAMES[1:]:
            made.owner(name).join(vector(name))
        made.owner("o1").withdraw()
        found = await made.finished(NAMES[3:])  # o2 has joined, and is never heard of again
        assert np.allclose(found.value, np.mean([vector(name) for name in NAMES[3:]], axis=0), rtol=0, atol=1e-12)
        why = {
            "o0": "this owner has not joined",
            "o1": "the data owner has withdrawn from the proposal for a joint computation",
            "o2": "this owner has not released its keys",
        }
        assert (found.owners, found.dropped) == (tuple(NAMES[3:]), why)
        lines = check(await made.client.receipt(found.job), network=world.town.network).session
        assert [line.partition(") ")[2] for line in lines[2:5]] == [
            "has not joined.",
            "signed the proposal.",
            "signed the proposal and gave its keys.",
        ]

    played(story)


@pytest.mark.slow
def test_too_few_owners_end_the_wait_and_a_withdrawal_ends_the_job() -> None:
    async def story(world: World) -> None:
        made = await joined_average(world, 3, 3)
        with pytest.raises(errors.OwnersMissing, match="have not released their keys: o0, o1, o2"):
            await made.gatherer().gather(None, 5)
        made.owner("o1").withdraw()
        with pytest.raises(errors.OwnerWithdrew):
            made.owner("o1").give_keys()
        with pytest.raises(errors.OwnerWithdrew, match="owner o1"):
            await made.gatherer().gather(None, 10**6)
        assert (await made.client.list())[0].error == "JobCancelled"

    played(story)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "error"),
    [
        ({name: cells[1:] for name, cells in RIGHT.items()}, errors.OwnerShape),
        ({"id": RIGHT["id"], "z": RIGHT["y"]}, errors.OwnerShape),
        (RIGHT | {"y": RIGHT["y"] + 500}, errors.OwnerRange),
        (RIGHT | {"id": ["k0", *RIGHT["id"][1:]]}, errors.RowsNotAligned),
    ],
)
def test_a_table_that_does_not_fit_gives_nothing(table: Any, error: type[Exception]) -> None:
    async def story(world: World) -> None:
        made = await Round(world).of_study()
        with pytest.raises(error):
            made.owner("b").join(table)
        assert [path.name for path in made.folder.iterdir()] == ["proposal"]

    played(story)


DOSES = {"id": RIGHT["id"], "y": np.arange(20) + 0.25, "z": np.arange(20) * 0.1 * 10}


async def proposed_doses(world: World, places: dict[str, int]) -> Round:
    doses = qs.expect(20, {"y": (0, 30), "z": (0, 30)}, key="id", places=places)
    total = qs.program(lambda a=XS, b=doses: [a["x"].sum(), b["y"].sum(), b["z"].sum()])
    return await Round(world).propose(propose.study_of(total), ["b"])


@pytest.mark.slow
@pytest.mark.parametrize("places", [{}, {"z": 0}])
def test_decimals_without_declared_places_stop_the_join(places: dict[str, int]) -> None:
    async def story(world: World) -> None:
        made = await proposed_doses(world, places)
        table = qs.table(DOSES)
        for _ in range(2):
            with pytest.raises(errors.BadTable, match=r"row 0 .*column y: the value 0.25 .*places=\{'y': 2\}"):
                made.owner("b").join(table)
        assert [path.name for path in made.folder.iterdir()] == ["proposal"]

    played(story)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("places", "own_places", "total"),
    [({"y": 2}, None, 195), ({"y": 1}, None, 194), ({"y": 0}, None, 190), ({}, 0, 190)],
)
def test_numbers_are_rounded_as_the_proposer_or_the_owner_has_asked(
    places: dict[str, int], own_places: int | None, total: float
) -> None:
    async def story(world: World) -> None:
        made = await proposed_doses(world, places)
        assert ("y: 0 to 30, rounded to integers;" in str(made.owner("b").reading)) == (places == {"y": 0})
        made.owner("b").join(qs.table(DOSES, places=own_places))
        assert (await made.finished(["b"], LEFT)).value == [57, total, 190]

    played(story)


@pytest.mark.slow
def test_the_advice_declares_every_column_with_decimals() -> None:
    async def story(world: World) -> None:
        made = await proposed_doses(world, {})
        with pytest.raises(errors.BadTable, match=r"places=\{'y': 2, 'z': 1\}"):
            made.owner("b").join(DOSES | {"z": np.arange(20) + 0.5})

    played(story)
    with pytest.raises(errors.InvalidField, match=r"places=\{'y': 4\}"):
        qs.expect(20, {"y": (0, 30)}, places=4)


@pytest.mark.slow
def test_an_owner_is_not_advised_to_pass_places() -> None:
    async def story(world: World) -> None:
        made = await proposed_doses(world, {"y": 1})
        with pytest.raises(errors.BadTable, match="round to 0; fix: ask the proposer to declare more places"):
            made.owner("b").join(DOSES | {"y": np.full(20, 0.01)})

    played(story)


@pytest.mark.slow
def test_an_average_warns_if_its_default_places_change_a_vector(capsys: pytest.CaptureFixture[str]) -> None:
    async def story(world: World) -> None:
        made = await Round(world).of_average(2, 2, size=2, range=(-1, 1))
        made.owner("o0").join([1 / 3, 2e-7])
        assert "warning" not in capsys.readouterr().err
        made.owner("o1").join([1.25e-6, 0])
        assert "6 decimal places changes your vector by 20.0%" in capsys.readouterr().err

    played(story)


@pytest.mark.slow
def test_other_keys_are_noticed_before_a_job_is_paid() -> None:
    async def story(world: World) -> None:
        made = await Round(world).of_study()
        made.owner("b").join(RIGHT | {"id": ["other", *RIGHT["id"][1:]]})
        hidden = (made.folder / "b.joined").rename(made.folder / "later")
        with pytest.raises(errors.OwnersMissing):
            await made.gatherer().gather(LEFT, 0)
        hidden.rename(made.folder / "b.joined")
        with pytest.raises(errors.RowsNotAligned, match="a and b"):
            await made.gatherer().gather(None, 0)
        assert await made.client.list() == ()

    played(story)


def gives(monkeypatch: pytest.MonkeyPatch, numbers: list[int]) -> None:
    """A client that checks nothing."""
    monkeypatch.setattr(join, "numbers_of", lambda *_: OwnNumbers([np.array(numbers)], bytes(32), []))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lie", "error"), [("shape", errors.OwnerShape), ("range", errors.OwnerRange), ("shares", errors.SessionFailed)]
)
def test_a_lying_owner(lie: str, error: type[Exception], monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        made = await Round(world).of_average(3, 3)
        for name in NAMES[:2]:
            made.owner(name).join(vector(name))
        gives(monkeypatch, {"shape": [1, 2], "range": [10**9, 0, 0], "shares": [1, 2, 3]}[lie])
        if lie == "shares":
            deal = join.deal_own
            monkeypatch.setattr(join, "deal_own", lambda *given: (*deal(*given)[:2], wrong_result(deal(*given)[2])))
        made.owner("o2").join([0])
        with pytest.raises(error):
            await made.finished(NAMES[:3] * (lie != "shape"))

    played(story)


# A proposer that cheats


async def other_job(made: Round, change: Callable[[Any], Any] = lambda draft: draft, at: Any = None) -> None:
    """Submits a job of the proposer's own making, and shows it to the owners."""
    gatherer, client = made.gatherer(), at or made.client
    files = [gatherer.papers.joined(position) for position in range(len(gatherer.papers.names))]
    draft, tools = change(gatherer._draft(files)), client.proposer
    job = await tools.submitter.submit_unwrapped(draft)
    gatherer._tools, gatherer._client = tools, client
    draws = await gatherer._draws(job)
    put(made.folder, "job", encode(JobFile((await tools.submitter.keys.of(job)).body, draft.module, draws)))


def with_program(draft: Any, change: Callable[[Gathering], Gathering]) -> Any:
    code = encode(change(decode(draft.module, Gathering)))
    program = replace(draft.program, digest=blob_digest(code), size_bytes=len(code))
    return dataclasses.replace(draft, module=code, program=program)


def other_plan(gathering: Gathering) -> Gathering:
    plan = decode(gathering.proposal.plan, propose.Plan)
    return replace(gathering, proposal=replace(gathering.proposal, plan=encode(replace(plan, outputs=(0, 7, 9)))))


def forged_consent(gathering: Gathering) -> Gathering:
    *others, last = gathering.consents
    return replace(gathering, consents=(*others, replace(last, signature=others[0].signature)))


CHEATS: dict[str, tuple[Callable[[Any], Any], str]] = {
    "plan": (
        lambda draft: with_program(draft, other_plan),
        "proposal: the submitted job contains a different proposal",
    ),
    "least": (
        lambda draft: with_program(draft, lambda one: replace(one, proposal=replace(one.proposal, least=2))),
        "proposal: the submitted job contains a different proposal",
    ),
    "few": (lambda draft: with_program(draft, lambda one: replace(one, consents=one.consents[:2])), "too few"),
    "twice": (lambda draft: with_program(draft, lambda one: replace(one, consents=one.consents[:1] * 3)), "twice"),
    "operators": (lambda draft: dataclasses.replace(draft, demands=replace(draft.demands, operators=())), "operators"),
    "ledger": (
        lambda draft: dataclasses.replace(draft, demands=replace(draft.demands, allow=("own-sequencer",))),
        "allow",
    ),
    "forged": (lambda draft: with_program(draft, forged_consent), "signature: the signature does not verify"),
    "recipient": (lambda draft: draft, "requester"),
}


@pytest.mark.parametrize("cheat", CHEATS)
@pytest.mark.slow
def test_an_owner_gives_no_key_to_another_job_than_it_signed(cheat: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        made = await joined_average(world, 3, 3)
        with monkeypatch.context() as node_helps:
            public = type(made.gatherer()._draft([]).tier.public)
            node_helps.setattr(public, "owners", lambda *_: ())
            node_helps.setattr(type(made.client.proposer.submitter), "_require_members", lambda *_: asyncio.sleep(0))
            await other_job(made, CHEATS[cheat][0], world.customers[cheat == "recipient"])
        with pytest.raises(errors.NotAsProposed, match=CHEATS[cheat][1]):
            made.owner("o0").give_keys()
        assert not (made.folder / "o0.keys").exists()

    played(story, nodes=2)


def test_an_owner_checks_the_draw_and_gives_its_keys_once() -> None:
    async def story(world: World) -> None:
        made = await joined_average(world, 3, 2)
        await other_job(made)
        first = made.gatherer().papers.read("job", JobFile)
        await other_job(made)
        second = made.gatherer().papers.read("job", JobFile)
        roster = second.draws.rosters[0]
        reordered = replace(second.draws, rosters=(replace(roster, entries=roster.entries[::-1]),))
        for draws in (first.draws, reordered, replace(second.draws, offers=()), replace(second.draws, draws=())):
            put(made.folder, "job", encode(replace(second, draws=draws)))
            with pytest.raises(errors.NotAsProposed):
                made.owner("o0").give_keys()
        put(made.folder, "job", encode(first))
        assert made.owner("o0").give_keys() == made.owner("o0").give_keys() == body_digest("job", first.job).hex()
        put(made.folder, "job", encode(second))
        with pytest.raises(errors.KeysGiven):
            made.owner("o0").give_keys()

    played(story)


async def with_keys_of(made: Round, subsets: list[list[str]]) -> str:
    """The proposer gives each place the keys of the owners that it likes."""
    await made.drawn()
    job = (await made.client.list())[0].job
    for name in made.gatherer().papers.names:
        made.owner(name).give_keys()
    papers = made.gatherer().papers
    own = await made.client.proposer.submitter.own_wraps(bytes.fromhex(job), papers.read("job", JobFile).draws)
    wraps = []
    for place, (one, subset) in enumerate(zip(own.wraps, subsets, strict=True)):
        given = (papers.last_word(at).wraps[place] * (name in subset) for at, name in enumerate(papers.names))
        wraps.append(replace(one, sealed=encode(OwnerKeys(one.sealed, tuple(given)))))
    await made.client.proposer.courier.ask(endpoints.wrap, Wraps((replace(own, wraps=tuple(wraps)),)))
    return job


async def left_for_the_proposer(made: Round, job: str) -> tuple[list[bytes], list[bytes]]:
    """The shares of the result and the records that it can open, whether the session failed or not."""
    await made.client.wait_settled(job)
    sessions, keys = made.client.shares, await made.client.proposer.submitter.keys.of(bytes.fromhex(job))
    claims, get = await sessions._claims(keys.job_id), made.client.proposer.courier.get
    sealed = {one.result_digest: at for at, one in claims.items()}
    held = [computer for name, computer in made.world.computers.items() if name.startswith("p")]

    async def from_any_member(digest: bytes) -> bytes:
        return next(filter(None, [await computer.node.ports.blobs.get(digest) for computer in held]), b"")

    results = await sessions._opened(
        keys, "result", {at: one for one, at in sealed.items()}, from_any_member, unchecked=True
    )
    logs = await sessions._opened(keys, "log", {at: one.log_digest for at, one in claims.items()}, get)
    return list(results.values()), list(logs.values())


@pytest.mark.slow
@pytest.mark.parametrize("subsets", [[NAMES[:2]] * 3, [NAMES[:4], NAMES[:4], NAMES[:3]]], ids=["too few", "different"])
def test_operators_refuse_too_few_owners_and_different_ones(subsets: list[list[str]]) -> None:
    async def story(world: World) -> None:
        made = await joined_average(world, 4, 3)
        job = await with_keys_of(made, subsets)
        view = await made.client.wait_settled(job)
        assert view.outcome != "success"
        assert not any((await left_for_the_proposer(made, job))[0])

    played(story)


@pytest.mark.slow
def test_places_that_got_other_owners_share_no_seed_and_keys_open_in_one_agreement() -> None:
    async def story(world: World) -> None:
        made = await joined_average(world, 4, 3)
        job = await with_keys_of(made, [NAMES[:4]] * 3)
        await made.client.wait_settled(job)
        state, program = state_of(world, job), made.gatherer().papers.read("job", JobFile).program
        wrap = state.wraps[1]
        (member,) = (one for one in world.computers.values() if one.node_id == wrap.member)
        place, keys = (
            Place(wrap.member, state.agreement_id, member.role._seal_key, 2, program),
            decode(wrap.sealed, OwnerKeys),
        )
        blob, opens = (
            await made.client.proposer.courier.get(state.value.input_of(2)),
            tier_of(state.value.core).member.open,
        )
        fewer = encode(replace(keys, owners=(b"", *keys.owners[1:])))
        assert opens(state.value, place, wrap.sealed, blob).seeds[3] != opens(state.value, place, fewer, blob).seeds[3]
        proposer = tier_of(state.value.core).owner.dealing(await made.client.proposer.submitter.keys.of(state.job_id))
        assert opens(state.value, place, wrap.sealed, blob).seeds[3] != proposer.pair_seeds[2, 3]
        with pytest.raises(errors.BadSeal):
            opens(state.value, place._replace(agreement=bytes(32)), wrap.sealed, blob)

    played(story)


@pytest.mark.slow
def test_after_a_lie_of_one_operator_the_proposer_gets_no_share_and_no_digest_of_a_message() -> None:
    async def story(world: World) -> None:
        made = await joined_study(world)
        world.computers["p00"].role.plugin(PartyHost).workers.attempt = lying(LIARS["additive_error"])
        with pytest.raises(errors.SessionFailed):
            await made.finished(["b"], LEFT)
        shares, logs = await left_for_the_proposer(made, (await made.client.list())[0].job)
        assert len(shares) == len(logs) == 3
        assert not any(shares)
        assert {decode(log, SessionRecord).lines for log in logs} == {()}

    played(story)


@pytest.mark.slow
def test_the_same_numbers_go_to_a_second_proposal_only_by_name() -> None:
    async def story(world: World) -> None:
        first, second = await joined_study(world), await Round(world, "second").of_study()
        with pytest.raises(errors.RevealingPlan, match="subtracting the two results could reveal it"):
            second.owner("b").join(RIGHT)
        second.owner("b").join(RIGHT, [join.REPEATED])
        (second.folder / "b.joined").write_bytes((first.folder / "b.joined").read_bytes())
        with pytest.raises(errors.BadCommitment, match="another proposal"):
            await second.gatherer().gather(LEFT, 0)
        with pytest.raises(errors.BadProposal, match="does not list your key"):
            second.owner("stranger")
        with pytest.raises(errors.BadProposal, match="was not created with your keys"):
            Gatherer(world.customers[1], second.folder)
        third = await Round(world, "third").propose(propose.study_of(study), ["b"], hours=0.001)
        await asyncio.sleep(4)
        with pytest.raises(errors.BadProposal, match="expired"):
            third.owner("b").join(RIGHT, [join.REPEATED])

    played(story, nodes=2)


@pytest.mark.slow
def test_no_changed_byte_of_a_file_is_taken_or_ends_a_process() -> None:
    async def story(world: World) -> None:
        made, dice = await joined_study(world), world.town.dice("bytes")
        await made.drawn(LEFT)
        papers = made.gatherer().papers
        readers = {"proposal": lambda: made.owner("b"), "b.joined": lambda: papers.joined(1)}
        readers |= {"a.keys": lambda: papers.last_word(0), "job": made.owner("b").give_keys}
        for name, read in readers.items():
            whole, taken = (made.folder / name).read_bytes(), 0
            for _ in range(sample(15, large=150)):
                at = dice.randrange(len(whole))
                (made.folder / name).write_bytes(
                    whole[:at] + bytes([whole[at] ^ 1 << dice.randrange(8)]) + whole[at + 1 :]
                )
                try:
                    taken += bool(read())
                except errors.QuorateError:
                    continue
            (made.folder / name).write_bytes(whole)
            assert not taken or name == "job", name  # the evidence of a draw has keys that the check does not need
        assert (await made.finished(["b"])).value == PRODUCT

    played(story)


# Training


@pytest.mark.slow
def test_noise_has_the_size_that_epsilon_asks_for_and_the_account_refuses() -> None:
    async def story(world: World) -> None:
        made = await Round(world).of_average(4, 4, 1000, clip=1, epsilon=8)
        for name in NAMES[:4]:
            made.owner(name).join(np.eye(1000)[0] * 10**6)
        assert "epsilon 8 and delta 1e-05" in made.owner("o0").reading.lines["reveals"]
        total = 4 * (await made.finished(NAMES[:4])).value
        assert abs(total[0] - 4) < 9, "each vector was shortened to length 1"
        assert total[1:].std() == pytest.approx(2 * 0.6002, rel=0.15), "Balle and Wang, for a sensitivity of 2"
        again = await Round(world, "again").of_average(4, 4, 2, clip=1, epsilon=8)
        with pytest.raises(errors.BudgetSpent, match=r"\(epsilon\) to 12\.3"):
            again.owner("o0").join([1, 0])
        assert again.owner("o0").epsilon_spent == pytest.approx(8)

    played(story)


@pytest.mark.slow
@pytest.mark.parametrize("model", ["logistic", "network"])
def test_three_owners_train_nearly_the_pooled_model(model: str) -> None:
    example = runpy.run_path(str(ROOT / "examples/owners/federated.py"))
    tables, trained, loss = (
        [example["invented_rows"](site, model) for site in example["SITES"]],
        *map(example.get, ("trained", "loss")),
    )
    everybody = [np.concatenate(columns) for columns in zip(*tables, strict=True)]

    async def story(world: World) -> None:
        weights = first = example["first_weights"](model)
        for number in range(6):
            made = await Round(world, f"round {number}").of_average(3, 3, len(first), range=(-50, 50))
            for name, rows in zip(NAMES, tables, strict=False):
                made.owner(name).join(trained(weights, *rows, 40))
            weights = (await made.finished(NAMES[:3])).value
        pooled = loss(trained(first, *everybody, 240), *everybody)
        assert loss(weights, *everybody) < 1.02 * pooled < 0.7 * loss(first, *everybody)

    played(story)


@pytest.mark.slow
def test_the_same_cells_with_another_decimal_mark_are_other_numbers(tmp_path: Path) -> None:
    (path := tmp_path / "own.csv").write_text("id;y\n" + "".join(f"{key};1.000\n" for key in RIGHT["id"]))

    async def story(world: World) -> None:
        made = await Round(world).of_study()
        made.owner("b").join(qs.table(path, decimal="."))
        with pytest.raises(errors.InvalidField, match="joined this proposal with different data"):
            made.owner("b").join(qs.table(path, decimal=","))

    played(story)
