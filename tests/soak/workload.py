"""The jobs and writes of a soak test, and the checks of all that was acknowledged."""

from __future__ import annotations

import itertools
import logging
import time
from collections import Counter
from collections.abc import Callable
from typing import TypeVar

from tests.support.ledger.book import Book, read_book
from tests.support.machines.hosts import Host
from tests.support.machines.spread import PATIENCE_S, ends_well, private

import quorate
from quorate import Quorate
from quorate.errors import NotServing, QuorateError

LOG = logging.getLogger("soak")
SERVICE = "journal"
JOURNAL = r"""(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (memory (export "memory") 9)
  (data (i32.const 100) "lines") (data (i32.const 974) "Content-Type: text/plain\n\n")
  (func $span (param $at i32) (param $size i32) (result i32)
    (i32.store (i32.const 0) (local.get $at)) (i32.store (i32.const 4) (local.get $size)) (i32.const 0))
  (func (export "_start") (local $given i32)
    (drop (call $read (i32.const 0) (call $span (i32.const 200) (i32.const 64)) (i32.const 1) (i32.const 16)))
    (local.set $given (i32.load (i32.const 16)))
    (if (i32.eqz (call $open (i32.const 3) (i32.const 0) (i32.const 100) (i32.const 5)
        (i32.ne (local.get $given) (i32.const 0)) (i64.const 66) (i64.const 0) (i32.const 0) (i32.const 12))) (then
      (drop (call $read (i32.load (i32.const 12)) (call $span (i32.const 1000) (i32.const 500000)) (i32.const 1)
        (i32.const 20)))))
    (if (local.get $given) (then
      (drop (call $write (i32.load (i32.const 12)) (call $span (i32.const 200) (local.get $given)) (i32.const 1)
        (i32.const 8)))))
    (drop (call $write (i32.const 1) (call $span (i32.const 974) (i32.add (i32.const 26) (i32.load (i32.const 20))))
      (i32.const 1) (i32.const 8)))))"""
"""It appends each request to a file, and responds with the earlier ones. In a counter, a write that was applied but
never acknowledged could hide a lost one."""
T = TypeVar("T")


class Workload:
    def __init__(self, founder: Host) -> None:
        self._founder = founder
        self._numbers = itertools.count()
        self.jobs: dict[str, bytes] = {}
        self.completed: set[str] = set()
        self.writes: list[bytes] = []
        self.errors: Counter[str] = Counter()
        self.replicas: list[str] = []
        (founder.home.parent / "journal.wat").write_text(JOURNAL)
        founder.quorate("serve", "journal.wat", "--name", SERVICE, "--days", "2", "--spend-day", "1000000")

    def _attempt(self, what: str, call: Callable[[Quorate], T], patience_s: float = 0) -> T | None:
        """Repeat a call until it succeeds, or return None. Errors are expected, above all while the founder is down."""
        deadline = time.monotonic() + patience_s
        while True:
            try:
                with quorate.connect(self._founder.home) as client:
                    return call(client)
            except QuorateError as error:
                self.errors[f"{what}: {type(error).__name__}"] += 1
                LOG.debug("%s: %s: %s", what, type(error).__name__, error)
            if time.monotonic() >= deadline:
                return None
            time.sleep(3)

    def run_job(self, operators: tuple[str, ...] = ()) -> bool:
        """Submit a job with an idempotency key, and return whether it has completed in time."""
        key = f"job-{next(self._numbers)}"
        draft = private(key.encode(), operators=operators)
        job = self._attempt("submit", lambda client: client.submit(draft, key), PATIENCE_S)
        if job is None:
            return False
        self.jobs[job] = key.encode()
        LOG.debug("%s is acknowledged as %s", key, job)
        view = self._attempt("wait", lambda client: client.wait_settled(job, 30), PATIENCE_S)
        if view and view.state == "completed":
            self.completed.add(job)
            LOG.debug("%s has completed in %d ms and %d rounds", key, view.elapsed_ms, view.round)
        return job in self.completed

    def write(self, patience_s: float = 0) -> list[bytes] | None:
        """Append a new line, and return the whole journal if the service acknowledges it."""

        def send(client: Quorate) -> list[bytes]:
            line = b"%d" % next(self._numbers)
            reply = client.services.send(SERVICE, line + b"\n")
            if reply.status != 200:
                raise NotServing(f"the service responded with status {reply.status}: {reply.body[:200]!r}")
            self.writes.append(line)
            LOG.debug("write %s is acknowledged", line.decode())
            return [*reply.body.split(), line]

        return self._attempt("write", send, patience_s)

    def find_replicas(self) -> None:
        if record := self._attempt("record", lambda client: client.services.record(SERVICE)):
            self.replicas = [seat.member.hex() for seat in record.seats]

    def judge_writes(self) -> tuple[list[str], list[str]]:
        """Return failures and remarks."""
        journal = self.write(PATIENCE_S)
        if journal is None:
            return ["The service accepts no write after the last fault."], []
        acknowledged = set(self.writes)
        failures = [f"The acknowledged write {line!r} is lost." for line in sorted(acknowledged - set(journal))]
        failures += [f"Write {line!r} was applied {n} times." for line, n in Counter(journal).items() if n > 1]
        if not failures and [line for line in journal if line in acknowledged] != self.writes:
            failures.append("The journal has the acknowledged writes in another order.")
        return failures, [f"{len(self.writes)} writes were acknowledged, and the journal has {len(journal)}."]

    def judge_jobs(self) -> tuple[list[str], list[str]]:
        """Return failures and remarks. Replaying the ledger also checks that no money was made or lost."""
        failures = [] if self.run_job() else ["A job that began after the last fault did not complete."]
        remarks = []
        deadline = time.monotonic() + PATIENCE_S
        for job in set(self.jobs) - self.completed:
            self._attempt("wait", lambda client, job=job: client.wait_settled(job, max(1, deadline - time.monotonic())))
        with quorate.connect(self._founder.home) as client:
            book = read_book(self._founder.home / "sequencer" / "store.db", client.genesis)
            for job in list(self.jobs):
                try:
                    remarks += self._check_job(client, book, job)
                except (AssertionError, QuorateError) as error:
                    failures.append(f"Job {job} fails its check: {error!r}")
        for job in {event.job.hex() for event in book.opened} - set(self.jobs):
            failures.append(f"Job {job} has an escrow, but was never acknowledged.")
        failures += [f"An honest provider lost stake: {payment}" for payment in book.slashes()]
        summary = f"Of {len(self.jobs)} acknowledged jobs, {len(remarks)} ended in a refunded failure."
        return failures, [summary, *remarks]

    def _check_job(self, client: Quorate, book: Book, job: str) -> list[str]:
        view = client.status(job)
        escrows, settlements = len(book.escrows_of(job)), len(book.settlements_of(job))
        assert view.settled, f"it is not settled: {view}"
        assert escrows == settlements <= 1, f"it has {escrows} escrows and {settlements} settlements"
        paid_micro = sum(one.paid_micro for one in book.settlements_of(job))
        assert paid_micro == view.paid_micro, f"the ledger paid {paid_micro}, but the node reports {view.paid_micro}"
        is_paid = bool(settlements and book.paid(job, "price"))
        if view.state == "completed":
            assert is_paid, "it has completed, but nobody was paid"
            ends_well(client, job, self.jobs[job])
            return []
        assert job not in self.completed, f"it had completed before: {view}"
        # A member that has run the job is paid for that, also if too few others did (docs/adr/jobs.md).
        run_micro = max(book.paid(min(self.completed), "price").values())
        assert not is_paid or max(book.paid(job, "price").values()) <= run_micro, f"it paid for more than a run: {view}"
        reason = f"{view.error} in round {view.round}: {view.detail} {view.setbacks}"
        return [f"Job {job} was refunded but for {paid_micro} micro-credits for the work done. {reason}"]
