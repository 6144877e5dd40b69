"""Tenants at a real node: joining and paying, what they cannot learn of each other, and their quotas."""

from __future__ import annotations

import asyncio
from unittest.mock import patch

import pytest
from msgspec.structs import replace
from tests.world.network.endpoint_rows import CONTRACT
from tests.world.network.tenants import CREDITS_MICRO, join, key_of, later, person, raw, restart
from tests.world.simulation.customers import InnerDoor
from tests.world.simulation.world import World, play

from quorate import Job, errors
from quorate.access import tenants as tenant_rules
from quorate.access.limits import BURST_S, require_within
from quorate.api import endpoints
from quorate.api.endpoints import BlobName, JobName, NamedBlob, access, monitoring
from quorate.api.endpoints.data_sets import DataLabel, held_data, hold_data, release_data
from quorate.api.error_codes import error_of
from quorate.cli.jobs.job_ids import job_named
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.digests import blob_digest
from quorate.model.responses.access_views import Quotas, QuotaUse, TenantInvitationOrder
from quorate.model.responses.views import Ids
from quorate.node.access import tenant_registry
from quorate.node.roles.requester import data_sets

SETTLED_S = 5


@pytest.mark.slow
def test_a_newcomer_pays_a_private_job_with_credits_from_the_pool() -> None:
    async def story(world: World) -> None:
        owner = world.customers[0]
        before = (await owner.account()).balance_micro
        ann, viewer = await person(world, "ann", "research"), await person(world, "vic", "research", "viewer")
        await restart(world, "sequencer")
        job = await ann.client.submit(world.draft(b"abc", private=True))
        assert (await ann.client.wait(job)).decrypt() == b"cba"
        await asyncio.sleep(SETTLED_S)
        paid = (await viewer.client.status(job[:8])).paid_micro
        assert (await ann.client.account()).balance_micro == CREDITS_MICRO - paid < CREDITS_MICRO
        assert (await viewer.client.account()).balance_micro == 0
        with pytest.raises(errors.MissingKey):
            (await viewer.client.result(job)).decrypt()
        with pytest.raises(errors.TooFewCredits, match="pool"):
            await InnerDoor(world.nodes[0]).ask(access.invite_person, TenantInvitationOrder("research", "submitter"))
        unused = await owner.access.invite("research", "submitter")
        await owner.access.remove_tenant("research")
        assert (await owner.account()).balance_micro == before - CREDITS_MICRO
        # A new tenant of the same name inherits nothing.
        assert await (await person(world, "ben", "research")).client.list() == ()
        with pytest.raises(errors.InvitationRefused):
            await join(world, key_of(world, "late"), unused.invitation)
        with pytest.raises(errors.AlreadyJoined):
            await person(world, "ann", "research")

    play(story, providers=3)


@pytest.mark.slow
def test_your_newest_job_is_never_that_of_a_colleague_or_a_tenant() -> None:
    async def story(world: World) -> None:
        ann, ben = await person(world, "ann", "research"), await person(world, "ben", "research")
        sent = [(one.client, await one.client.submit(world.draft(b"abc", private=True))) for one in (ann, ben)]
        for client, job in sent:
            assert (await job_named(client, None)).job == job
        with pytest.raises(errors.UnknownJob, match="other keys"):
            await job_named(world.customers[0], None)

    play(story, providers=3)


@pytest.mark.slow
def test_an_invitation_admits_one_key_and_pays_once_wherever_the_node_is_killed() -> None:
    async def story(world: World) -> None:
        owner, door = world.customers[0].access, InnerDoor(world.nodes[0])
        await owner.add_tenant("research", credits_micro=7)
        await world.customers[0].send(1_000, (await owner.tenant("research")).pool)
        line, now = (await owner.invite("research", "submitter")).invitation, asyncio.get_running_loop().time
        began = now()
        raced = await asyncio.gather(*(join(world, key_of(world, name), line) for name in "ab"), return_exceptions=True)
        assert sorted(type(one).__name__ for one in raced) == ["InvitationRefused", "SessionView"]
        took_s = now() - began
        for tenth in range(1, 11):
            key, line = key_of(world, str(tenth)), (await owner.invite("research", "submitter")).invitation
            first = asyncio.gather(join(world, key, line), return_exceptions=True)
            await asyncio.sleep(took_s * tenth / 10)
            await restart(world)
            await first
            await join(world, key, line)
            assert (
                await door.ask(endpoints.account, endpoints.AccountName(key.identity.node_id.hex()))
            ).balance_micro == 7
        await owner.remove_person("research", key.identity.node_id.hex()[:8])
        with pytest.raises(errors.InvitationRefused):
            await join(world, key, line)

    play(story, providers=1)


def test_a_running_job_of_another_tenant_looks_like_no_job_and_goes_on() -> None:
    async def story(world: World) -> None:
        ann, ben = await person(world, "ann", "research"), await person(world, "ben", "clinic")
        ann.door.listens_s = ben.door.listens_s = SETTLED_S
        streams = asyncio.gather(*(raw(one.door, monitoring.changes, monitoring.changes.takes()) for one in (ann, ben)))
        job = await ann.client.submit(world.draft(b"abc"))
        said = {await raw(ben.door, endpoints.cancel, JobName(name)) for name in (job, "0" * 64, job[:4], "0000")}
        assert [answer.status for answer in said] == [404]
        assert not (await ann.client.status(job[:4])).ended
        assert (await ann.client.wait(job)).decrypt() == b"cba"
        assert [job.encode() in answer.body for answer in await streams] == [True, False]

    play(story, providers=3)


@pytest.mark.slow
def test_a_digest_gives_another_tenant_nothing_until_it_sends_the_bytes_itself() -> None:
    async def story(world: World) -> None:
        ann, ben = await person(world, "ann", "research"), await person(world, "ben", "clinic")
        name, draft = blob_digest(b"plans").hex(), world.draft(b"plans")
        await ben.client.submit(world.draft(b"brings the program"))
        with patch.object(ApiClient, "ask", autospec=True, side_effect=ApiClient.ask) as heard:
            await world.customers[0].access.set_tenant("clinic", jobs_open=0)
            with pytest.raises(errors.QuotaReached):
                await ben.client.submit(draft)
            thieving = replace(heard.call_args.args[2], blobs=())
        await world.customers[0].access.set_tenant("clinic", jobs_open=9)
        probes = {
            endpoints.put_blob: NamedBlob(name, b"a guess"),
            endpoints.missing_blobs: Ids((name,)),
            endpoints.has_blob: BlobName(name),
            endpoints.get_blob: BlobName(name),
            endpoints.submit: thieving,
        }
        absent = [await raw(ben.door, *probe) for probe in probes.items()]
        await ann.client.submit(draft)
        assert [await raw(ben.door, *probe) for probe in probes.items()] == absent
        assert await ann.door.ask(endpoints.missing_blobs, Ids((name,))) == Ids(())
        await ben.door.ask(endpoints.put_blob, NamedBlob(name, b"plans"))
        await restart(world)
        assert (await ben.door.ask(endpoints.submit, thieving)).jobs

    play(story, providers=3)


@pytest.mark.slow
def test_contracts_and_data_sets_serve_only_their_tenant() -> None:
    async def story(world: World) -> None:
        ann, ben = await person(world, "ann", "research"), await person(world, "ben", "clinic")
        contract = await ann.client.deploy(CONTRACT)
        assert await ann.client.contract_state(contract) == {}
        call = Job.builder().call(await ann.client.contract(contract), "one").build()
        with pytest.raises(errors.UnknownContract):
            await ben.client.submit(call)
        await ann.client.submit(call)
        with patch.object(ApiClient, "ask", autospec=True, side_effect=ApiClient.ask) as heard:
            await ann.client.add_data(__file__)
        order = next(one.args[2] for one in heard.call_args_list if one.args[1] is hold_data)
        await ben.door.ask(release_data, DataLabel(order.label.hex()))
        assert len(await ann.door.ask(held_data, None)) == 1
        with patch.object(data_sets, "TENANT_SETS_MAX", 1), pytest.raises(errors.AboveCap):
            await ann.door.ask(hold_data, replace(order, label=bytes(32)))

    play(story, providers=4)


@pytest.mark.slow
def test_a_batch_above_the_quota_is_refused_whole_and_a_race_gets_no_more() -> None:
    async def story(world: World) -> None:
        ann = (await person(world, "ann", "research", jobs_open=2)).client
        drafts = [world.draft(bytes([number])) for number in range(4)]
        with pytest.raises(errors.QuotaReached, match="2 open jobs") as refusal:
            await ann.submit_many(drafts[:3])
        assert refusal.value.retry_after_s > 0
        assert await ann.list() == ()
        await world.computers["sequencer"].kill()
        raced = await asyncio.gather(*map(ann.submit, drafts), return_exceptions=True)
        assert sorted(type(one).__name__ for one in raced) == ["QuotaReached", "QuotaReached", "str", "str"]
        await restart(world)
        with pytest.raises(errors.QuotaReached):
            await ann.submit(drafts[0])
        await world.computers["sequencer"].start()
        for view in await ann.list():
            await ann.cancel(view.job)
        await ann.submit(drafts[0])

    play(story, providers=3)


@pytest.mark.slow
def test_a_tenant_spends_and_sends_no_more_than_its_day_allows() -> None:
    async def story(world: World) -> None:
        ann, owner, draft = await person(world, "ann", "research"), world.customers[0].access, world.draft(b"abc")
        quote = await ann.client.quote(draft)
        await owner.set_tenant("research", spend_day_micro=quote.escrow_micro - quote.bond_micro)
        job = await ann.client.submit(draft)
        await asyncio.sleep(SETTLED_S)
        await restart(world)
        used = (await owner.tenant("research")).used
        assert used.spend_day_micro == (await ann.client.status(job)).paid_micro > 0
        with pytest.raises(errors.QuotaReached, match="spend_day"):
            await ann.client.submit(draft)
        await owner.set_tenant("research", upload_day_bytes=used.upload_day_bytes + 3)
        await ann.door.ask(endpoints.put_blob, NamedBlob(blob_digest(b"xyz").hex(), b"xyz"))
        more = ann.door.ask(endpoints.put_blob, NamedBlob(blob_digest(b"1").hex(), b"1"))
        for sending in (more, ann.client.add_data(__file__), ann.client.deploy(CONTRACT)):
            with pytest.raises(errors.QuotaReached, match="upload_day") as refusal:
                await sending
        with later(world, refusal.value.retry_after_s * 1000):
            assert (await owner.tenant("research")).used == type(used)()

    play(story, providers=3)


@pytest.mark.slow
def test_a_fast_caller_is_slowed_down_alone() -> None:
    async def story(world: World) -> None:
        ann, ben = await person(world, "ann", "research", rate=2), await person(world, "ben", "research")
        answers = [await raw(ann.door, endpoints.network, None) for _ in range(30)]
        assert [answer.status for answer in answers] == [200] * 10 + [429] * 20
        assert error_of(answers[-1].body, 429).retry_after_s == 1
        assert (await raw(ben.door, endpoints.network, None)).status == 200
        await ann.door.ask(endpoints.network, None)  # the client waits, and asks again
        assert [line.outcome for line in (await world.customers[0].access.log()).lines].count("TooFast") == 1
        await asyncio.sleep(BURST_S)
        heavier = [await raw(ann.door, access.who_calls, None) for _ in range(3)]
        assert [answer.status for answer in heavier] == [200, 200, 429]

    play(story, providers=1)


@pytest.mark.parametrize("quota", QuotaUse.__struct_fields__)
def test_a_tenant_may_use_a_whole_quota_and_no_more(quota: str) -> None:
    quotas, used = Quotas(**{quota: 10}), QuotaUse(**{quota: 7})
    require_within(quotas, used, QuotaUse(**{quota: 3}), now_ms=0)
    with pytest.raises(errors.QuotaReached, match=quota):
        require_within(quotas, used, QuotaUse(**{quota: 4}), now_ms=0)


@pytest.mark.slow
def test_people_invitations_and_tokens_fill_their_places_and_no_more(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tenant_rules, "PEOPLE_MAX", 1)
    monkeypatch.setattr(tenant_rules, "INVITATIONS_MAX", 2)
    monkeypatch.setattr(tenant_registry, "TOKENS_MAX", 1)

    async def story(world: World) -> None:
        owner = world.customers[0].access
        await person(world, "ann", "research", "viewer")
        second = await owner.invite("research", "viewer")  # Ann's invitation is kept for a while after its use
        with pytest.raises(errors.AboveCap, match="invitations"):
            await owner.invite("research", "viewer")
        with pytest.raises(errors.AboveCap, match="the tenant is full"):
            await join(world, key_of(world, "ben"), second.invitation)
        await owner.new_token("first", ["jobs:read"], tenant="research")
        with pytest.raises(errors.AboveCap, match="tokens"):
            await owner.new_token("second", ["jobs:read"], tenant="research")

    play(story, providers=1)


@pytest.mark.slow
def test_a_tenants_day_must_cover_all_that_a_check_can_grow_to() -> None:
    async def story(world: World) -> None:
        ann, owner = await person(world, "ann", "research"), world.customers[0].access
        draft = world.draft(b"abc", "confirm")
        quote = await ann.client.quote(draft)
        await owner.set_tenant("research", spend_day_micro=quote.most_micro - 1)
        with pytest.raises(errors.QuotaReached, match="spend_day"):
            await ann.client.submit(draft)

    play(story, providers=8)


@pytest.mark.slow
def test_a_tenants_day_need_not_cover_the_second_machine_of_an_operator() -> None:
    async def story(world: World) -> None:
        ann, owner = await person(world, "ann", "research"), world.customers[0].access
        draft = world.draft(b"abc", "confirm")
        quote = await ann.client.quote(draft)
        await owner.set_tenant("research", spend_day_micro=quote.escrow_micro * 3 // 2)  # of three runs
        assert (await ann.client.wait_settled(await ann.client.submit(draft))).has_result

    play(story, providers=8, shared=2)
