"""Lists, streams, counts, timelines and probes of production nodes, also over restarts and months."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any

import msgspec
import pytest
from tests.world.ledger.test_retention import later, live, restart, rows
from tests.world.simulation.customers import customer
from tests.world.simulation.world import World, play

from quorate.api import endpoints
from quorate.api.endpoints import OWNER, Caller, monitoring, operations
from quorate.api.endpoints.drain import drain
from quorate.api.endpoints.monitoring import EventPlace, JobEventPlace, LastPeriods, Newest
from quorate.api.http_forms import JobChanges
from quorate.errors import InvalidField, NotServing
from quorate.model.responses.monitoring_views import JobChange
from quorate.node.roles.requester import job_feed, job_history


async def named(world: World, name: str, given: bytes = b"abc") -> str:
    """A settled job, or one that runs for long."""
    job = await world.submit(replace(world.draft(given, "trust"), listed_name=name))
    await (asyncio.sleep(1) if given.startswith(b"long") else world.customers[0].wait_settled(job))
    return job


async def ask(world: World, verb: endpoints.Endpoint[Any, Any], question: Any = None, caller: Caller = OWNER) -> Any:
    return await verb.call(world.nodes[0].handlers, caller, question)


async def until_quiet(stream: JobChanges) -> list[JobChange]:
    """The changes up to the next sign of life, which is the last one."""
    found = [await anext(stream)]
    while found[-1].job:
        found.append(await anext(stream))
    return found


async def resumed(world: World, cursor: str = "", caller: Caller = OWNER) -> tuple[JobChanges, str]:
    stream = await ask(world, monitoring.changes, EventPlace(cursor), caller)
    return stream, (await anext(stream)).cursor


def names(changes: list[JobChange]) -> list[tuple[str, str]]:
    return [(change.job.name, change.job.state) for change in changes if change.job]


@pytest.mark.slow
def test_a_list_has_filters_and_a_cursor_that_new_jobs_do_not_move(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        jobs = [await named(world, *one) for one in (("Größe 1",), ("b", b"trap"), ("größe 2",), ("d", b"long 9"))]

        async def found(**wanted: Any) -> list[int]:
            return [jobs.index(view.job) for view in (await client.page(**wanted)).jobs]

        assert await found(state="open") == await found(state="running") == [3]
        assert await found(state="failed,open") == [3, 1]
        assert await found(text="GRÖSSE") == [2, 0]
        assert await found(text="größe", state="failed") == await found(text=jobs[1][:20] + "x") == []
        assert await found(text=jobs[1][:5]) == await found(text=jobs[1]) == [1]
        assert await found(since_ms=(await client.status(jobs[2])).submitted_ms) == [3, 2]
        first = await client.page(2)
        jobs.append(await named(world, "new"))
        await restart(world.nodes[0])
        assert await found(cursor=first.next) == [1, 0]
        assert (await client.page(2, cursor=first.next)).next == ""
        world.nodes[0].disk.store._kinds["ended_job"][bytes.fromhex(jobs[2])] = b"a search does not read this"
        monkeypatch.setattr(job_history, "WORK_MAX", 1)
        short = await ask(world, monitoring.listing, Newest(text="e 1"))
        assert (short.jobs, bool(short.next)) == ((), True)
        assert await found(text="e 1") == [0]

    live(story, providers=1)


def test_wrong_filters_cursors_and_names_are_refused_by_name() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        for field, wrong in {"state": "done", "cursor": "abc", "text": "x" * 81, "limit": 0, "since_ms": -1}.items():
            with pytest.raises(InvalidField, match=field):
                await client.page(**{field: wrong})
        for per, last in (("minute", 1441), ("hour", 0), ("day", 1)):
            with pytest.raises(InvalidField, match="per" if per == "day" else "last"):
                await client.counts(per, last)
        for cursor in ("x", "0" * 16, "f" * 16):
            with pytest.raises(InvalidField, match="after"):
                await resumed(world, cursor)
        draft = world.draft(b"", "trust")
        with pytest.raises(InvalidField, match="80 printable"):
            replace(draft, listed_name="x" * 81)
        object.__setattr__(draft, "listed_name", "\x1b[2J")  # as a client would that checks nothing
        with pytest.raises(InvalidField, match="80 printable"):
            await client.submit(draft)
        assert not await client.list()

    play(story, providers=1)


@pytest.mark.slow
def test_a_stream_goes_on_from_each_cursor_and_after_a_crash(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(job_feed, "PORTION", 2)

    async def story(world: World) -> None:
        await named(world, "before")
        stream, start = await resumed(world)
        for name in "abc":
            await named(world, name)
        seen = await until_quiet(stream)
        assert names(seen) == [(name, "completed") for name in "abc"], "a slow reader gets only the newest views"
        await named(world, "d", b"long 3")
        await restart(world.nodes[0])
        for place, cursor in enumerate((start, *(change.cursor for change in seen[:3]))):
            again = await until_quiet((await resumed(world, cursor))[0])
            assert list(dict(names(again)).items()) == [(name, "completed") for name in "abcd"[place:]]
            assert place or names(again)[3][1] != "completed", "an open job is told again after a restart"
        await later(6.9)
        assert len(names(await until_quiet((await resumed(world, start))[0]))) == 4
        await later(0.3)
        assert not rows(world.nodes[0])["settled_job"]
        with pytest.raises(InvalidField, match="7 days"):
            await resumed(world, start)

    live(story, providers=1)


@pytest.mark.slow
def test_readers_are_woken_by_a_change_and_leave_nothing_behind() -> None:
    async def story(world: World) -> None:
        client, job = world.customers[0], await named(world, "a", b"long 9")
        streams = [(await resumed(world))[0], await ask(world, monitoring.events, JobEventPlace(job))]
        streams.append(await ask(world, monitoring.events, JobEventPlace(job, (await anext(streams[1])).cursor)))
        waiting = [asyncio.ensure_future(anext(stream)) for stream in streams]
        await asyncio.sleep(1)
        assert "quorate_streams 3\n" in await client.metrics()
        assert not any(one.done() for one in waiting)
        await client.cancel(job)
        await asyncio.sleep(0.2)
        assert [one.result().job.job for one in waiting] == [job] * 3
        assert [change async for change in streams[1]][-1].job.settled
        for stream in streams:
            await stream.aclose()
        assert "quorate_streams 0\n" in await client.metrics()
        assert not world.nodes[0].role.event_recorder.feed._readers

    play(story, providers=1)


@pytest.mark.slow
def test_a_job_that_only_waits_for_an_offer_makes_no_events() -> None:
    async def story(world: World) -> None:
        await world.submit(replace(world.draft(b"", "trust"), regions=("nowhere",)))
        stream, _ = await resumed(world)
        assert names(await until_quiet(stream)) == []

    play(story, providers=1)


@pytest.mark.slow
def test_a_caller_sees_and_counts_only_its_own_accounts(tmp_path: Any) -> None:
    async def story(world: World) -> None:
        town = world.town
        keys = town.identities[town.customers[1]]
        ben = customer(world.nodes[0], keys, town.genesis, tmp_path, town.dice("ben"))
        caller = msgspec.structs.replace(OWNER, identities={keys.node_id})
        stream, _ = await resumed(world, caller=caller)
        await ben.wait(await ben.submit(replace(world.draft(b"", "trust"), listed_name="ben")))
        await named(world, "ann")
        await named(world, "ann", b"long 9")
        for who, listed, under_way, settled in ((caller, ["ben"], 0, 1), (OWNER, ["ann", "ann", "ben"], 1, 2)):
            assert [view.name for view in (await ask(world, monitoring.listing, Newest(), who)).jobs] == listed
            assert len((await ask(world, monitoring.listing, Newest(state="open"), who)).jobs) == under_way
            counts = await ask(world, monitoring.counts, LastPeriods(), who)
            assert (counts.open, counts.escrow_micro > 0, counts.total.jobs) == (under_way, under_way, settled)
            assert (await ask(world, monitoring.providers, None, who)).providers[0].busy == under_way
        assert names(await until_quiet(stream)) == [("ben", "completed")]

    play(story, providers=1, nodes=2)


@pytest.mark.slow
def test_counts_equal_the_list_survive_a_crash_and_go_in_their_time() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        for given in (b"a", b"long 2", b"long 3", b"trap"):
            await client.wait_settled(await named(world, "", given))
        await restart(world.nodes[0])
        await later(0.01)
        await client.wait_settled((await client.cancel(await named(world, "", b"long 9"))).job)
        counts, views = await client.counts(), await client.list()
        total = counts.total
        assert (total.jobs, total.completed, total.failed, total.cancelled, total.unanimous) == (5, 3, 1, 1, 4)
        assert total.paid_micro == sum(view.paid_micro for view in views) > 0
        assert total.median_ms == round(views[3].elapsed_ms, -2)
        assert [one.start_ms - total.start_ms for one in counts.periods] == list(range(0, 3_600_000, 60_000))
        assert (counts.periods[-1].jobs, sum(one.jobs for one in counts.periods)) == (1, 5)
        await later(89)
        assert ((await client.counts("hour", 2160)).total.jobs, rows(world.nodes[0])["count_minute"]) == (5, 0)
        await later(2)
        assert not rows(world.nodes[0])["count_hour"]

    live(story, providers=1)


@pytest.mark.slow
def test_a_timeline_has_the_times_the_votes_and_the_money() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        job = await world.submit(world.draft(b"long 3", "quorum 3 of 4", private=True))
        await asyncio.sleep(1)
        line = await client.timeline(job)
        assert [step.state for step in line.steps] == ["done"] * 3 + ["under_way"] + ["to_come"] * 3
        assert {(place.vote, place.vote_digest) for place in line.places} == {("due", "")}
        await client.wait(job)
        await restart(world.nodes[0])
        line = await client.timeline(job[:8])
        assert {step.state for step in line.steps} == {"done"}
        assert [step.name for step in line.steps if step.ended_ms - step.began_ms > 2_500] == ["execute"]
        assert (line.needed, sorted(place.vote for place in line.places)) == (3, ["agreed"] * 3 + ["dissented"])
        assert len({place.vote_digest for place in line.places}) == 2
        assert all(one.asked_ms <= one.started_ms < one.committed_ms <= one.opened_ms for one in line.places)
        assert sum(place.paid_micro for place in line.places) == line.escrow_micro - line.refunded_micro > 0
        assert ((total := (await client.counts()).total).voted, total.unanimous) == (1, 0)
        job = (await client.cancel(await named(world, "", b"long 9"))).job
        await client.wait_settled(job)
        line = await client.timeline(job)
        assert [step.state for step in line.steps[3:]] == ["failed", "skipped", "done", "skipped"]
        assert {(place.round, place.vote) for place in line.places} == {(1, "none"), (0, "none")}
        too_long = await client.wait_settled(await world.submit(world.draft(b"long 99")))
        assert [step.name for step in (await client.timeline(too_long.job)).steps if step.state == "failed"] == [
            "execute"
        ]

    play(story, providers=4, nodes=1, members={"wrong_byte": 1})


def test_probes_and_the_list_of_providers_follow_drains_and_deaths() -> None:
    async def story(world: World) -> None:
        client, handlers = world.customers[0], world.computers["p00"].handlers
        await asyncio.sleep(1)
        assert (await operations.readiness.call(handlers, OWNER, None)).status == "ready"
        await drain.call(handlers, OWNER, None)
        await world.computers["p01"].kill()
        await asyncio.sleep(15)
        assert [one.state for one in (await client.providers()).providers] == ["away", "silent", "ready"]
        with pytest.raises(NotServing):
            await operations.readiness.call(handlers, OWNER, None)
        assert (await operations.health.call(handlers, OWNER, None)).status == "alive"
        assert "quorate_ready 0\n" in await operations.metrics.call(handlers, OWNER, None)
        assert await client.is_ready()
        await world.computers["sequencer"].kill()
        await asyncio.sleep(15)
        assert not await client.is_ready()

    play(story, providers=3)
