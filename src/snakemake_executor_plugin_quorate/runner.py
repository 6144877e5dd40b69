"""Submits steps within the budget, and waits for their jobs. Each step calls this from a thread of its own."""

from __future__ import annotations

import contextlib
import math
import os
import re
import secrets
import shutil
import threading
import time
from collections.abc import Callable, Collection
from dataclasses import replace
from pathlib import Path
from typing import TypeVar, cast

import quorate
from quorate import errors
from quorate.client.batches import old_copies
from quorate.client.batches.records import Batch
from quorate.client.batches.terms import (
    compute_most_micro,
    describe_awaited,
    describe_odds,
    describe_outvoted,
    describe_readers,
    limit_price,
)
from quorate.client.drafting.defaults import Fitted
from quorate.client.functions.pacer import may_draw_again
from quorate.client.keys.keyring import keyring_of
from quorate.home.config import home_folder
from quorate.model.demands import THIN_POOL, ProofMethod
from quorate.model.protocols import awaits_upgrade
from quorate.verify.methods import CHECK, uses_check
from snakemake_executor_plugin_quorate.metadata import METADATA_SCRIPT, write_metadata_script
from snakemake_executor_plugin_quorate.records import STATE_DIRECTORY, Records
from snakemake_executor_plugin_quorate.settings import ExecutorSettings
from snakemake_executor_plugin_quorate.steps import Step, stamp_file

MICRO = 1_000_000
POLL_S = 1.0
SHORTAGE_POLL_S = 5.0
SHORTAGE_S_MAX = 600
DATA_SETS_MAX = 6  # a job has at most eight, and its image and its other large files may need one each
WHAT_IS_SENT = (
    "the providers of each job can read its command, its inputs, the files that its command, its params or "
    "--quorate-files name, the variables of `envvars:` and, for a script, the workflow's config"
)
WHAT_DIFFERS = (
    "inputs keep their dates to the second, but not their owner; a date that a command sets itself, as cp -p and unzip "
    "do, is not kept, and statically linked programs may see wrong dates"
)
ACCEPT_SMALLER_POOL = "to go on with worse odds, run Snakemake again with --quorate-accept-smaller-pool"
OLD_COPIES = STATE_DIRECTORY / "confirmation"
WAITS_FOR_CREDITS = "some jobs wait for credits, because each running job holds the most that it can cost"
_EARLIER_SCRIPT = re.compile(
    rb"(?s)set -e\nlink\(\) .*?>\.quorate-step/executables\n((if_occupied )?rm -rf -- [^\n]*\n)*"
)


def locate_work(step: Step) -> Path:
    """Return the directory for the step's added files and its downloads."""
    return STATE_DIRECTORY / "work" / step.name


def is_same_step(step: Step, digest: str, record: dict[str, str], read_input: Callable[[], bytes]) -> bool:
    """Return whether the `record` of an earlier run is one of this step, whose digest is `digest`.

    The digest covers the plugin's script, which was another in release 0.8.0. Only the job's input still has that.
    """
    if record["digest"] == digest:
        return True
    with contextlib.suppress(errors.UserError):
        if found := _EARLIER_SCRIPT.search(read_input()):
            return replace(step, script=found[0].decode(errors="replace")).compute_digest() == record["digest"]
    return False


T = TypeVar("T")


class Runner:
    """The jobs of one run of Snakemake.

    `jobs` has the digest, the idempotency key and the job of each step whose result is not saved yet, so that a later
    run does not pay again. `data` has the stamps of the local files that each data set can stand in for.
    """

    def __init__(self, compute: quorate.Quorate, settings: ExecutorSettings, say: Callable[[str], None]) -> None:
        self.compute = compute
        self.jobs = Records("jobs")
        self.data = Records("data")
        self.stopping = threading.Event()
        self.paid_micro = 0
        self._settings = settings
        self._say = say
        self._held_micro: dict[str, int] = {}
        self._money = threading.Lock()
        self._submitting = threading.Lock()
        self._quoted_pools: set[int] = set()
        if OLD_COPIES.exists():
            self._adopt_copies(Batch(OLD_COPIES))

    def _adopt_copies(self, batch: Batch) -> None:
        """Give each step one of the copies on which release 0.8.0 has found agreement, and forget all others."""
        if old_copies.has_copies(batch):
            while not (verdicts := old_copies.read_verdicts(batch)).is_complete:
                self.compute.providers()  # raises the error of a node that cannot be reached
                self._say("the workflow waits for the copies that an earlier release has started")
                time.sleep(POLL_S)
            for name, record in self.jobs.copy().items():
                if claim := verdicts.agreed.get(record["key"]):
                    self.jobs.put(name, record | {"job": claim.job})
        for name in keyring_of(home_folder()).data_names():
            if any(name.startswith(f"snakemake-{one['key'][:12]}-input") for one in self.jobs.copy().values()):
                self.compute.remove_data(name)
        shutil.rmtree(OLD_COPIES, ignore_errors=True)

    def quote(self, step: Step, budget_micro: int | None = None) -> tuple[quorate.Draft, quorate.Quote]:
        """Build the step's job, and tell the user who can read its files. Raises QuorateError if it cannot start."""
        built = self._build_draft(step, budget_micro)
        draft, quote = self._once_upgraded(lambda: self.compute.fit(built))
        if quote.error:
            raise getattr(errors, quote.error, errors.JobFailed)(quote.detail)
        for sentence in (WHAT_IS_SENT, *quote.who_sees, WHAT_DIFFERS):
            self._say(sentence)
        # The odds change a little with every job, so they are printed once for each size of the pool.
        if step.is_voted and quote.risk and quote.risk.operators not in self._quoted_pools:
            self._quoted_pools.add(quote.risk.operators)
            self._say(describe_readers(quote, draft))
            self._say(describe_odds(quote, draft))
        return draft, quote

    def _once_upgraded(self, work: Callable[[], T]) -> T:
        """Do the work, and wait without a limit while the network refuses it until its upgrade."""
        while not self.stopping.is_set():
            try:
                return work()
            except errors.NotServing as error:
                if not awaits_upgrade(error):
                    raise
                self._say(f"jobs wait, because {error.message}; fix: {error.fix}")
            self.stopping.wait(SHORTAGE_POLL_S)
        raise errors.Interrupted("Snakemake is stopping")

    def _build_draft(self, step: Step, budget_micro: int | None = None) -> quorate.Draft:
        data, covered = self._find_data_sets(step)
        draft = self._build_container(step, data, covered, budget_micro)
        # Only a draft tells which files Quorate treats as large.
        if uploaded := {file.path for file in draft.local_files}.intersection(step.inputs):
            draft = self._build_container(step, data, covered, budget_micro, uploaded)
        if covered or uploaded:
            self._say(
                f"rule {step.rule} does not see the dates and permissions of its large inputs; if its result "
                f"depends on them, as with gzip, tar or make, pass --quorate-local {step.rule}"
            )
        return draft

    def _build_container(
        self, step: Step, data: list[str], covered: set[str], budget_micro: int | None, uploaded: Collection[str] = ()
    ) -> quorate.Draft:
        """Build the job. Its large inputs are those that the sets `data` have `covered`, and the `uploaded` ones."""
        added = {**step.added, METADATA_SCRIPT: write_metadata_script(step.metadata, covered.union(uploaded))}
        files = []
        for name, path in step.inputs.items():
            if name not in covered:
                files.append(f"./{path}" if name == path else f"{name}={os.path.abspath(path)}")
        for name, content in added.items():
            source = locate_work(step) / name
            source.parent.mkdir(parents=True, exist_ok=True)
            source.write_bytes(content)
            files.append(f"{name}={source}")
        builder = quorate.Job.container(
            step.image,
            [step.shell, "-s"],
            entrypoint="",  # as with `apptainer exec`, which Snakemake uses
            files=files,
            data=[self.compute.data(name) for name in data],
            env=step.environment,
            stdin=step.script.encode(),
            vote_on=step.patterns if step.is_voted else (),
            share_private_image=self._settings.share_private_image,
            memory_bytes=step.memory_bytes,
            run_ms=step.run_ms,
            note=self._say,
        )
        builder.name(step.rule).resources(cpu_cores=step.threads, storage_bytes=step.disk_bytes)
        settings = self._settings
        builder.proof(cast("ProofMethod", settings.proof if step.is_voted else "trust"))
        if step.is_voted and settings.replication:
            builder.replication(settings.replication)
        if step.is_voted and settings.accept_smaller_pool and settings.proof == CHECK:
            builder.allow(THIN_POOL)
        if budget_micro is not None:
            builder.budget(budget_micro)
        return builder.build()

    def _find_data_sets(self, step: Step) -> tuple[list[str], set[str]]:
        """Return the data sets that can replace inputs, and those inputs. A job's providers get the key to a whole set,
        so all its files must be inputs of the step."""
        names: list[str] = []
        covered: set[str] = set()
        for name, stamps in sorted(self.data.copy().items()):
            is_current = all(path in step.inputs and stamp_file(step.inputs[path]) == stamps[path] for path in stamps)
            if is_current and len(names) < DATA_SETS_MAX and covered.isdisjoint(stamps):
                with contextlib.suppress(errors.UnknownData):  # the user may have removed it
                    self.compute.data(name)
                    names.append(name)
                    covered.update(stamps)
        return names, covered

    def run(self, step: Step) -> quorate.JobView:
        """Run the step, or resume its job, and return the settled job. Raises QuorateError."""
        digest = step.compute_digest()
        job = self._find_earlier_job(step, digest)
        redraws = 0
        while True:
            job = job or self._submit_when_possible(step, digest)
            view = self._wait(job)
            for line in describe_outvoted(view):
                self._say(line)
            if view.has_result:
                return view
            self.jobs.remove(step.name)
            if not may_draw_again(view, redraws):
                return view
            self._say(f"job {job[:12]} of rule {step.rule} has lost its providers, so another job replaces it")
            redraws += 1
            job = ""

    def _find_earlier_job(self, step: Step, digest: str) -> str:
        """Return the job that an earlier run has submitted for this step, if it is still of use."""
        record = self.jobs.get(step.name)
        if not record or not record["job"]:
            return ""
        with contextlib.suppress(errors.UnknownJob):
            view = self.compute.status(record["job"])
            is_same = is_same_step(step, digest, record, lambda: self.compute.team.original(view.job).input)
            is_same = is_same and view.program in self._list_programs(step)
            if is_same and (view.has_result or not view.ended):
                self._say(f"rule {step.rule} continues with job {view.job[:12]}")
                with self._money:
                    self._held_micro[view.job] = view.price_max_micro
                return view.job
            if not is_same:
                self._say(f"rule {step.rule}, its image or an input has changed, so job {view.job[:12]} is replaced")
            if not view.ended:
                self.compute.cancel(view.job)
        self.jobs.remove(step.name)
        return ""

    def _list_programs(self, step: Step) -> set[str]:
        """Return the programs with which the step could run now. A tag in a registry may name another image than
        before, and the program of a large image also depends on the providers' release."""
        return {variant.program.digest.hex() for variant in self._build_draft(step).variants}

    def _submit_when_possible(self, step: Step, digest: str) -> str:
        deadline = time.monotonic() + SHORTAGE_S_MAX
        while True:
            try:
                # One step at a time, so that each sees the credits that the earlier ones hold.
                with self._submitting:
                    return self._once_upgraded(lambda: self._submit(step, digest))
            except (errors.CohortTooLarge, errors.MatchTimeout, errors.NoNetwork, errors.QueueFull) as error:
                if time.monotonic() > deadline:
                    raise
                self._say(f"rule {step.rule} waits for up to {SHORTAGE_S_MAX // 60} minutes: {error.message}")
                self.stopping.wait(SHORTAGE_POLL_S)

    def _submit(self, step: Step, digest: str) -> str:
        draft, held_micro = self._fit_within_budget(step)
        record = self.jobs.get(step.name)
        # After a kill during the submission, the same key finds the job that the node may have accepted.
        key = record["key"] if record and record["digest"] == digest else secrets.token_hex(16)
        self.jobs.put(step.name, {"digest": digest, "key": key, "job": ""})
        try:
            job = self.compute.submit(draft, key)
        except (errors.JobError, errors.UserError):
            self.jobs.remove(step.name)
            raise
        with self._money:
            self._held_micro[job] = held_micro
        self.jobs.put(step.name, {"digest": digest, "key": key, "job": job})
        return job

    def _fit_within_budget(self, step: Step) -> tuple[quorate.Draft, int]:
        """Wait until the budget and the balance cover the job, and return it with the most that it can cost. Only a job
        that runs alone gets less than its usual limit of processor time, because less might make it fail."""
        while not self.stopping.is_set():
            left_micro, others = self._find_rest()
            draft, quote = self.quote(step)
            most_micro = compute_most_micro(Fitted(draft, quote)) if uses_check(draft.proof) else quote.escrow_micro
            if most_micro <= left_micro and not (others and draft.hold == "shrunk"):
                return limit_price(draft, most_micro), most_micro
            if not others:
                rest_micro = max(1, math.floor(left_micro))
                if quote.escrow_micro > left_micro:
                    draft, quote = self._quote_with_rest(step, rest_micro)
                return limit_price(draft, rest_micro), rest_micro if uses_check(draft.proof) else quote.escrow_micro
            self._say(WAITS_FOR_CREDITS)
            while self._find_rest()[1] >= others and not self.stopping.wait(POLL_S):
                pass
        raise errors.Interrupted("Snakemake is stopping")

    def _find_rest(self) -> tuple[float, int]:
        """Return what is neither paid nor held of the budget, and how many jobs hold a part of it."""
        with self._money:
            held_micro = sum(self._held_micro.values())
            return self._settings.budget * MICRO - self.paid_micro - held_micro, len(self._held_micro)

    def _quote_with_rest(self, step: Step, left_micro: int) -> tuple[quorate.Draft, quorate.Quote]:
        with contextlib.suppress(errors.UnaffordableJob):
            draft, quote = self.quote(step, left_micro)
            if quote.escrow_micro <= left_micro:
                return draft, quote
        message = f"the remaining {left_micro / MICRO:.4f} credits of the budget do not cover another job"
        raise errors.UnaffordableJob(message, fix="run Snakemake again with a higher --quorate-budget")

    def _wait(self, job: str) -> quorate.JobView:
        """Wait until the job is settled, and count its price. Cancel it if Snakemake is stopping."""
        view = None
        try:
            while view is None:
                if self.stopping.is_set():
                    self._cancel(job)
                    raise errors.Interrupted("Snakemake is stopping")
                view = self._poll(job)
            return view
        finally:
            with self._money:  # a job whose end is unknown counts with all that it holds
                held_micro = self._held_micro.pop(job)
                self.paid_micro += view.paid_micro if view else held_micro

    def _cancel(self, job: str) -> None:
        try:
            self.compute.cancel(job)
        except quorate.QuorateError as error:
            self._say(f"job {job[:12]} may still be running: {error.message}; fix: run quorate cancel {job[:12]}")

    def _poll(self, job: str) -> quorate.JobView | None:
        try:
            return self.compute.wait_settled(job, POLL_S)
        except errors.WorldError as error:
            if error.field != "timeout":
                raise
        if awaited := describe_awaited([self.compute.status(job)]):
            self._say(f"steps wait for {awaited}; {ACCEPT_SMALLER_POOL}")
        return None
