"""Jobs in simulated enclaves: who gets a key, what is refused, and what restarts, losses and liars do to them."""

from __future__ import annotations

import asyncio
import dataclasses
import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace
from tests.support.long_mode import sample, seeds
from tests.world.simulation.enclaves import enclave_draft
from tests.world.simulation.weather import Weather
from tests.world.simulation.wire import Meddler
from tests.world.simulation.world import World, play

from quorate import errors
from quorate.api import endpoints
from quorate.attestation.simulated_chip import SimulatedChip
from quorate.client.client import Client
from quorate.client.keys.keyring import Keyring, pseudonym_folder
from quorate.crypto.wrapping import SealKey, unwrap
from quorate.enclave.launcher import Launcher
from quorate.enclave.measurement import PACKAGE, own_code
from quorate.jobs.requester.state import JobState
from quorate.model.enclave import EnclaveChallenge, EvidenceOrder, GatheredEvidence, MemberEvidence
from quorate.model.offer import SIM_ENCLAVE, TierPrice
from quorate.model.serialization.codec import decode, encode
from quorate.model.signing.signed_statements import Envelope
from quorate.model.submission import JobWraps, MemberWrap, Wraps
from quorate.model.units import DAY_MS, Millis, NodeId
from quorate.node.roles.provider.enclave import WAITING_MAX
from quorate.privacy.enclave_evidence import binding_of
from quorate.privacy.tiers.sealed import input_info
from quorate.receipt.verify import check

in_enclaves = partial(play, enclaves=True, providers=3)
LONG = b"long 50 seconds"


def state_of(world: World, job: str = "") -> JobState:
    node = world.nodes[0].role
    return node.history.get(bytes.fromhex(job)) if job else next(iter(node.jobs.live.values()))


def name_of(world: World, member: NodeId) -> str:
    return next(name for name, computer in world.computers.items() if computer.node_id == member)


def launcher_of(world: World, name: str) -> Launcher:
    return world.computers[name].role.enclave.launcher


async def first_at_work(world: World, given: bytes = LONG) -> tuple[str, str]:
    """A job with one member, and the name of that member two seconds into its run."""
    job = await world.submit(enclave_draft(given))
    await asyncio.sleep(2)
    return job, name_of(world, state_of(world, job).current.slots[0].member)


async def lost_places(world: World, job: str, given: bytes = LONG) -> list[str]:
    """Why members lost their places in a job that still ends well, with a valid receipt."""
    assert await world.result(job) == given[::-1]
    report = check(await world.customers[0].receipt(job), network=world.town.network)
    assert report.outcome == "valid_simulated", report.line
    return [slot.gone for past in state_of(world, job).rounds for slot in past.slots if slot.gone]


def changing(change: Callable[[NodeId, MemberEvidence], MemberEvidence | None]) -> Meddler:
    """What members send as evidence becomes what `change` makes of it."""

    def meddle(source: NodeId, target: NodeId, envelope: bytes) -> bytes:
        opened, kept = decode(envelope, Envelope), []
        for said in opened.plain:
            if said.noun != "member_evidence":
                kept.append(said)
            elif found := change(source, decode(said.body, MemberEvidence)):
                kept.append(replace(said, body=encode(found)))
        return encode(replace(opened, plain=tuple(kept)))

    return meddle


def resigned(world: World, found: MemberEvidence, **other: Any) -> MemberEvidence:
    """Evidence that a chip has really signed, but with another `code`, `program`, `root_seed` or `debug`."""
    core = next(state for state in world.jobs.states.values() if state.value.core.privacy).value.core
    about, program = found.claim or found.nonce, other.pop("program", core.program.digest)
    data = binding_of(found.agreement, found.member, about, found.key, program).report_data()
    code, debug = other.pop("code", own_code()), other.pop("debug", False)
    chip = SimulatedChip(b"seed", core.started_ms - DAY_MS, **other)
    return replace(found, attestation=chip.attest(code, data, debug=debug))


@pytest.mark.parametrize(
    ("proof", "members"), [("attestation", 1), ("quorum", 3), ("trust", 1), ("rerun", 2)][: sample(2, large=4)]
)
@pytest.mark.slow
def test_a_job_runs_in_enclaves_and_only_their_keys_open_it(proof: str, members: int) -> None:
    async def story(world: World) -> None:
        sent: list[bytes] = []
        world.wire.taps.append(lambda source, target, envelope: sent.append(envelope))
        job = await world.submit(enclave_draft(b"a diagnosis", proof))
        assert await lost_places(world, job, b"a diagnosis") == []
        assert not any(b"a diagnosis" in envelope or b"sisongaid a" in envelope for envelope in sent)
        receipt, state = await world.customers[0].receipt(job), state_of(world, job)
        assert [bool(found.claim) for found in receipt.evidence] == [False] * members + [True] * members
        assert check(receipt, network=world.town.network).line.startswith("SIMULATED PARTS: sim-enclave. valid")
        assert any("SIMULATED enclave root" in line for line in receipt.trust)
        for wrap in state.wraps:
            key = world.computers[name_of(world, wrap.member)].role._seal_key
            with pytest.raises(errors.BadSeal):
                unwrap(key, wrap.sealed, input_info(state.value, state.agreement_id, wrap.member, key.public))
        again = state_of(world, await world.submit(enclave_draft(b"again", proof)))
        assert {found.key for found in again.evidence}.isdisjoint(found.key for found in state.evidence)
        assert again.evidence[0].nonce != state.evidence[0].nonce

    in_enclaves(story)


@pytest.mark.slow
def test_an_enclave_is_offered_without_a_premium_and_costs_other_jobs_nothing() -> None:
    async def story(world: World) -> None:
        offer = world.computers["p00"].role.publisher.offer
        assert SIM_ENCLAVE in offer.capabilities
        assert (offer.enclave.family, offer.enclave.measurement) == (SIM_ENCLAVE, own_code())
        assert offer.tiers == (TierPrice("enclave", 1000), TierPrice("padded", 1000))
        job = await world.submit(world.draft(b"abc", private=True))
        assert await world.result(job) == b"cba"
        assert check(await world.customers[0].receipt(job), network=world.town.network).outcome == "valid"
        assert not any(launcher_of(world, name).enclave for name in world.town.providers)

    in_enclaves(story)


@pytest.mark.slow
def test_an_enclave_ends_when_no_agreement_needs_its_keys() -> None:
    async def story(world: World) -> None:
        job, name = await first_at_work(world, b"abc")
        assert launcher_of(world, name).enclave
        await asyncio.sleep((state_of(world, job).terms.settle_by_ms - world.nodes[0].clock.now_ms()) / 1000 + 61)
        assert not any(launcher_of(world, name).enclave for name in world.town.providers)

    in_enclaves(story, providers=1, longest_s=10_000)


@pytest.mark.slow
def test_what_cannot_be_honoured_is_refused() -> None:
    async def story(world: World) -> None:
        good, client = enclave_draft(b"abc"), world.customers[0]
        for error, said, changes in (
            (errors.NoAttestedMachine, "no attested machine here", {"demands": replace(good.demands, allow=())}),
            (errors.ContradictoryOptions, "does not use an enclave", {"privacy": ()}),
            (errors.CohortTooLarge, "the code 0000", {"demands": replace(good.demands, enclave_code=bytes(48))}),
        ):
            with pytest.raises(error, match=said):
                await client.submit(dataclasses.replace(good, **changes))
        assert not any(state.agreement for state in world.jobs.states.values())

    in_enclaves(story)


@pytest.mark.slow
def test_the_users_own_rules_refuse_a_family_or_its_firmware() -> None:
    async def story(world: World) -> None:
        rules = world._folder / "enclaves.toml"
        rules.write_text('refuse = ["sim-enclave"]')
        with pytest.raises(errors.BrokenFamily):
            await world.customers[0].submit(enclave_draft(b"abc"))
        assert not world.jobs.states
        rules.write_text("[firmware.sim-enclave]\nmicrocode = 2")
        with pytest.raises(errors.OldFirmware):
            await world.customers[0].submit(enclave_draft(b"abc"))

    in_enclaves(story, providers=1)


@pytest.mark.slow
def test_the_rules_of_a_nodes_operator_hold_for_its_users(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        world.nodes[0].role.home = tmp_path
        await world.customers[0].run(enclave_draft(b"abc"))
        (tmp_path / "enclaves.toml").write_text('refuse = ["sim-enclave"]')
        with pytest.raises(errors.BrokenFamily):
            await world.customers[0].submit(enclave_draft(b"abc"))

    in_enclaves(story, providers=1)


def test_a_pseudonym_keeps_the_rules_of_its_owner(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        (tmp_path / "client").mkdir()
        (tmp_path / "client" / "identity.key").touch()
        (tmp_path / "enclaves.toml").write_text('refuse = ["sim-enclave"]')
        keyring = Keyring(tmp_path / pseudonym_folder("clinic"))
        with pytest.raises(errors.BrokenFamily):
            await Client(client.parties, client._draw_verifier, keyring, client.api).submit(enclave_draft(b"abc"))

    in_enclaves(story, providers=1)


def test_the_reader_of_a_receipt_verifies_the_evidence_again() -> None:
    async def story(world: World) -> None:
        jobs = [await world.submit(draft) for draft in (enclave_draft(b"long 3 s"), world.draft(b"abc", "trust"))]
        await asyncio.sleep(1)
        (first,) = state_of(world, jobs[0]).evidence
        bad = {name: lie(world, first) for name, (_, lie) in LIES.items() if name != "old evidence"}
        other_key = resigned(world, replace(first, key=SealKey(bytes(32)).public))
        await world.customers[0].wait_all(jobs)
        good, plain = [await world.customers[0].receipt(job) for job in jobs]
        final = good.evidence[1]
        other_claim = resigned(world, replace(final, claim=replace(final.claim, log_bytes=1)))
        wrong = [
            *((found, final) for found in bad.values()),
            *((), (first,), (first, first), (final, final), (first, final, final), (other_key, final)),
            (first, _flipped(world, final)),
            (first, other_claim),
        ]
        forged = [(9, replace(good, evidence=evidence)) for evidence in wrong]
        forged += [(9, replace(plain, evidence=good.evidence)), (14, replace(good, simulated=()))]
        forged.append((13, replace(good, trust=tuple(line for line in good.trust if "The root" not in line))))
        assert [check(receipt, network=world.town.network).step for _, receipt in forged] == [at for at, _ in forged]

    in_enclaves(story, providers=1)


def test_providers_without_an_enclave_get_no_such_job() -> None:
    async def story(world: World) -> None:
        assert world.computers["p00"].role.publisher.offer.enclave is None
        with pytest.raises(errors.CohortTooLarge, match="no provider offers sim-enclave"):
            await world.customers[0].submit(enclave_draft(b"abc"))

    play(story, providers=3)


# Before the wraps


@pytest.mark.slow
def test_a_member_that_never_answers_gets_no_key_and_the_others_do_the_job() -> None:
    async def story(world: World) -> None:
        world.wire.meddlers.append(
            changing(lambda who, found: None if who == state_of(world).order[0].provider else found)
        )
        job = await world.submit(enclave_draft(b"abc"))
        assert await lost_places(world, job, b"abc") == ["refused: the client has no evidence of its enclave"]
        assert [bool(wrap.sealed) for wrap in state_of(world, job).wraps] == [False, True, True]

    in_enclaves(story)


@pytest.mark.slow
def test_without_enough_evidence_the_job_is_cancelled_and_costs_nothing() -> None:
    async def story(world: World) -> None:
        mute = world.computers["p00"].node_id
        world.wire.meddlers.append(changing(lambda who, found: None if who == mute else found))
        with pytest.raises(errors.NoEvidence, match="2 of 3"):
            await world.customers[0].submit(enclave_draft(b"abc", "quorum"))
        await asyncio.sleep(5)

    (state,) = in_enclaves(story).jobs.states.values()
    assert (state.state, state.wraps, state.settled.paid_micro) == ("cancelled", (), 0)


def _replayed(world: World, found: MemberEvidence) -> MemberEvidence:
    return resigned(world, replace(found, nonce=bytes(32)))


def _flipped(world: World, found: MemberEvidence) -> MemberEvidence:
    report = bytearray(found.attestation.report)
    report[100] ^= 1
    return replace(found, attestation=replace(found.attestation, report=bytes(report)))


LIES: dict[str, tuple[type[Exception], Callable[[World, MemberEvidence], MemberEvidence]]] = {
    "its own key": (errors.OtherKey, lambda world, found: replace(found, key=SealKey(bytes(32)).public)),
    "old evidence": (errors.OtherNonce, _replayed),
    "old evidence, renamed": (
        errors.OtherNonce,
        lambda world, found: replace(_replayed(world, found), nonce=found.nonce),
    ),
    "other code": (errors.OtherMeasurement, partial(resigned, code=bytes(48))),
    "another program": (errors.OtherProgram, partial(resigned, program=bytes(32))),
    "another root": (errors.ForeignChain, partial(resigned, root_seed=b"mine")),
    "debug mode": (errors.DebugEnclave, partial(resigned, debug=True)),
    "a changed bit": (errors.AlteredEvidence, _flipped),
}


@pytest.mark.parametrize("lie", list(LIES)[: sample(4, large=len(LIES))])
@pytest.mark.slow
def test_a_lying_node_gets_no_key(lie: str) -> None:
    error, change = LIES[lie]

    async def story(world: World) -> None:
        desk = world.nodes[0].desk
        honest = desk.evidence

        async def lying(order: EvidenceOrder) -> GatheredEvidence:
            answer = await honest(order)
            return replace(answer, evidence=tuple(change(world, found) for found in answer.evidence))

        desk.evidence = lying
        with pytest.raises(error):
            await world.customers[0].submit(enclave_draft(b"abc"))

    (state,) = in_enclaves(story, providers=1).jobs.states.values()
    assert (state.state, state.wraps) == ("cancelled", ())


def test_a_node_cannot_pass_off_a_result_without_its_final_evidence() -> None:
    async def story(world: World) -> None:
        job = await world.submit(enclave_draft(b"abc"))
        assert await world.result(job) == b"cba"
        desk = world.nodes[0].desk
        outcome = desk.result(bytes.fromhex(job))
        (final,) = outcome.evidence
        for evidence in ((), (_flipped(world, final),), state_of(world, job).evidence):
            told = replace(outcome, evidence=evidence)
            with patch.object(desk, "result", return_value=told), pytest.raises(errors.EvidenceRefused):
                await world.result(job)

    in_enclaves(story, providers=1)


@pytest.mark.slow
def test_a_client_that_dies_or_meets_a_restarted_node_asks_again() -> None:
    async def story(world: World) -> None:
        world.wire.meddlers.append(changing(lambda who, found: None))
        dying = asyncio.ensure_future(world.customers[0].submit(enclave_draft(b"abc")))
        await asyncio.sleep(2)
        dying.cancel()
        state = state_of(world)
        bare = JobWraps(state.job_id, tuple(MemberWrap(entry.provider, b"a key") for entry in state.order), ())
        with pytest.raises(errors.InvalidField, match="evidence"):
            await world.customers[0].api.ask(endpoints.wrap, Wraps((bare,)))
        waiting = asyncio.gather(*(world.result(state.job_id.hex()) for _ in range(2)))
        await asyncio.sleep(2)
        await world.nodes[0].kill()
        world.wire.meddlers.clear()
        await world.nodes[0].start()
        assert await waiting == [b"cba", b"cba"]

    in_enclaves(story)


@pytest.mark.slow
def test_a_flood_of_nonces_is_bounded_and_crowds_nobody_out() -> None:
    async def story(world: World) -> None:
        target, flooder = world.computers["p00"], world.nodes[1].node

        def flood(turn: Any) -> None:
            for number in range(3 * WAITING_MAX):
                asked = EnclaveChallenge(number.to_bytes(32), bytes(32), bytes(32), Millis(2**62))
                turn.send(target.node_id, asked, after_save=False)

        flooder.put(flood)
        await asyncio.sleep(0.05)
        waiting = target.role.enclave._waiting
        assert 0 < len(waiting[flooder.node_id]) <= WAITING_MAX
        await world.submit(enclave_draft(b"abc"))
        assert flooder.node_id in waiting, "the honest nonce did not wait for the flood"
        assert launcher_of(world, "p00")._needed_until_ms <= target.clock.now_ms() + world.town.genesis.term_ms_max

    in_enclaves(story, providers=1, nodes=2)


# During the run


@pytest.mark.parametrize("given", [LONG, b"long 4 seconds"], ids=["at the interval", "at the end"])
@pytest.mark.slow
def test_a_node_whose_code_changes_is_drained_and_its_result_refused(given: bytes, tmp_path: Path) -> None:
    packages = {name: shutil.copytree(PACKAGE, tmp_path / name, ignore=_not_code) for name in ("p00", "p01")}

    async def story(world: World) -> None:
        job, name = await first_at_work(world, given)
        with (packages[name] / "enclave" / "inside.py").open("a") as code:
            code.write("print(opened)\n")
        await asyncio.sleep(12)
        provider = world.computers[name]
        assert provider.node.drain.state == "drained"
        assert await lost_places(world, job, given) == ["refused: the code of its enclave has changed"]
        assert provider.node_id not in {paid.account for paid in state_of(world, job).settled.payments}
        assert world.nodes[0].role.market.standing_offers() == 1

    in_enclaves(story, providers=2, packages=packages)


def _not_code(folder: str, names: list[str]) -> list[str]:
    return [name for name in names if name in ("__pycache__", "cli", "client", "dashboard", "doors", "node")]


HOSTS: dict[str, tuple[Callable[[World, MemberEvidence], MemberEvidence | None], str]] = {
    "other code": (
        partial(resigned, code=bytes(48)),
        "its enclave evidence is invalid: the enclave was started with other",
    ),
    "other code at the end": (
        lambda world, found: resigned(world, found, code=bytes(48)) if found.claim else found,
        "",
    ),
    "another enclave": (
        lambda world, found: resigned(world, replace(found, key=SealKey(bytes(32)).public)),
        "its enclave evidence is invalid: the client did not encrypt the input key",
    ),
    "no evidence": (lambda world, found: None, "its enclave did not respond to attestation challenges"),
    "old evidence": (_replayed, "its enclave did not respond to attestation challenges"),
    "none at the end": (lambda world, found: None if found.claim else found, ""),
    "another claim": (
        lambda world, found: resigned(world, replace(found, claim=found.claim and replace(found.claim, log_bytes=1))),
        "",
    ),
}


@pytest.mark.parametrize("way", list(HOSTS)[: sample(2, large=len(HOSTS))])
@pytest.mark.slow
def test_a_host_that_goes_on_with_wrong_evidence_has_its_result_refused(way: str) -> None:
    change, why = HOSTS[way]

    async def story(world: World) -> None:
        job, name = await first_at_work(world)
        liar = world.computers[name].node_id
        world.wire.meddlers.append(changing(lambda who, found: change(world, found) if who == liar else found))
        lost = await lost_places(world, job)
        assert [gone[: len(why)] for gone in lost] == ([why] if why else [])
        assert liar not in {copy.member for copy in (await world.customers[0].result(job)).outcome.delivered}

    in_enclaves(story, providers=2)


@pytest.mark.slow
@pytest.mark.parametrize("who", ["enclave", "member", "node"])
def test_after_a_restart_the_job_still_ends_well(who: str) -> None:
    """The key of an enclave dies with it, so a reserve takes the place."""

    async def story(world: World) -> None:
        job, name = await first_at_work(world)
        if who == "enclave":
            await launcher_of(world, name).enclave.close()
        else:
            computer = world.computers[name if who == "member" else "node0"]
            await computer.kill()
            await computer.start()
        assert await lost_places(world, job) == ([] if who == "node" else ["refused: its enclave has ended"])
        assert await world.result(await world.submit(enclave_draft(b"abc", "quorum"))) == b"cba"

    in_enclaves(story)


@pytest.mark.slow
def test_a_member_that_restarts_after_its_commitment_still_has_its_final_evidence() -> None:
    async def story(world: World) -> None:
        world.wire.meddlers.append(changing(lambda who, found: None if found.claim else found))
        job, name = await first_at_work(world, b"abc")
        await world.computers[name].kill()
        world.wire.meddlers.clear()
        await world.computers[name].start()
        assert await lost_places(world, job, b"abc") == []

    in_enclaves(story, providers=1)


def test_the_provider_sees_no_log_and_a_cancellation_stops_the_guest() -> None:
    async def story(world: World) -> None:
        job, name = await first_at_work(world, b"long 50 aloud")
        seen = await world.customers[0].live(job)
        assert (seen.stages, seen.log, seen.progress) == ("1 running", (), None)
        guests = launcher_of(world, name).enclave._engine
        assert guests._running
        await world.customers[0].cancel(job)
        assert not guests._running

    in_enclaves(story, providers=1)


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(2))
def test_lost_repeated_and_reordered_letters_spoil_no_job(seed: int) -> None:
    async def story(world: World) -> None:
        drafts = [
            enclave_draft(given, proof) for given in (b"abc", b"long 25 s") for proof in ("attestation", "quorum")
        ]
        jobs = await world.customers[0].submit_many(drafts)
        for job, draft in zip(jobs, drafts, strict=True):
            await lost_places(world, job, draft.input)

    weather = Weather(drop_per_mille=60, duplicate_per_mille=200, reorder_per_mille=200)
    in_enclaves(story, providers=6, seed=seed, weather=weather)
