"""Ann, Ben, Bea and the viewer Vic are of one tenant. Sam is of another."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from msgspec.structs import asdict, replace
from tests.world.ledger.test_grants import CONTRACT, refused
from tests.world.network.tenants import Person, person, restart
from tests.world.simulation.world import World, play

from quorate import Job, errors
from quorate.api.endpoints import JobName, job_posts
from quorate.cli.access import team as commands
from quorate.client.teams.job_copies import CopyChanges, copy_of
from quorate.crypto.digests import value_digest
from quorate.dashboard.pages import batches, jobs
from quorate.model.users.job_posts import POST_DOMAIN, JobPost, JobThread, SignedPost
from quorate.node.access import job_posts as book


async def cast(world: World, *, private: bool = True) -> tuple[list[Person], str]:
    people = [await person(world, name, "research", rate=1_000_000) for name in ("ann", "ben", "bea")]
    people += [await person(world, "vic", "research", "viewer"), await person(world, "sam", "sales", rate=1_000_000)]
    for one in people:
        await one.client.grants.address()
    return people, (await people[0].client.run(world.draft(b"secret", private=private))).job


def signed_by(author: Person, post: JobPost, **changes: object) -> SignedPost:
    keys = author.key.identity
    post = replace(post, author=keys.node_id, **changes)
    return SignedPost(post, keys.bundle, keys.sign(POST_DOMAIN, post.network, value_digest(post)))


async def said(reader: Person, job: str) -> list[tuple[str, str | None]]:
    return [(post.kind, post.text) for post in (await reader.client.team.thread(job)).posts]


@pytest.mark.slow
def test_a_colleague_comments_on_a_shared_job_and_runs_a_changed_copy() -> None:
    async def story(world: World) -> None:
        (ann, ben, bea, _, _), job = await cast(world)
        await refused(errors.MissingKey, ben.client.team.original(job), ben.client.team.comment(job, "why?"))
        share = await ann.client.team.share(job[:8], ben.account)
        await ben.client.team.comment(job, "June is missing")
        original = await ben.client.team.original(job)
        draft = copy_of(original, CopyChanges(input=original.input + b"s"))
        (copy,) = {await ben.client.team.submit_copy(job, draft, "one click") for _ in range(2)}
        assert (await ben.client.wait(copy)).decrypt() == b"sterces"
        await restart(world)
        view = await ben.client.status(copy)
        assert (view.requester, view.privacy) == (ben.account, "sealed")
        assert await said(ann, job) == [("share", ""), ("comment", "June is missing"), ("copy", "")]
        assert [(post.job, post.subject) for post in (await ann.client.team.thread(copy)).posts] == [(job, copy)]
        assert ("comment", None) in await said(bea, job)
        assert all(
            b"June" not in one.post.content for one in (await ann.door.ask(job_posts.job_thread, JobName(job))).posts
        )
        await refused(errors.NotAllowed, ben.client.team.share(job, bea.account))
        await ann.client.grants.add(job, bea.account)  # the result alone opens no input
        await ann.client.grants.remove(share.id)
        await refused(errors.MissingKey, *(one.client.team.original(job) for one in (ben, bea)))
        assert await said(ben, job) == [("comment", None), ("copy", "")]

    play(story)


def test_a_post_counts_only_from_its_author_within_the_tenant() -> None:
    async def story(world: World) -> None:
        (ann, ben, bea, vic, sam), job = await cast(world, private=False)
        other = (await ann.client.run(world.draft(b"other"))).job
        await ann.client.grants.add(job, sam.account)
        await ben.client.team.comment(job, "fine")
        assert (await said(vic, job), await said(sam, job)) == ([("comment", "fine")], [])
        await refused(errors.UnknownJob, sam.client.team.comment(job, "hello"))
        await refused(errors.NotAllowed, vic.client.team.comment(job, "hello"), ann.client.team.share(job, sam.account))
        await refused(errors.InvalidField, *(ben.client.team.comment(job, text) for text in (" ", "x" * 2001)))
        (true,) = (await ben.door.ask(job_posts.job_thread, JobName(job))).posts
        altered = replace(true, post=replace(true.post, content=b"wrong"))
        for error, post in (
            (errors.BadSignature, altered),
            (errors.NotAllowed, signed_by(vic, true.post)),
            (errors.InvalidField, signed_by(ben, true.post, time_ms=1)),
            (errors.InvalidField, signed_by(ben, true.post, kind="share", subject=bytes.fromhex(bea.account))),
            (errors.InvalidField, signed_by(ben, true.post, kind="copy", subject=bytes.fromhex(other), content=b"")),
        ):
            await refused(error, ben.door.ask(job_posts.add_post, post))
        with patch.object(book, "POSTS_MAX", 1):
            await ben.door.ask(job_posts.add_post, true)
            await refused(errors.AboveCap, ann.client.team.share(job, bea.account))
        assert [grant.to[-64:] for grant in await ann.client.grants.list()] == [sam.account]
        # The client does not believe its node.
        with patch.object(book.PostBook, "thread", return_value=JobThread((true, altered, true), ())):
            threads = [await ann.client.team.thread(one) for one in (job, other)]
        assert [(len(one.posts), one.unproven) for one in threads] == [(1, 1), (0, 3)]
        with patch.object(ben.door, "get", return_value=b"other bytes"):
            await refused(errors.BadCommitment, ben.client.team.original(job))

    play(story)


@pytest.mark.slow
def test_false_keys_jobs_and_recipients_are_refused() -> None:
    async def story(world: World) -> None:
        (ann, ben, _, _, sam), job = await cast(world, private=False)
        await ann.client.team.comment(job, "fine")
        (true,) = (await ann.door.ask(job_posts.job_thread, JobName(job))).posts
        keys, grant = ben.key.identity, await ann.client.grants.add(job, sam.account)
        forged = SignedPost(true.post, keys.bundle, keys.sign(POST_DOMAIN, true.post.network, value_digest(true.post)))
        share = {"kind": "share", "subject": bytes.fromhex(sam.account), "nonce": bytes.fromhex(grant.id)}
        for post in (forged, signed_by(ann, true.post, network=bytes(32)), signed_by(ann, true.post, **share)):
            await refused(errors.InvalidField, ann.door.ask(job_posts.add_post, post))
        with patch.object(book.PostBook, "thread", return_value=JobThread((forged,), ())):
            assert (await ann.client.team.thread(job)).unproven == 1
        with patch("quorate.client.teams.team.body_digest", return_value=bytes(32)):
            await refused(errors.PeerError, ben.client.team.original(job))
        core = asdict((await ben.client.team.original(job)).core)
        for name in ("call", "disputes", "cause", "buy", "privacy"):
            other = SimpleNamespace(core=SimpleNamespace(**core | {name: ("enclave",)}))
            with patch("quorate.client.teams.team.decode", return_value=other):
                await refused(errors.PolicyRefused, ben.client.team.original(job))

    play(story)


@pytest.mark.slow
def test_colleagues_and_ended_shares_leave_room_for_a_share() -> None:
    async def story(world: World) -> None:
        (ann, ben, *_), job = await cast(world, private=False)
        await ben.client.team.comment(job, "first")
        await refused(errors.AboveCap, ben.client.team.comment(job, "second"))
        await ann.client.grants.remove((await ann.client.team.share(job, ben.account)).id)
        await ann.client.team.share(job, ben.account, days=2)
        assert await said(ann, job) == [("comment", "first"), ("share", "")]

    with patch.object(book, "POSTS_MAX", 2):
        play(story)


@pytest.mark.slow
def test_the_command_publishes_a_change_only_if_told_to(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    async def story(world: World) -> None:
        (_, ben, *_), job = await cast(world, private=False)
        sealed = (await ben.client.run(world.draft(b"own", private=True))).job
        (wages := tmp_path / "wages").write_text("1200")
        with patch.object(commands.foreground, "with_client", lambda work: work(ben.client)):
            await refused(errors.PolicyRefused, commands.copy(job, input=wages), commands.copy(sealed, public=True))
            assert await commands.copy(job, input=wages, public=True) == 0
        out, notes = capsys.readouterr()
        assert (await ben.client.wait(out.split()[-1])).decrypt() == b"0021"
        assert "like the original" in notes
        with patch.object(commands.foreground, "with_client", return_value=await ben.client.team.original(job)):
            commands.files(job, out=tmp_path / "draft")
        assert "also has standard input" in capsys.readouterr().err
        with patch.object(commands, "client_of_job"), pytest.raises(errors.PolicyRefused, match="link it to you"):
            commands.show(job)

    play(story)


@pytest.mark.slow
def test_a_call_that_came_second_needs_nobody() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        head = await client.contract(await client.deploy(CONTRACT))
        call = Job.builder().call(head, "one", deposit_micro=1).build()
        await client.wait_all(await client.submit_many([call, call]))
        found = await jobs.needs(client, await client.counts(), batches.BatchList([], [], []))
        assert found == jobs.JobNeeds([], needy=0, overtaken=1, partly_failed=0)

    play(story, providers=4)
