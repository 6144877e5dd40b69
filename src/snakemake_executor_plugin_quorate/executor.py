"""The executor that Snakemake calls. Only the scheduler's thread reads the workflow; each step waits in its own."""

from __future__ import annotations

import contextlib
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from snakemake.benchmark import BenchmarkRecord
from snakemake.common import get_container_image
from snakemake_interface_common.exceptions import WorkflowError
from snakemake_interface_executor_plugins.executors.base import AbstractExecutor, SubmittedJobInfo
from snakemake_interface_executor_plugins.settings import SharedFSUsage

import quorate
from quorate import errors
from quorate.client.batches.records import is_copy
from quorate.verify.check.requirements import COPIES_MIN
from quorate.verify.methods import CHECK
from snakemake_executor_plugin_quorate import results
from snakemake_executor_plugin_quorate.commands import read_script
from snakemake_executor_plugin_quorate.images import load_image_records
from snakemake_executor_plugin_quorate.records import Records
from snakemake_executor_plugin_quorate.refusals import is_below, join_some, list_unchecked_logs, require_servable
from snakemake_executor_plugin_quorate.runner import MICRO, Runner, locate_work
from snakemake_executor_plugin_quorate.settings import ExecutorSettings
from snakemake_executor_plugin_quorate.steps import (
    Step,
    build_step,
    locate_here,
    outline_step,
    place_in_job,
    stamp_file,
)

THREADS_MAX = 256


class Saved(NamedTuple):
    """A step whose outputs are saved, the `program` that has run it, and the local files of its data sets by name."""

    step: Step
    program: str
    data_sets: dict[str, list[str]]


class Executor(AbstractExecutor):
    """Runs Snakemake's jobs on Quorate.

    It does not derive from `RemoteExecutor`, which starts another Snakemake for each job, and whose `cancel` misses the
    jobs that it is checking at that moment.
    """

    def __init__(self, workflow: Any, logger: Any) -> None:
        super().__init__(workflow, logger)
        self._settings: ExecutorSettings = workflow.executor_settings or ExecutorSettings()
        self._said: set[str] = set()
        self._unchecked = Records("unchecked")  # the files that no vote covers, or that depend on such files
        self._saved: dict[Any, Saved] = {}
        self._pool = ThreadPoolExecutor(THREADS_MAX)
        self._umask = os.umask(0o077)
        os.umask(self._umask)
        self._require_usable_settings()
        workflow.localrules(*self._settings.local)
        self._logs = {path for job in self.dag.jobs for path in list_unchecked_logs(job)}
        self._check_rules()
        if not len(self.dag):  # Snakemake then ends without a call of `shutdown`
            self._report_unchecked()

    @cached_property
    def _runner(self) -> Runner:
        return Runner(quorate.connect(), self._settings, self._say)

    def _say(self, note: str, topic: str = "") -> None:
        """Print a note, unless it or another on its topic has been printed."""
        if note and (topic or note) not in self._said:
            self._said.add(topic or note)
            self.logger.warning(f"quorate: {note}")

    def _say_notes(self, step: Step) -> None:
        for topic, note in step.notes.items():
            self._say(note, topic)

    def _require_usable_settings(self) -> None:
        settings = self._settings
        if self.workflow.remote_execution_settings.immediate_submit:
            raise WorkflowError("Quorate needs a running Snakemake to save results; fix: omit --immediate-submit")
        if self.workflow.remote_execution_settings.precommand:
            raise WorkflowError("Quorate runs only the commands of rules; fix: omit --precommand")
        if self.workflow.remote_execution_settings.container_image != get_container_image():
            raise WorkflowError("Quorate does not use --container-image; fix: pass the image with --quorate-image")
        if set(self.workflow.storage_settings.shared_fs_usage) != set(SharedFSUsage.all()):
            raise WorkflowError("Quorate saves all results on this machine; fix: omit --shared-fs-usage")
        if not settings.budget > 0:
            raise WorkflowError("--quorate-budget is not above zero; fix: pass an amount of credits, such as 50")
        if settings.replication is not None and settings.proof != CHECK:
            raise WorkflowError("--quorate-replication does not apply to a vote; fix: omit --quorate-proof")
        if settings.replication is not None and settings.replication < COPIES_MIN:
            raise WorkflowError(f"--quorate-replication is out of range; fix: pass at least {COPIES_MIN}")
        named = {*settings.local, *settings.unchecked, *settings.simulated_clock}
        for name in sorted(named - {rule.name for rule in self.workflow.rules}):
            raise WorkflowError(f"the workflow has no rule {name}; fix: pass a name that --list-rules prints")
        for path in settings.files:
            if not os.path.exists(path):
                raise WorkflowError(f"{path} does not exist; fix: remove it from --quorate-files")

    def _check_rules(self) -> None:
        """Refuse all rules that cannot run, and say who can read the files, before anything is paid."""
        steps: dict[tuple[str, str], Step] = {}
        refusals: dict[str, str] = {}
        for job in self.dag.needrun_jobs():
            if job.is_local:
                continue
            try:
                require_servable(job)
                step = outline_step(job, self._settings)
                if steps.setdefault((step.rule, step.image), step) is step and not job.is_shell:
                    read_script(job)
            except WorkflowError as error:
                refusals.setdefault(job.name, str(error))
        if refusals:
            raise WorkflowError("\n".join(sorted(refusals.values())))
        for step in steps.values():
            self._say_notes(step)
            try:
                self._runner.quote(step)
            except quorate.QuorateError as error:
                raise WorkflowError(f"rule {step.rule} cannot start: {_translate(error)}") from None

    def run_job(self, job: Any) -> None:
        info = SubmittedJobInfo(job)
        try:
            for member in job.jobs if job.is_group() else [job]:
                require_servable(member)
            self._prepare_outputs(job)
            self._logs |= list_unchecked_logs(job)
            step = build_step(job, self._settings, self._logs)
            runner = self._runner
        except (WorkflowError, quorate.QuorateError, OSError) as error:
            self.report_job_error(info, msg=f"{error}\n")
            return
        self._say_notes(step)
        is_unchecked = not step.is_voted or self._reads_unchecked(job, list(step.inputs.values()))
        job.register()  # if Snakemake is killed while it saves the outputs, they count as incomplete
        self.report_job_submission(info)
        self._pool.submit(self._follow, runner, info, step, is_unchecked)

    def _prepare_outputs(self, job: Any) -> None:
        self.workflow.async_run(job.check_protected_output())
        self.workflow.async_run(job.remove_existing_output())
        for path in (*job.output, *job.log):
            path.prepare()
        if job.benchmark:
            self._say(f"rule {job.name} runs once and is not measured, so its benchmark has only the value NA")
            header = BenchmarkRecord.get_header(self.workflow.output_settings.benchmark_extended)
            job.benchmark.prepare()
            Path(job.benchmark).write_text("\t".join(header) + "\n" + "\t".join(["NA"] * len(header)) + "\n")

    def _follow(self, runner: Runner, info: SubmittedJobInfo, step: Step, is_unchecked: bool) -> None:
        """Run a step, and report its end. Snakemake would wait for ever if any exception kept it from the report."""
        try:
            self._saved[info.job] = self._run_step(runner, step, is_unchecked)
        except Exception as error:
            if not runner.stopping.is_set():
                self.report_job_error(info, msg=f"{_translate(error)}\n")
        else:
            self.report_job_success(info)

    def _run_step(self, runner: Runner, step: Step, is_unchecked: bool) -> Saved:
        """Run the step and save what it returns."""
        view = runner.run(step)
        is_old_copy = is_copy(view.name, view.proof)
        compute = runner.compute
        result = results.fetch_result(compute, view)
        false_duration = results.open_despite_durations(step, result)
        receipt = results.save_receipt(compute, step, view.job)
        for path in step.logs:  # a later run with another target no longer knows them as logs
            self._unchecked.put(path, step.rule)
        printed = results.save_logs(compute, step, result)
        if lost := results.describe_lost_logs(step, result):
            self._say(f"rule {step.rule}: {lost}")
        try:
            if result.refuted_by:
                raise errors.JobFailed(view.jury_line, fix="run Snakemake again")
            results.require_success(step, result, printed)
            if false_duration and step.rule not in self._settings.simulated_clock:
                raise false_duration
            for path in step.outputs:
                if is_unchecked:
                    self._unchecked.put(path, step.rule)
            if is_old_copy:
                # One provider has listed the chunks of the data set. Saving the outputs compares them with the
                # confirmed digests, provided that the node has them all by then, and no earlier download is continued.
                shutil.rmtree(locate_work(step) / result.job, ignore_errors=True)
                data_sets = self._keep_large_files(runner, step, result)
            results.save_outputs(step, result, printed, self._umask)
        except errors.JobFailed:
            runner.jobs.remove(step.name)  # a retry needs a new job, whereas a failed download does not
            raise
        for path in step.outputs:
            if not is_unchecked:
                self._unchecked.remove(path)
        check = view.vote_line if step.is_voted else "1 provider, unchecked"
        if is_old_copy:
            check = "one of the copies that agreed under an earlier release"
        if step.is_voted and is_unchecked:
            check = f"unchecked, because an input is; {check}"
        results.list_receipt(step, receipt, check)
        self.logger.info(f"quorate: rule {step.rule}: {check}; {receipt}")
        if undeclared := results.list_undeclared(step, result):
            self._say(f"rule {step.rule} does not declare {join_some(undeclared)}, so that is not kept")
        # After a failure, the remarks would be about this plugin's own links, which only a complete script removes.
        for remark in printed.remarks:
            self._say(f"rule {step.rule}: {remark}", topic=f"{remark.kind} in {step.rule}")
        return Saved(step, view.program, data_sets if is_old_copy else self._keep_large_files(runner, step, result))

    def _keep_large_files(self, runner: Runner, step: Step, result: quorate.Result) -> dict[str, list[str]]:
        """Make a data set of the result's large files. If that fails, later steps upload them instead."""
        # An undeclared file was not saved, so it must not stand in for the local file of that name.
        if result.large_files() and all(is_below(file.path, step.patterns) for file in result.large_files()):
            name = f"snakemake-{result.job[:12]}"
            with contextlib.suppress(quorate.QuorateError):
                data = runner.compute.add_result_data(result.job, name)
                runner.data.put(name, {file.path: None for file in data.files})  # no stamp matches yet
                return {name: [file.path for file in data.files]}
        return {}

    def handle_job_success(self, job: Any) -> None:
        """Record the image, stamp the large outputs, which Snakemake has now touched, and forget the step's job."""
        step, program, data_sets = self._saved.pop(job)
        load_image_records(self.dag).put(job, program)
        for name, paths in data_sets.items():
            self._runner.data.put(name, {path: stamp_file(locate_here(path)) for path in paths})
        self._runner.jobs.remove(step.name)
        shutil.rmtree(locate_work(step), ignore_errors=True)
        self._remove_unneeded_data(job)

    def handle_job_error(self, job: Any) -> None:
        """Forget a job whose outputs Snakemake has rejected, as with `ensure()`, so that a retry runs it again."""
        if job in self._saved:
            self._runner.jobs.remove(self._saved.pop(job).step.name)

    def _remove_unneeded_data(self, finished: Any = None) -> None:
        """Remove the data sets that no remaining job reads. A checkpoint may still add such a job."""
        if not (data_sets := self._runner.data.copy()):
            return
        remaining = [job for job in self.dag.needrun_jobs() if job is not finished]
        if any(job.is_checkpoint for job in remaining) or (finished and finished.is_checkpoint):
            return
        needed = {place_in_job(path) for job in remaining if not job.is_local for path in job.input}
        for name, stamps in data_sets.items():
            if not all(is_below(path, needed) for path in stamps):
                with contextlib.suppress(errors.WorldError):  # the next run tries again
                    with contextlib.suppress(errors.UnknownData):
                        self._runner.compute.remove_data(name)
                    self._runner.data.remove(name)

    def _reads_unchecked(self, job: Any, paths: list[str]) -> bool:
        """Return whether the job reads an unchecked file, also by way of rules that ran on this machine."""
        unchecked = self._unchecked.copy().keys() | self._logs
        seen = {job}
        waiting = [job]
        while waiting:
            reader = waiting.pop()
            paths = [*paths, *reader.input]
            producers = {one for one in self.dag.dependencies[reader] if one.is_local} - seen
            seen |= producers
            waiting += producers
        return any(is_below(os.path.relpath(path), unchecked) for path in paths)

    def _report_unchecked(self) -> None:
        unchecked = self._unchecked.copy()
        paths = []
        for job in self.dag.jobs:
            is_tainted = job.is_local and job.output and self._reads_unchecked(job, [])
            paths += [str(path) for path in job.output if is_tainted or os.path.relpath(path) in unchecked]
        if paths := sorted(filter(os.path.exists, paths)):
            self._say(f"UNCHECKED, because they come from one provider or depend on such a file: {join_some(paths)}")

    def shutdown(self) -> None:
        self._pool.shutdown()
        if "_runner" in vars(self):
            self._remove_unneeded_data()
            self._runner.compute.close()
            if not self._runner.stopping.is_set():
                self._say(f"the jobs cost {self._runner.paid_micro / MICRO:.4f} credits; see {results.RECEIPTS}/")
        self._report_unchecked()

    def cancel(self) -> None:
        if "_runner" in vars(self):
            self._runner.stopping.set()
        self.shutdown()


def _translate(error: Exception) -> str:
    """Return the error's line, with this plugin's options where Quorate's own advice would not help."""
    if isinstance(error, errors.CohortTooLarge):
        cause, _ = errors.cause_and_fix(error.message)
        return f"{cause}; fix: add providers that run containers, or ask for less with --set-threads or --set-resources"
    return str(error)
