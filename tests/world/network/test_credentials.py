"""Sessions, tokens and the access log at a real node."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace
from tests.world.network.tenants import join, key_of, later, person, raw, restart
from tests.world.simulation.customers import InnerDoor
from tests.world.simulation.world import World, play

from quorate import errors
from quorate.access.tokens import CHALLENGE_MS, SESSION_MS, signed_in
from quorate.api import endpoints
from quorate.api.endpoints import access, monitoring
from quorate.api.endpoints.drain import drain
from quorate.model.submission import Await
from quorate.model.units import DAY_MS
from quorate.node.access.log import PAGE_LINES, SAVE_MS, STRANGERS_LINES_MAX


def test_a_sign_in_counts_once_at_one_node_for_a_key_with_a_role() -> None:
    async def story(world: World) -> None:
        ann, mallory = await person(world, "ann", "research"), key_of(world, "mallory")
        door, elsewhere = (InnerDoor(node, tcp=True) for node in world.nodes)
        used, fresh, other = [await door.ask(access.challenge, None) for _ in range(3)]
        foreign = await elsewhere.ask(access.challenge, None)
        assert (await door.ask(access.sign_in, ann.key.answer(used))).role == "submitter"
        with pytest.raises(errors.WrongNetwork):
            ann.key.answer(foreign)
        for bad in (
            ann.key.answer(used),
            ann.key.answer(replace(fresh, expires_ms=fresh.expires_ms + 1)),
            signed_in(ann.key.identity, foreign, ""),
            relayed := signed_in(ann.key.identity, fresh, "https://relay.example"),
            replace(relayed, sign_in=fresh),
            replace(mallory.answer(fresh), bundle=ann.key.identity.bundle),
            mallory.answer(other),
        ):
            assert (await raw(door, access.sign_in, bad)).status == 401
        with later(world, CHALLENGE_MS):
            assert (await raw(door, access.sign_in, ann.key.answer(fresh))).status == 401
            await door.ask(access.sign_in, ann.key.answer(await door.ask(access.challenge, None)))
        # That sign-in has made the node forget the used challenge, and now its clock is set back.
        assert (await raw(door, access.sign_in, ann.key.answer(used))).status == 401
        with later(world, SESSION_MS):
            assert (await raw(ann.door, endpoints.network, None)).status == 401
        await restart(world)
        assert (await raw(door, access.sign_in, ann.key.answer(used))).status == 401
        assert (await ann.client.access.caller()).tenant == "research"  # the client signs in again by itself

    play(story, providers=1, nodes=2)


@pytest.mark.slow
def test_a_token_outlives_a_restart_and_every_bad_one_gets_the_same_answer() -> None:
    async def story(world: World) -> None:
        owner = world.customers[0].access
        good, revoked = [(await owner.new_token(name, ["jobs:read"], 1)).token for name in ("good", "revoked")]
        foreign = (await world.customers[1].access.new_token("good", ["jobs:read"])).token
        await owner.revoke_token(revoked)
        await restart(world)
        door = InnerDoor(world.nodes[0], token=good, tcp=True)
        assert (await door.ask(access.who_calls, None)).scopes == ("jobs:read",)
        with pytest.raises(errors.NotAllowed, match="results:read"):
            await door.ask(endpoints.wait, Await((), 0, final=False, results=True))
        with later(world, DAY_MS):
            expired = await raw(door, endpoints.network, None)
        assert expired.status == 401
        for bad in (revoked, foreign, good[:-8] + "0" * 8, good[:20], good.replace("qt1", "qs1"), "é"):
            assert await raw(InnerDoor(world.nodes[0], token=bad), endpoints.network, None) == expired
        disk = b"".join(row.key + (row.value or b"") for row in world.nodes[0].backup())
        assert good[4:20].encode() in disk
        assert not any(secret in disk for secret in (good[-64:].encode(), bytes.fromhex(good[-64:])))
        for name, scopes, days in (
            ("a b", ["jobs:read"], 1),
            ("a", ["owner"], 1),
            ("a", [], 1),
            ("a", ["jobs:read"], 91),
        ):
            with pytest.raises(errors.InvalidField):
                await owner.new_token(name, scopes, days)

    play(story, providers=1, nodes=2)


@pytest.mark.slow
def test_a_manager_gives_no_more_than_she_has_and_it_ends_with_her_role() -> None:
    async def story(world: World) -> None:
        ann, olga = await person(world, "ann", "research", "manager"), await person(world, "o", "research", "operator")
        hers = ann.client.access
        for deed in (
            hers.invite("research", "operator"),
            hers.new_token("ci", ["metrics:read"]),
            hers.remove_person("research", olga.account),
        ):
            with pytest.raises(errors.NotAllowed):
                await deed
        token, invitation = await hers.new_token("ci", ["jobs:read"]), await hers.invite("research", "viewer")
        assert token.tenant == "research"
        with later(world, 7 * DAY_MS), pytest.raises(errors.InvitationRefused):
            await join(world, key_of(world, "late"), invitation.invitation)
        await olga.client.access.remove_person("research", ann.account)
        await restart(world)
        for door in (ann.door, InnerDoor(world.nodes[0], token=token.token)):
            with pytest.raises(errors.NotSignedIn):
                await door.ask(endpoints.network, None)
        with pytest.raises(errors.InvitationRefused):
            await join(world, ann.key, invitation.invitation)

    play(story, providers=1)


def test_a_stream_ends_with_its_role_its_token_or_its_session() -> None:
    async def story(world: World) -> None:
        owner, place = world.customers[0].access, monitoring.changes.takes()
        ann, ben = await person(world, "ann", "research", streams=3), await person(world, "ben", "research")
        token = await owner.new_token("ci", ["jobs:read"], tenant="research")
        with later(world, 20_000 - SESSION_MS):
            ending = InnerDoor(world.nodes[0], ben.key)
            await ending.ask(endpoints.network, None)
        doors = (ann.door, InnerDoor(world.nodes[0], token=token.token), ending)
        streams = [asyncio.ensure_future(raw(door, monitoring.changes, place)) for door in doors]
        await asyncio.sleep(1)
        assert (await raw(ben.door, monitoring.changes, place)).status == 429
        ends = (owner.remove_person("research", ann.account), owner.revoke_token("ci"), asyncio.sleep(20))
        for number, end in enumerate(ends):
            await end
            await asyncio.sleep(0.1)
            assert [stream.done() for stream in streams] == [at <= number for at in range(3)]
        ben.door.listens_s = 1
        assert (await raw(ben.door, monitoring.changes, place)).status == 200
        assert (await owner.tenant("research")).used.streams == 0

    play(story, providers=1)


@pytest.mark.slow
def test_a_question_that_waits_gets_no_answer_after_the_role_has_gone() -> None:
    async def story(world: World) -> None:
        ann = await person(world, "ann", "research")
        await world.computers["sequencer"].kill()
        job = bytes.fromhex(await ann.client.submit(world.draft(b"abc")))
        waiting = asyncio.ensure_future(raw(ann.door, endpoints.wait, Await((job,), 5_000, final=True, results=True)))
        await asyncio.sleep(1)
        await world.customers[0].access.remove_person("research", ann.account)
        await world.computers["sequencer"].start()
        assert (await waiting).status == 401

    play(story, providers=3)


@pytest.mark.slow
def test_the_access_log_has_each_call_once_and_a_manager_reads_only_her_tenant() -> None:
    async def story(world: World) -> None:
        ann, ben = await person(world, "ann", "research", "manager"), await person(world, "ben", "clinic")
        names = [f"{number:04}" for number in range(PAGE_LINES + 20)]
        for name in names:
            await raw(ann.door, endpoints.status, endpoints.JobName(name))
        job = await ben.client.submit(world.draft(b"abc", "trust"))
        await raw(InnerDoor(world.nodes[0], tcp=True), drain, None)
        await asyncio.sleep(SAVE_MS / 1000 + 1)
        await restart(world)
        newest = [
            (one.caller, one.verb, one.about, one.outcome) for one in (await world.customers[0].access.log(2)).lines
        ]
        assert newest == [("192.0.2.1", "drain", "", "NotSignedIn"), (ben.account[:16], "submit", job, "ok")]
        pages = [await ann.client.access.log()]
        while pages[-1].before:
            pages.append(await ann.client.access.log(before=pages[-1].before))
        assert [line.about for page in pages for line in page.lines] == names[::-1]
        flooding = InnerDoor(world.nodes[0], token="guessed", tcp=True)
        for _ in range(STRANGERS_LINES_MAX + 1):
            await raw(flooding, endpoints.network, None)
        assert (
            0 < sum(not line.verb for line in (await world.customers[0].access.log(999)).lines) <= STRANGERS_LINES_MAX
        )

    play(story, providers=1)
