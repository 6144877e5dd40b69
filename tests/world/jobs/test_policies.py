"""A policy is asked before a job starts, for each offer, at the provider and at the APIs."""

from __future__ import annotations

import asyncio
import os
import time
from dataclasses import replace
from functools import partial

import pytest
from tests.products.contracts.world.test_contract_calls import KEEPER
from tests.support.policy_texts import ANYTHING, STAYS, authority, policy_text, rule, signed_order, signed_policy
from tests.world.market.holding import job_of, now_ms, operator
from tests.world.market.test_placing import owner, reverse
from tests.world.network.tenants import person, raw, restart
from tests.world.products.offices import FILES, Office, step
from tests.world.simulation.customers import InnerDoor
from tests.world.simulation.guests import SLOTS
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.access.caller import OF_AGENT, ROLES, Caller
from quorate.api import endpoints
from quorate.api.endpoints.policies import adopt_policy
from quorate.client.credentials.store import CredentialStore
from quorate.client.draft import Draft
from quorate.client.keys.keyring import Keyring
from quorate.crypto.digests import blob_digest
from quorate.crypto.vault import Vault
from quorate.errors import BadText, JobError, NotAllowed, PolicyRefused, QuorateError, QuotaReached
from quorate.home.trust_store import TrustStore
from quorate.model.job_parts.job_labels import labels_of
from quorate.model.responses.audit_views import RerunOrder
from quorate.model.responses.policy_views import PolicyText, PolicyTrial
from quorate.model.submission import Await
from quorate.model.users.grant import did_of
from quorate.node.roles.provider.blob_readers import ANYBODY, add_reader
from quorate.policy.rulebook import Rulebook
from quorate.products.clauses.api.audits import rerun_step
from quorate.products.clauses.api.credentials import add_credential_file
from quorate.products.clauses.api.policies import check_policy, try_policy
from quorate.products.clauses.rules.log_entries import StepJudged, StepSubmitted, TextPublished
from quorate.texts.signed import read_signed, sign

NOT_P00 = rule("not operator-0", deny='offer.operator == "operator-0"')


def labelled(draft: Draft, **labels: str) -> Draft:
    return replace(draft, labels=labels_of(labels))


async def stand(world: World, *rules: str, version: int = 1, head: str = "") -> None:
    await world.customers[0].policies.adopt(signed_policy(policy_text(*rules, version=version, head=head)))


async def members(world: World, draft: Draft) -> set[str]:
    """All who could have been drawn."""
    client = world.customers[0]
    job = await client.submit(draft)
    assert (await client.wait(job)).ok
    return {world._names[entry.provider] for entry in (await client.receipt(job)).roster.entries}


def cabinet(world: World, name: str) -> CredentialStore:
    Keyring(world._folder / name).begin(authority(name), Vault.generate(os.urandom))
    issued_ms = min(now_ms(world), time.time_ns() // 1_000_000)  # the library refuses a date after its own today
    return CredentialStore(world._folder, name, lambda: issued_ms)


async def certified(world: World, regions: dict[str, str]) -> tuple[CredentialStore, dict[str, str]]:
    ministry, ids = cabinet(world, "ministry"), {}
    world.nodes[0].role.presentations.folder = TrustStore(world._folder)
    for name, region in regions.items():
        provider = world.computers[name].role
        ids[name] = ministry.issue("node", did_of(provider.node.node_id), {"region": region}).id
        ministry.present(ids[name], ["region"])
        (shown,) = (one.encode() for one in ministry.folder.shown(did_of(provider.node.node_id)))
        await provider.node.ports.blobs.put_many([shown])
        add_reader(provider.node.expiry_index, ANYBODY, [blob_digest(shown)])
        provider.node.put(partial(provider.publisher.offer_credentials, (blob_digest(shown),)))
    await asyncio.sleep(15)
    return ministry, ids


@pytest.mark.slow
def test_restricted_data_stays_with_certified_providers_and_never_goes_elsewhere() -> None:
    pytest.importorskip("openvc")

    async def story(world: World) -> None:
        client = world.customers[0]
        ministry, ids = await certified(world, {"p00": "TG", "p01": "TG", "p02": "TG", "p03": "DE"})
        await stand(world, ANYTHING, rule("stays in TG", deny=STAYS), head=f'issuers = ["{ministry.issuer().issuer}"]')
        secret = labelled(world.draft(b"abc", private=True), data_class="restricted")
        assert len(await members(world, world.draft(b"abc", private=True))) == 5
        assert await members(world, secret) == {"p00", "p01", "p02"}
        told = await client.explain((await client.list())[0].job)
        assert [one.rule for one in told.removed] == ['policy "stays in TG"'] * 2
        assert any('2 of 5 providers left out by togo@1, rule "stays in TG"' in one.text for one in told.notes)
        ministry.revoke(ids["p02"])
        with pytest.raises(QuorateError, match='rule policy "stays in TG" removed 3'):
            await client.run(secret)

    play(story, providers=5)


@pytest.mark.slow
def test_every_way_to_buy_keeps_to_the_policy() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        call = Job.builder().call(await client.contract(await client.deploy(KEEPER)), "keep").build()
        await client.channels.open("p00", 1_000_000)
        assert await members(world, world.draft(b"abc", "trust", private=True)) == {"p00"}
        await stand(world, ANYTHING, NOT_P00)
        await restart(world)
        for draft in (world.draft(b"abc", "trust", private=True), job_of(b"abc", "auction"), world.draft(b"abc")):
            assert "p00" not in await members(world, draft)
        with pytest.raises(PolicyRefused, match="the ledger draws"):
            await client.submit(call)
        spares = rule("not operator-0", deny='!job.drawn_by_ledger && offer.operator == "operator-0"')
        await stand(world, ANYTHING, spares, version=2)
        assert (await client.run(call)).ok

    play(story, providers=4)


@pytest.mark.parametrize("way", ["friend", "reserved"])
@pytest.mark.slow
def test_a_friend_or_a_reservation_gets_no_job_that_the_policy_keeps_from_it(way: str) -> None:
    async def story(world: World) -> None:
        client, not_there = world.customers[0], rule("not there", deny='job.purpose == "ads"', at="offer")
        if way == "friend":
            await operator(world, "p00").add_friend("node0", free=True)
        else:
            await client.reservations.add(now_ms(world) + 1_800_000, now_ms(world), 1)
        await stand(world, ANYTHING, not_there)
        assert (await client.run(job_of(b"abc", way))).paid_micro == 0
        with pytest.raises(QuorateError, match="not there"):
            await client.run(labelled(job_of(b"abc", way), purpose="ads"))
        assert [one.state for one in await client.list()].count("completed") == 1

    play(story, providers=1)


@pytest.mark.slow
def test_a_policy_can_keep_a_job_from_the_own_machine() -> None:
    async def story(world: World) -> None:
        client = owner(world)
        await stand(world, ANYTHING, rule("no ads here", deny='job.here && job.purpose == "ads"'))
        assert (await client.run(reverse(b"abc").build())).paid_micro == 0
        with pytest.raises(PolicyRefused, match='rule "no ads here"'):
            await client.run(labelled(reverse(b"abc").build(), purpose="ads"))
        assert (await client.run(labelled(reverse(b"abc").away().build(), purpose="ads"))).paid_micro
        assert len(await client.list()) == 2

    play(story, providers=3, both=1)


def test_the_client_gives_no_key_to_a_member_that_its_node_should_have_left_out() -> None:
    async def story(world: World) -> None:
        await stand(world, ANYTHING, NOT_P00)
        world.nodes[0].role.node.policies.book = Rulebook()
        with pytest.raises(PolicyRefused, match=r'member \w+ is refused by togo@1, rule "not operator-0"'):
            await world.customers[0].submit(world.draft(b"abc", private=True))
        await asyncio.sleep(5)
        assert not world.computers["p00"].role.leases.live
        assert (await world.customers[0].list())[0].state == "cancelled"

    play(story, providers=3)


def test_a_refused_job_never_starts_and_a_shadow_policy_only_records() -> None:
    async def story(world: World) -> None:
        client, ads = world.customers[0], labelled(world.draft(b"abc", "trust"), purpose="ads")
        rules = ANYTHING, rule("no ads", deny='job.purpose == "ads"')
        await stand(world, *rules, head="shadow = true")
        job = await client.submit(ads)
        assert (await client.wait(job)).ok
        assert any(
            'in shadow mode: refused by togo@1, rule "no ads"' in one.text for one in (await client.explain(job)).notes
        )
        await stand(world, *rules, version=2)
        for deed in (client.quote(ads), client.submit_many([world.draft(b"abc", "trust"), ads])):
            with pytest.raises(PolicyRefused, match='togo@2, rule "no ads"'):
                await deed
        assert len(await client.list()) == 1
        lines = [one.outcome for one in (await client.access.log(20)).lines if one.verb == "policy at start"]
        assert lines[0].startswith('refused by togo@2, rule "no ads"')

    play(story, providers=1)


def test_a_quota_limits_a_burst_until_an_order_raises_it() -> None:
    async def story(world: World) -> None:
        client, long = world.customers[0], labelled(job_of(b"long 40"), region="TG")
        await client.policies.adopt(signed_policy(policy_text(ANYTHING, head="quota = { TG = 1 }", of="abc"), "ab"))
        with pytest.raises(QuotaReached):
            await client.submit_many([long, long])
        first = await client.submit(long, "first")
        assert await client.submit(long, "first") == first
        with pytest.raises(QuotaReached, match="quota of TG: 1 at once") as full:
            await client.submit(long)
        assert full.value.retry_after_s
        await client.submit(labelled(long, region="BJ"))
        await client.policies.adopt(signed_order(now_ms(world) + 5_000, "ac"))
        await client.submit(long)
        await asyncio.sleep(5)
        with pytest.raises(QuotaReached):
            await client.submit(long)
        await asyncio.sleep(120)
        await client.submit(long)

    play(story, providers=2)


@pytest.mark.slow
def test_under_an_order_stoppable_jobs_give_way_and_go_on_from_their_saves() -> None:
    async def story(world: World) -> None:
        client, slow = world.customers[0], labelled(job_of(b"long 40 saves", "stoppable"), region="TG")
        firm = replace(labelled(job_of(b"long 20"), region="TG"), proof=slow.proof)
        head = f"quota = {{ TG = {SLOTS - 1} }}"
        await client.policies.adopt(signed_policy(policy_text(ANYTHING, head=head, of="abc"), "ab"))
        running = asyncio.gather(*(client.run(slow) for _ in range(SLOTS - 1)))
        await asyncio.sleep(10)
        with pytest.raises(QuotaReached):
            await client.submit(firm)
        await client.policies.adopt(signed_order(now_ms(world) + 600_000, "ac", f"TG = {SLOTS}"))
        await client.submit_many([firm] * SLOTS)
        for more in (firm, slow):
            with pytest.raises(QuotaReached):
                await client.submit(more)
        assert {(one.decrypt(), len(one.earlier)) for one in await running} == {(b"so far sevas 04 gnol", 1)}

    play(story, providers=1)


@pytest.mark.slow
def test_a_provider_refuses_by_its_own_policy() -> None:
    async def story(world: World) -> None:
        client, draft = world.customers[0], world.draft(b"abc", "trust")
        own = signed_policy(policy_text(ANYTHING, rule("no ads", deny='job.purpose == "ads"'), name="house"))
        await InnerDoor(world.computers["p00"]).ask(adopt_policy, own.to_bytes())
        await restart(world, "p00")
        assert (await client.run(draft)).ok
        job = await client.submit(labelled(draft, purpose="ads"))
        with pytest.raises(JobError):
            await client.wait(job)
        assert 'its policy house@1, rule "no ads"' in (await client.explain(job)).members[0].said

    play(story, providers=1)


@pytest.mark.slow
def test_the_doors_ask_who_may_read_which_result() -> None:
    async def story(world: World) -> None:
        ann, ben = await person(world, "ann", "research"), await person(world, "ben", "clinic")
        only_keys = rule("no tokens", deny='job.data_class == "restricted" && reader.via != "session"')
        await stand(world, ANYTHING, only_keys)
        job = await ann.client.submit(labelled(world.draft(b"abc", "trust"), data_class="restricted"))
        assert (await ann.client.wait(job)).decrypt() == b"cba"
        waiting = Await((bytes.fromhex(job),), 0, final=False, results=True)
        asks = [
            (verb, endpoints.JobName(job[:8])) for verb in (endpoints.result, endpoints.receipt, endpoints.job_secrets)
        ]
        for tenant in ("research", ""):
            token = await world.customers[0].access.new_token(
                f"ci{tenant}", ["jobs:read", "results:read"], tenant=tenant
            )
            door = InnerDoor(world.nodes[0], token=token.token, tcp=True)
            for verb, ask in (*asks, (endpoints.live, endpoints.LogPlace(job)), (endpoints.wait, waiting)):
                with pytest.raises(NotAllowed, match='togo@1, rule "no tokens"'):
                    await door.ask(verb, ask)
            assert (await door.ask(endpoints.status, endpoints.JobName(job))).ended
        assert (await raw(ben.door, endpoints.result, endpoints.JobName(job))).status == 404

    play(story, providers=1)


@pytest.mark.slow
def test_a_person_reads_a_result_only_while_a_trusted_issuer_vouches_for_that_person() -> None:
    pytest.importorskip("openvc")

    async def story(world: World) -> None:
        ann, ben = await person(world, "ann", "clinic"), await person(world, "ben", "clinic")
        anns, bens = (did_of(one.key.identity.node_id) for one in (ann, ben))
        ministry, forger, doctor = cabinet(world, "ministry"), cabinet(world, "forger"), {"role": "doctor"}
        world.nodes[0].role.node.policies.of_person = TrustStore(world._folder).of_person
        job = endpoints.JobName((await ann.client.run(world.draft(b"abc", "trust"))).job)
        doctors = rule("doctors", deny='!has(reader.proven.role) || reader.proven.role != "doctor"')
        await stand(world, ANYTHING, doctors, head=f'issuers = ["{ministry.issuer().issuer}"]')

        async def who_reads() -> list[bool]:
            return [(await raw(one.door, endpoints.result, job)).status == 200 for one in (ann, ben)]

        forger.issue("person", bens, doctor)
        ministry.issue("node", bens, doctor)
        licence = ministry.issue("person", anns, doctor)
        assert await who_reads() == [True, False]
        (damaged := ministry.folder.path / "other.list").write_bytes(b"it may have a revocation")
        assert await who_reads() == [False, False]
        damaged.unlink()
        ministry.revoke(licence.id)
        with pytest.raises(NotAllowed, match='togo@1, rule "doctors"'):
            await ann.door.ask(endpoints.result, job)

    play(story, providers=1)


TWO_STEPS = step("flood") + step("loss", "steps.flood", "private = true")


async def publish(office: Office, *rules: str, version: int = 1, head: str = "") -> None:
    text = signed_policy(policy_text(*rules, version=version, head=head, of="abc"), "ab")
    await office.publish(text.to_bytes())


def test_a_step_after_a_refused_one_never_starts_and_old_decisions_can_be_made_again() -> None:
    async def story(world: World) -> None:
        office, no_floods = await Office(world).start(), rule("no floods", deny='job.step == "flood"')
        picky = rule("not operator-0", deny='job.data_class == "restricted" && offer.operator == "operator-0"')
        await office.enact(TWO_STEPS)
        await publish(office, ANYTHING, picky)
        await publish(office, ANYTHING, no_floods, version=2, head="shadow = true")
        case = await office.ended("first")
        assert case.state == "done"
        assert ("4 of 5 providers", '1 left out: "not operator-0"') in [(one.what, one.how) for one in case.lines]
        first = office.entries(StepJudged)[0]
        assert (first.policy, first.shadow) == ("togo@1", ('refused by togo@2, rule "no floods"',))
        for rules, steps in (((picky,), []), ((), ["loss"]), ((picky, no_floods), ["flood"])):
            found = await office.compare_policy(policy_text(ANYTHING, *rules, version=9))
            assert (found.decisions, [one.step for one in found.changes]) == (2, steps)
        with pytest.raises(BadText):
            await office.compare_policy(b"policy")
        await publish(office, ANYTHING, no_floods, version=3)
        assert (await office.ended("second")).state == "denied"
        assert len(office.entries(StepSubmitted)) == len(await world.customers[0].list()) == 2
        last = office.entries(StepJudged)[-1]
        assert (last.step, last.allowed, last.policy, last.rule) == ("flood", False, "togo@3", "no floods")

    play(story, providers=5)


def test_a_policy_is_checked_and_tried_at_the_door_and_nothing_is_published() -> None:
    async def story(world: World) -> None:
        office, ads = await Office(world).start(), 'job.purpose == "ads"'
        text = policy_text(ANYTHING, rule("ads", allow=ads), rule("no ads", deny=ads)).decode()
        verdict = await office.ask(check_policy, PolicyText(text))
        assert verdict.conflicts == ('"no ads" overrules "ads" wherever that applies',)
        for purpose in ("ads", "floods"):
            found = await office.ask(try_policy, PolicyTrial(text, (f"job.purpose={purpose}",)))
            assert {one.allowed for one in found.places} == {purpose != "ads"}
        assert [one.at for one in found.places] == ["start", "offer", "provider", "read"]
        with pytest.raises(BadText, match="fails on a sample"):
            await office.ask(check_policy, PolicyText(policy_text(rule("odd", deny='job.replicas > "3"')).decode()))
        assert not office.entries(TextPublished)

    play(story, providers=1)


@pytest.mark.slow
def test_a_text_that_names_no_edition_stands_with_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    async def story(world: World) -> None:
        office, half = await Office(world).start(), rule("half", allow="job.replicas / 2 == 1")
        for version, head in enumerate(("", "conditions = 1", "conditions = 2"), 1):
            caplog.clear()
            text = policy_text(half, version=version, head=head)
            answers = (
                await office.ask(check_policy, PolicyText(text.decode())),
                await world.customers[0].policies.adopt(signed_policy(text)),
                await office.enact(step("flood"), version=version, top=head),
            )
            assert ["names no edition" in str(one.warnings) for one in answers] == [not head] * 3
            assert caplog.text.count("names no edition") == (0 if head else 2)

    play(story, providers=1)


@pytest.mark.slow
def test_a_step_waits_for_providers_and_for_its_quota_and_the_order_is_in_the_log() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(step("flood"))
        await publish(office, ANYTHING, rule("nobody", deny="true", at="offer"))
        case = (await office.report("first")).case
        await asyncio.sleep(20)
        assert '4 of 4 providers left out by togo@1, rule "nobody"' in str(await office.case(case))
        await publish(office, ANYTHING, version=2, head="quota = { TG = 0 }")
        await asyncio.sleep(60)
        assert "quota of TG: 0 at once" in str(await office.case(case))
        assert not office.entries(StepSubmitted)
        await office.publish((order := signed_order(now_ms(world) + 600_000, "bc")).to_bytes())
        assert (await office.wait(case)).state == "done"
        assert office.entries(TextPublished)[-1].digest == order.digest == office.entries(StepJudged)[-1].policies[-1]

    play(story, providers=4)


@pytest.mark.slow
def test_the_forks_of_a_clause_for_two_countries_live_side_by_side() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        togo = read_signed(office.clause(step("flood")), None)
        benin = togo.payload.replace(b'clause = "flood"', b'clause = "flood-bj"').replace(b'"TG"', b'"BJ"')
        for text in (togo, sign(togo.payload_type, benin, office.owner)):
            await office.publish(text.to_bytes(), FILES)
        await publish(office, ANYTHING, rule("not yet in BJ", deny='job.region == "BJ"'))
        ends = [await office.ended(region, region=region) for region in ("TG", "BJ")]
        assert [(one.clause, one.state) for one in ends] == [("flood@1", "done"), ("flood-bj@1", "denied")]

    play(story, providers=4)


@pytest.mark.slow
def test_a_token_gets_nothing_through_the_agent_that_the_node_would_refuse_it() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(TWO_STEPS)
        await publish(office, ANYTHING, rule("only ann", deny='reader.name != "ann"'))
        case = await office.ended("first")
        assert case.lines[-1].what == "mm 143"
        office.caller = Caller("ann", "token", OF_AGENT, None)
        assert (await office.case(case.case)).lines == case.lines
        office.caller = Caller("ben", "token", OF_AGENT, None)
        hidden = '(reading it is refused by togo@1, rule "only ann")'
        assert (await office.case(case.case)).lines[-1].what == hidden
        with pytest.raises(NotAllowed, match="only ann"):
            await office.ask(rerun_step, RerunOrder(case.case, "loss", 0, "once"))
        assert hidden in [line.what for line in (await office.rewind(case.case, "loss", "to see it")).lines]
        with pytest.raises(NotAllowed, match="only ann"):
            await office.export(case.case, ["loss.output"])
        with pytest.raises(NotAllowed, match="node:operate"):
            await office.publish(signed_policy(policy_text(rule("never", deny="true"), name="lock")).to_bytes())
        office.caller = Caller("ben", "token", ROLES["operator"], None)
        with pytest.raises(NotAllowed, match="set the keys of a did:web"):
            await office.ask(add_credential_file, b' {"id": "did:web:insurer.example"}')

    play(story, providers=4)
