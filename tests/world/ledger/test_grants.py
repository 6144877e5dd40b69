"""Ann of one tenant grants things to Ben of another. Bea is Ben's colleague, and is granted nothing."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from pathlib import Path
from unittest.mock import patch

import pytest
from msgspec.structs import replace
from tests.support.programs.data_sets import noise
from tests.world.jobs.test_data_sets import reading
from tests.world.network.tenants import Person, join, key_of, person, raw
from tests.world.network.test_restore import restore
from tests.world.simulation.customers import InnerDoor
from tests.world.simulation.world import World, play

from quorate import Job, errors
from quorate.api import endpoints
from quorate.api.endpoints import data_sets, grants, monitoring
from quorate.api.endpoints.grants import GRANTS
from quorate.api.endpoints.registry import ACCESS
from quorate.client.keys.granted_data import opened_data
from quorate.client.keys.job_keys import grantee_of
from quorate.crypto.digests import blob_digest, value_digest
from quorate.language.assembler import assemble
from quorate.model.submission import Await, JobIds
from quorate.model.units import DAY_MS
from quorate.model.users.grant import GRANT_DOMAIN, AccessGrant, GrantOrder
from quorate.node.access import grants as book

CONTRACT = assemble(
    ".memory 64\n.cycles 100\n.state 64\n.func one() -> 1\n PUSH 1\n RET\n.func two() -> 1\n PUSH 2\n RET\n"
)


async def cast(world: World) -> tuple[Person, Person, Person, str]:
    homes = {"ann": "research", "ben": "sales", "bea": "sales"}
    ann, ben, bea = [await person(world, name, tenant, rate=1_000_000) for name, tenant in homes.items()]
    for one in (ben, bea):
        await one.client.grants.address()
    job = await ann.client.submit(world.draft(b"secret", private=True))
    await ann.client.wait(job)
    return ann, ben, bea, job


async def refused(kind: type[Exception], *questions: Awaitable[object]) -> None:
    for question in questions:
        with pytest.raises(kind):
            await question


def order(world: World, owner: Person, recipient: Person, thing: str, **changes: object) -> GrantOrder:
    network, account, node = owner.client.parties
    until, to = world.nodes[0].clock.now_ms() + 60_000, recipient.key.identity.node_id
    grant = replace(
        AccessGrant(network, node, account, to, "result", bytes.fromhex(thing), "", b"", until, bytes(32)), **changes
    )
    keys = owner.key.identity
    return GrantOrder(grant, keys.bundle, keys.sign(GRANT_DOMAIN, network, value_digest(grant)), b"")


async def restart(world: World) -> None:
    await world.nodes[0].kill()
    await world.nodes[0].start()


@pytest.mark.slow
def test_a_granted_result_opens_for_one_key_until_the_grant_is_removed() -> None:
    async def story(world: World) -> None:
        ann, ben, bea, job = await cast(world)
        named, nothing = bytes.fromhex(job), await raw(ben.door, endpoints.result, endpoints.JobName("0" * 64))
        with patch.object(ann.client.grants, "_ask", side_effect=ann.door.ask) as heard:
            grant = await ann.client.grants.add(job[:8], f"did:quorate:{ben.account}")
        await restart(world)
        result = await ben.client.result(job[:8])
        assert (result.decrypt(), await ben.client.logs(job)) == (b"terces", await ann.client.logs(job))
        assert [await one.client.grants.list() for one in (ann, ben, bea)] == [(grant,), (grant,), ()]
        keys, copy = await ben.client._submitter.keys.of(named), result.outcome.delivered[0].result_digest
        assert not keys.input_secret
        await refused(errors.UnknownBlob, ben.door.get(keys.job.input_digest), bea.door.get(copy))
        await refused(errors.UnknownJob, bea.client.result(job), ben.client.cancel(job))
        await refused(errors.UnknownJob, ben.door.ask(endpoints.draws, JobIds((named,), 0)))
        await refused(errors.UnknownJob, ben.door.ask(grants.add_grant, order(world, ben, bea, job)))
        await refused(errors.NotAllowed, ben.client.grants.add(job, bea.account))
        await refused(errors.UnknownAccess, ben.client.grants.remove(grant.id))
        await ann.client.grants.remove(grant.id[:12])
        await refused(errors.UnknownBlob, ben.door.get(copy))
        await restart(world)
        await refused(errors.InvalidField, ann.door.ask(grants.add_grant, heard.call_args.args[1]))
        assert await ben.client.grants.list() == ()
        assert await raw(ben.door, endpoints.result, endpoints.JobName(job)) == nothing

    play(story)


@pytest.mark.slow
def test_a_granted_job_shows_no_result_and_ends_with_its_time_or_its_owner() -> None:
    async def story(world: World) -> None:
        ann, ben, _, job = await cast(world)
        await ann.door.ask(grants.add_grant, order(world, ann, ben, job, kind="job"))
        assert (await ben.client.wait_settled(job)).state == "completed"
        with_results = ben.door.ask(endpoints.wait, Await((bytes.fromhex(job),), 0, final=True, results=True))
        await refused(errors.UnknownJob, ben.client.result(job), ben.client.receipt(job), with_results)
        handlers = world.nodes[0].handlers
        caller = handlers[ACCESS].identify(ben.door._authorization, None)
        early, late = [await monitoring.events.call(handlers, caller, monitoring.events.takes(job)) for _ in range(2)]
        assert [change async for change in early]
        await asyncio.sleep(61)
        assert not [change async for change in late]
        await refused(errors.UnknownJob, ben.client.status(job))
        await ann.client.grants.add(job, ben.account, kind="job")
        await ben.client.status(job)
        await world.customers[0].access.remove_person("research", ann.account)
        await refused(errors.UnknownJob, ben.client.status(job))

    play(story)


@pytest.mark.slow
def test_a_blob_and_one_function_are_granted() -> None:
    async def story(world: World) -> None:
        ann, ben, bea, _ = await cast(world)
        blob, contract = blob_digest(b"table"), await ann.client.deploy(CONTRACT)
        await ann.door.ask(endpoints.put_blob, endpoints.NamedBlob(blob.hex(), b"table"))
        await refused(errors.UnknownFunction, ann.client.grants.add(contract, ben.account, kind="function"))
        await ann.client.grants.add(blob.hex(), ben.account, kind="blob")
        await ann.client.grants.add(f"{contract}.one", ben.account, kind="function")
        assert await ben.door.get(blob) == b"table"
        await refused(errors.UnknownBlob, ben.client.grants.add(blob.hex(), bea.account, kind="blob"))
        head = await ben.client.contract(contract)
        one, two = (Job.builder().call(head, name).build() for name in ("one", "two"))
        assert (await ben.client.run(one)).call().results == (1,)
        passed_on = ben.client.grants.add(f"{contract}.one", bea.account, kind="function")
        await refused(errors.UnknownContract, ben.client.submit(two), bea.client.submit(one), passed_on)
        for grant in await ann.client.grants.list():
            await ann.client.grants.remove(grant.id)
        await refused(errors.UnknownContract, ben.client.submit(one))
        await refused(errors.UnknownBlob, ben.door.get(blob))

    play(story)


@pytest.mark.slow
def test_false_grants_and_false_keys_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(book, "GRANTS_MAX", 1)

    async def story(world: World) -> None:
        ann, ben, bea, job = await cast(world)
        good, add = order(world, ann, ben, job), ann.client.grants.add
        wrong = [{"node": bytes(32)}, {"expires_ms": 1}, {"expires_ms": good.grant.expires_ms + 366 * DAY_MS}]
        for changes in (*wrong, {"function": "one"}, {"to": good.grant.owner}, {"kind": "job", "sealed": b"x"}):
            await refused(errors.InvalidField, ann.door.ask(grants.add_grant, order(world, ann, ben, job, **changes)))
        await refused(
            errors.BadSignature, ann.door.ask(grants.add_grant, replace(good, grant=replace(good.grant, to=bytes(32))))
        )
        await refused(
            errors.InvalidField, add(job, "ben"), add(job, ben.account, days=0), add(job, ben.account, kind="data")
        )
        await refused(errors.UnknownAccess, add(job, "0" * 64))
        assert await ann.door.ask(grants.add_grant, good) == await ann.door.ask(grants.add_grant, good)
        await refused(errors.AboveCap, add(job, ben.account))
        bens, beas = (grantee_of(one.key.identity, one.key.network) for one in (ben, bea))
        for false in (beas, replace(bens, seal_key=beas.seal_key)):
            world.nodes[0].handlers[GRANTS]._rows.put("grantee", good.grant.to, book.pack(false))
            await refused(errors.BadSignature, add(job, ben.account))

    play(story)


@pytest.mark.slow
def test_a_granted_data_set_serves_one_key_until_the_grant_ends(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        ann, ben, bea, _ = await cast(world)
        (tmp_path / "trips.csv").write_bytes(content := noise(1_000))
        first = data_sets.DataPiece((await ann.client.add_data(tmp_path / "trips.csv")).digest, 0)
        grant = await ann.client.grants.add("trips", await ben.client.grants.address(), kind="data")
        await restart(world)
        await refused(errors.UnknownAccess, bea.client.take_data(grant.id, "x"), ann.client.take_data(grant.id, "x"))
        assert (await ben.client.take_data(grant.id[:12], "hers")).paths == ("trips.csv",)
        await refused(errors.NameTaken, ben.client.take_data(grant.id, "hers"))
        draft = reading(await ben.client.data("hers"))
        assert (await ben.client.wait(await ben.client.submit(draft))).decrypt() == blob_digest(content)
        assert [view.missing_chunks for view in await ben.client.list_data()] == [0]
        assert await ben.door.ask(data_sets.get_block, first)
        await refused(
            errors.UnknownData,
            bea.client.submit(draft),
            bea.door.ask(data_sets.get_block, first),
            ben.door.ask(data_sets.check_chunk, first),  # it would remove a damaged chunk
            ben.client.grants.add("hers", await bea.client.grants.address(), kind="data"),
        )
        order = await ben.door.ask(grants.granted_data, grants.GrantName(grant.id))
        assert b"trips" not in order.data
        for false in (replace(order, data=order.data[:-1]), replace(order, grant=replace(order.grant, sealed=b""))):
            with pytest.raises(errors.PeerError):
                opened_data(false, "", ben.key.identity)
        await refused(errors.InvalidField, ann.door.ask(grants.add_grant, replace(order, data=b"other")))
        await ann.client.grants.remove(grant.id)
        await refused(errors.UnknownData, ben.client.submit(draft), ben.door.ask(data_sets.get_block, first))
        await refused(errors.UnknownAccess, ben.client.take_data(grant.id, "again"))
        assert [view.missing_chunks for view in await ben.client.list_data()] == [1]

    play(story, providers=3)


def test_a_restore_revives_no_role_token_invitation_or_grant() -> None:
    async def story(world: World) -> None:
        (ann, ben, bea, job), owner, node = await cast(world), world.customers[0].access, world.nodes[0]
        await ann.client.grants.add(job, await ben.client.grants.address())
        token = InnerDoor(node, token=(await owner.new_token("ci", ["jobs:read"])).token, tcp=True)
        line = (await owner.invite("sales", "viewer")).invitation
        await restore(world, node, node.backup())
        await restart(world)  # before anything is saved
        await refused(errors.NotAllowed, ben.client.list(), bea.client.list(), owner.invite("sales", "viewer"))
        await owner.remove_person("sales", bea.account)
        assert [(await owner.resume_tenant(name)).paused for name in ("sales", "research")] == [False, False]
        fresh = InnerDoor(node, token=(await owner.new_token("new", ["jobs:read"])).token, tcp=True)
        await restart(world)
        await fresh.ask(endpoints.network, None)
        assert (await ann.client.status(job)).ended
        await refused(errors.UnknownJob, ben.client.status(job))
        await refused(errors.NotSignedIn, bea.client.list(), token.ask(endpoints.network, None))
        await refused(errors.InvitationRefused, join(world, key_of(world, "late"), line))

    play(story, providers=3)
