"""The log of a production agent on virtual time: anchors, search, lineage, checks, reruns and retention."""

from __future__ import annotations

import asyncio
import copy
import shutil
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.world.ledger.test_retention import later, live
from tests.world.products.offices import ON_RAIN, Office, step
from tests.world.simulation.world import World, play

from quorate.errors import (
    BadExport,
    BadSignature,
    BrokenLog,
    Gone,
    InvalidField,
    LogForked,
    NotFinished,
    RerunDiffers,
    UnknownBlob,
    UnknownCase,
)
from quorate.ledger.state import with_account
from quorate.model.serialization.codec import encode
from quorate.model.units import DAY_MS, HOUR_MS
from quorate.products.clauses.agent import retention
from quorate.products.clauses.agent.rerun import rerun_export
from quorate.products.clauses.api import logs
from quorate.products.clauses.audit.ownership import anchored_head, checked_anchor, checked_opening
from quorate.products.clauses.client.audits import Audits
from quorate.products.clauses.rules import log_entries as told
from quorate.receipt.parsed_receipt import ParsedReceipt

PRIVATE = "private = true"
CHAIN = step("mirror") + step("back", "steps.mirror", PRIVATE) + step("secret", "stdin", PRIVATE)
SEALED = {"stdin": b"the parcels of Kossi"}


async def office_with_case(world: World, on: str = ON_RAIN) -> tuple[Office, Audits, str]:
    office = await Office(world).start()
    await office.enact(CHAIN, on, SEALED)
    return office, Audits(office), (await office.ended("ev-1")).case


def folder_of(office: Office) -> Path:
    return office.agent_process.tools.folder


@pytest.mark.slow
def test_the_ledger_dates_the_log_and_its_proof_holds_offline() -> None:
    async def story(world: World) -> None:
        office, audit, _ = await office_with_case(world)
        book, vote = office.agent_process.log_writer, office.entries(told.StepVoted)[0]
        await asyncio.sleep(61)
        (found,) = (await audit.search(digest=vote.output, kind="vote")).entries
        assert found.at_ms <= found.anchored_ms <= office.clock.now_ms()
        assert not (await audit.search(digest=told.file_name(b"a tampered output"))).entries

        opened, genesis = office.entries()[0], world.town.genesis
        binding, network = await office.ask(logs.log_file, logs.LogFileName(opened.binding)), book.opened.network
        assert checked_opening(opened, binding, book.log.key, bytes.fromhex(network)) == opened
        with pytest.raises(BrokenLog, match="has not signed"):
            checked_opening(replace(opened, owner=office.names["met"]), binding, book.log.key, bytes.fromhex(network))
        proof = await book.anchor_of(found.place)
        event = checked_anchor(proof, genesis, opened)
        assert (anchored_head(event, opened.origin), event.height) == (book.log.head(), found.anchor_height)
        earlier = replace(proof.anchored, event=encode(replace(event, time_ms=event.time_ms - HOUR_MS)))
        for forged in (replace(proof, anchored=earlier), replace(proof, stamps=())):
            with pytest.raises(BadSignature):
                checked_anchor(forged, genesis, opened)
        with pytest.raises(BrokenLog, match="different log"):
            checked_anchor(proof, genesis, replace(opened, owner=office.names["met"]))

        # Entries and files are public, and none of them has a private value.
        private = office.entries(told.StepVoted)[-1].output
        with pytest.raises(UnknownBlob):
            await office.ask(logs.log_file, logs.LogFileName(private))
        served = [path.read_bytes() for part in ("log", "files/public") for path in _files(folder_of(office) / part)]
        assert not any(b"Kossi" in content or b"issoK" in content for content in served)

    play(story, providers=4)


def _files(folder: Path) -> list[Path]:
    return [path for path in folder.rglob("*") if path.is_file()]


@pytest.mark.slow
def test_an_agent_from_an_old_copy_does_not_start_and_a_lost_log_comes_back(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(step("a"))
        await office.kill()
        folder, old_rows = folder_of(office), copy.deepcopy(office.store._kinds)
        shutil.copytree(folder, tmp_path / "old")
        await office.start()
        await office.ended("ev-1")
        await asyncio.sleep(61)
        head = office.agent_process.log_writer.log.head()
        await office.kill()

        shutil.rmtree(folder / "log")
        await office.start()
        assert office.agent_process.log_writer.log.head() == head
        await office.kill()

        office.store._kinds, office.store._sorted = old_rows, {}
        for said in ("the agent's database has only 2", f"do not continue the {head.size} that are anchored"):
            with pytest.raises(ExceptionGroup) as refusal:
                await office.start()
            assert refusal.group_contains(LogForked, match=said)
            shutil.rmtree(folder)
            shutil.copytree(tmp_path / "old", folder)

    play(story, providers=4)


def test_a_ledger_that_has_lost_an_anchor_is_found() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.agent_process.log_writer.anchor_of(0)
        keeper = world.computers["sequencer"].role
        whole, keeper.state = keeper.state, with_account(keeper.state, office.owner.node_id, anchors=())
        assert (await Audits(office).check()).findings == (
            "the ledger: the ledger reports 0 anchored entries of this log, but earlier it proved 1",
        )
        keeper.state = whole

    play(story, providers=4)


def test_entries_are_found_by_their_labels_and_one_id_leads_to_its_causes() -> None:
    async def story(world: World) -> None:
        office, audit, case = await office_with_case(world)
        await office.enact(step("a"), name="drought", on=ON_RAIN.replace("mono", "other"))
        await asyncio.sleep(5)
        later_ms = office.clock.now_ms()
        await office.ended("ev-2", source="rain/other")
        totals = [
            (await audit.search(**wanted)).total
            for wanted in (
                {"clause": "flood"},
                {"clause": "flood@2"},
                {"region": "TG", "risk": "flood", "domain": "water", "kind": "ended"},
                {"region": "tg", "clause": "Flood", "kind": "ended"},
                {"region": "GH"},
                {"model": "reverse.wasm", "kind": "vote"},
                {"since_ms": later_ms},
                {"until_ms": later_ms, "kind": "started"},
                {"case": case[:6], "step": "back"},
            )
        ]
        assert totals == [12, 0, 2, 1, 0, 4, 5, 1, 3]
        assert [one.place for one in (await audit.search(before=5, limit=2)).entries] == [3, 4]
        for wrong in ({"colour": "red"}, {"kind": "gossip"}, {"case": "x' OR 1"}):
            with pytest.raises(InvalidField):
                await audit.search(**wrong)

        links = (await audit.lineage(office.entries(told.StepVoted)[1].output[:12])).links
        assert [(link.step, link.role) for link in links if link.role not in ("code", "decision")] == [
            *(("", role) for role in ("clause", "trigger")),
            *(("mirror", role) for role in ("input", "run", "proof", "output")),
            *(("back", role) for role in ("run", "proof", "output")),
        ]
        assert all(set(link.parents) <= {one.id for one in links[:at]} for at, link in enumerate(links))
        assert (await audit.lineage(case)).links[-1].role == "end"
        with pytest.raises(UnknownCase):
            await audit.lineage("0" * 12)

        again = await audit.reindex()
        assert again.digest == again.digest_before
        await office.kill()
        for path in folder_of(office).glob("index.db*"):
            path.unlink()
        (folder_of(office) / "index.db").write_bytes(b"no database" * 100)
        await office.start()
        assert await audit.reindex() == again

    play(story, providers=4)


@pytest.mark.slow
def test_the_check_finds_orphans_lost_files_and_an_edit_on_the_disk() -> None:
    async def story(world: World) -> None:
        office, audit, _ = await office_with_case(world)
        report, folder = await audit.check(), folder_of(office)
        assert (report.findings, report.unnamed, report.cases) == ((), (), 1)
        first, *_, last = office.entries(told.StepVoted)
        (folder / "files" / "private" / last.output).unlink()
        (folder / "files" / "public" / first.receipt).write_bytes(b"another receipt")
        (place,) = await office.agent_process.tools.journal.record([replace(first, job="ab" * 32)])
        assert (await audit.check()).findings == (
            f"entry {place} (vote) is an orphan: no job abababab was submitted",
            f"file {first.receipt} of entry {place} was changed",
            f"file {last.output} of entry {place - 2} is lost",
        )
        (bundle,) = _files(folder / "log" / "tile" / "entries")
        bundle.write_bytes(bundle.read_bytes().replace(b'"agreed":3', b'"agreed":4', 1))
        assert (await audit.check()).findings == ("entry 5: this log entry was edited",)

    play(story, providers=4)


@pytest.mark.slow
def test_a_step_is_repeated_with_its_clock_until_its_files_are_deleted() -> None:
    async def story(world: World) -> None:
        office, audit, case = await office_with_case(world)
        await asyncio.sleep(30)
        for name in ("mirror", "back", ""):
            view = await audit.rerun(case[:8], name)
            first, again = [
                ParsedReceipt(await world.customers[0].receipt(job)).job.core for job in (view.first_job, view.job)
            ]
            assert (view.step, view.job != view.first_job) == (name or "secret", True)
            assert (again.started_ms, again.privacy_level) == (first.started_ms, first.privacy_level)

        sealed = office.entries(told.StepSubmitted)[-1].inputs[0].digest
        with pytest.raises(NotFinished):
            await audit.delete("asked for", file=sealed)
        with pytest.raises(InvalidField, match="signed document"):
            await audit.delete("asked for", file=office.entries(told.TextPublished)[0].envelope)
        done = await audit.delete("consent was withdrawn", case=case)
        outputs = {vote.output for vote in office.entries(told.StepVoted)[1:]}
        assert (outputs <= set(done.deleted), done.shared) == (True, (sealed,))
        with pytest.raises(Gone, match=r"[0-9a-f]{64} was deleted on 20\d\d-.*consent was withdrawn"):
            await audit.rerun(case, "back")
        with pytest.raises(Gone, match="was deleted on"):
            await office.export(case, ["back"])
        await office.withdraw("flood")
        await audit.delete("consent was withdrawn", file=sealed)
        assert not _files(folder_of(office) / "files" / "private")
        assert (await audit.check()).findings == ()
        assert (await audit.rerun(case, "mirror")).digest

    play(story, providers=4)


@pytest.mark.slow
def test_a_step_is_repeated_after_a_year_in_which_the_nodes_have_forgotten_its_job() -> None:
    async def story(world: World) -> None:
        office, audit, case = await office_with_case(world, f'{ON_RAIN}\nkeep = "2y"')
        votes = office.entries(told.StepVoted)
        await asyncio.sleep(10)
        await office.kill()
        await later(366)
        await office.start()
        await asyncio.sleep(1)
        assert not await world.customers[0].list()
        for vote in (votes[0], votes[-1]):
            view = await audit.rerun(case, vote.step)
            assert (view.first_job, bool(view.digest)) == (vote.job, True)
            assert office.clock.now_ms() - vote.at_ms > 365 * DAY_MS
        assert (await audit.check()).findings == ()

    live(story, providers=4)


@pytest.mark.slow
def test_an_export_of_a_result_that_all_members_have_forged_differs_when_it_is_run_here() -> None:
    exports: list[bytes] = []

    async def story(world: World) -> None:
        office = await Office(world).start()
        await office.enact(step("a"))
        exports.append(await office.export((await office.ended("ev")).case))

    play(story, providers=4, members={"colluder": 4})
    with pytest.raises(RerunDiffers, match="step a: standard output differs at byte"):
        asyncio.run(rerun_export(exports[0]))
    with pytest.raises(BadExport):
        asyncio.run(rerun_export(exports[0][:-200]))


@pytest.mark.slow
def test_files_stay_as_long_as_their_clause_says(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retention, "SWEEP_EVERY_S", 20)

    async def story(world: World) -> None:
        office, audit, case = await office_with_case(world, f'{ON_RAIN}\nlate = "1m"\nkeep = "2m"')
        files, vote = office.agent_process.tools.files, office.entries(told.StepVoted)[0]
        await asyncio.sleep(90)
        newer = await office.ended("ev-2")
        assert not office.entries(told.FileDeleted)
        await asyncio.sleep(55)
        # Both cases have the same public output, so the newer one keeps it.
        assert (files.has(vote.receipt), files.has(vote.output)) == (False, True)
        with pytest.raises(Gone, match="keeps it no longer"):
            await audit.rerun(case, "mirror")
        assert (await audit.rerun(newer.case)).digest

        await office.withdraw("flood")
        await asyncio.sleep(100)
        assert files.names() == {office.entries()[0].binding, office.entries()[1].envelope}
        assert (await audit.check()).findings == ()
        assert (await office.case(case)).state == "done"

        # The agent was killed between the entry of a deletion and the deletion.
        await office.kill()
        (folder_of(office) / "files" / "public" / vote.output).write_bytes(b"left behind")
        await office.start()
        await asyncio.sleep(1)
        assert not files.has(vote.output)

    play(story, providers=4)
