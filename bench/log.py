"""Durable entries a second of an agent's log, and the time in which its index is made again from the log alone.

The entries are those of cases with three steps. Each batch is synced, with its tiles and a signed checkpoint. The
second rate also has what an agent does before: it saves the entries in its journal.
"""

from __future__ import annotations

import asyncio
import json
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from _machine import facts

from quorate.adapters.disk_folder import DiskFolder
from quorate.adapters.storage.sqlite import SqliteStore
from quorate.products.clauses.agent.journal import AgentJournal
from quorate.products.clauses.agent.log_writer import BATCH_ENTRIES as BATCH
from quorate.products.clauses.audit.index import LogIndex
from quorate.products.clauses.audit.log import AuditLog
from quorate.products.clauses.audit.signed_checkpoints import NoteSigner
from quorate.products.clauses.rules.log_entries import (
    Entry,
    EntryLabels,
    StepInput,
    StepSubmitted,
    StepVoted,
    entry_bytes,
    file_name,
)

ENTRIES = 100_000
RATE_GOAL_MIN, INDEX_GOAL_S_MAX = 20_000, 30
SIGNER = NoteSigner("office.example/log", bytes(32))


def entries() -> Iterator[Entry]:
    labels = EntryLabels(clause="flood@1", region="TG", domain="disaster-risk", risk="flood", model="flood.py")
    for number in range(ENTRIES // 2):
        job, given, receipt, output = (file_name(b"%d %d" % (number, part)) for part in range(4))
        case = file_name(b"%d" % (number // 3))
        of = {"at_ms": number, "labels": labels, "case": case, "attempt": 1, "step": f"step{number % 3}", "job": job}
        inputs = (StepInput(name="rain.json", source="sealed", digest=given, salted=True),)
        yield StepSubmitted(**of, program=file_name(b""), private=True, inputs=inputs)
        yield StepVoted(**of, verified=True, agreed=4, asked=4, receipt=receipt, output=output, reason="")


def appended(folder: Path, made: list[Entry]) -> dict[str, float]:
    log = AuditLog(DiskFolder(folder), SIGNER)
    began_s, processor_s = time.perf_counter(), time.process_time()
    for first in range(0, ENTRIES, BATCH):
        log.append(first, [entry_bytes(entry) for entry in made[first : first + BATCH]])
    return {
        "durable_entries_per_s": round(ENTRIES / (time.perf_counter() - began_s)),
        "durable_entries_per_s_goal_min": RATE_GOAL_MIN,
        "entries_per_processor_s": round(ENTRIES / (time.process_time() - processor_s)),
    }


async def through_journal(folder: Path, made: list[Entry]) -> dict[str, float]:
    log = AuditLog(DiskFolder(folder / "log"), SIGNER)
    journal = AgentJournal(store := SqliteStore(folder / "store.db"))
    saving, began_s = asyncio.create_task(journal.keep_saving()), time.perf_counter()
    for first in range(0, ENTRIES, BATCH):
        await journal.record(made[first : first + BATCH])
        log.append(first, journal.read(first, BATCH))
    took_s = time.perf_counter() - began_s
    saving.cancel()
    await store.close()
    return {"with_journal_entries_per_s": round(ENTRIES / took_s)}


def indexed(folder: Path) -> dict[str, float]:
    began_s = time.perf_counter()
    log = AuditLog(DiskFolder(folder / "log"), SIGNER)
    opened_s, grown = time.perf_counter() - began_s, LogIndex(folder / "grown.db", log)
    for size in range(777, ENTRIES + 777, 777):
        grown.catch_up(min(size, ENTRIES))
    began_s, processor_s = time.perf_counter(), time.process_time()
    index = LogIndex(folder / "index.db", log)
    while index.catch_up(ENTRIES):
        pass
    digest = index.digest()
    figures = {
        "open_and_check_s": round(opened_s, 2),
        "index_rebuilt_s": round(time.perf_counter() - began_s, 2),
        "index_rebuilt_s_goal_max": INDEX_GOAL_S_MAX,
        "index_rebuilt_processor_s": round(time.process_time() - processor_s, 2),
    }
    assert (digest, index.count({})) == (grown.digest(), ENTRIES), "the new index is not the one that grew with the log"
    return figures


def main() -> None:
    made = list(entries())
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        figures = (
            appended(folder / "log", made) | asyncio.run(through_journal(folder / "agent", made)) | indexed(folder)
        )
        print(json.dumps({"figures": figures, "machine": facts(folder), "peers": {}}))


if __name__ == "__main__":
    main()
