"""Saves the outputs, the logs and the receipt of a step, and explains its failure."""

from __future__ import annotations

import os
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import quorate
from quorate import errors
from quorate.client.results.remarks import Remark, find_remarks
from quorate.receipt.verify import to_json
from snakemake_executor_plugin_quorate.records import STATE_DIRECTORY
from snakemake_executor_plugin_quorate.refusals import is_below, join_some
from snakemake_executor_plugin_quorate.runner import locate_work
from snakemake_executor_plugin_quorate.steps import EXECUTABLES_FILE, Step, locate_here, place_in_job

RECEIPTS = Path("quorate-receipts")
LINES_SHOWN = 5
LIMITS_FIX = "raise the rule's mem_mb, disk_mb or runtime with --set-resources, or raise --quorate-budget"


class Printed(NamedTuple):
    """What a job has printed, the `path` of the file that has it, and the `remarks` of its sandbox."""

    content: bytes
    path: Path
    remarks: list[Remark]


def fetch_result(compute: quorate.Quorate, view: quorate.JobView) -> quorate.Result:
    """Return the result of a settled job. Raises QuorateError, with this plugin's advice if the vote has split."""
    try:
        return compute.wait(view.job)
    except errors.JobRejected as error:
        if not view.has_split_vote:
            raise
        cause, _ = errors.cause_and_fix(error.message)
        fix = "make the rule's outputs repeatable, or pass --quorate-unchecked with its name"
        raise errors.JobRejected(cause, fix=f"{fix}; if a provider reached a limit, {LIMITS_FIX}") from None


def locate_receipt(step: Step, job: str) -> Path:
    return RECEIPTS / step.rule / f"{job[:12]}.json"


def save_receipt(compute: quorate.Quorate, step: Step, job: str) -> Path:
    path = locate_receipt(step, job)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(to_json(compute.receipt(job)))
    return path


def list_receipt(step: Step, receipt: Path, check: str) -> None:
    """Add a line to the list that ties receipts to outputs, because a receipt shows no file names."""
    with (RECEIPTS / "steps.tsv").open("a") as file:
        file.write("\t".join((str(receipt), check, *step.outputs)) + "\n")


def save_logs(compute: quorate.Quorate, step: Step, result: quorate.Result) -> Printed:
    """Write the rule's logs, and add the printed output to the first that is no directory."""
    if result.unchecked:
        files = result.unchecked.files
        output = result.unchecked.output
        log = result.unchecked.log
    else:
        files = result.files()
        output = result.decrypt()
        log = compute.logs(result.job)
    for directory in step.log_directories:
        _save_log_directory(directory, files)
    paths = [Path(path) for path in step.logs if path not in step.log_directories]
    paths = paths or [STATE_DIRECTORY / "logs" / f"{step.rule}-{result.job[:12]}.log"]
    contents = [files.get(place_in_job(str(path)), b"") for path in paths]
    contents[0] += output + log
    for path, content in zip(paths, contents, strict=True):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
    return Printed(contents[0], paths[0], find_remarks(log))


def _save_log_directory(directory: str, files: Mapping[str, bytes]) -> None:
    """Write the files of a log directory. One provider has chosen their names, so none may replace a local file."""
    Path(directory).mkdir(parents=True, exist_ok=True)
    prefix = f"{place_in_job(directory)}/"
    for name in files:
        path = Path(directory, name.removeprefix(prefix))
        if name.startswith(prefix) and not os.path.lexists(path):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(files[name])


def describe_lost_logs(step: Step, result: quorate.Result) -> str:
    """Return a line that names the logs which the job has not returned, or nothing if it has returned all."""
    if not result.unchecked:
        return ""
    if result.unchecked.is_missing:
        return "no provider has delivered its logs and its printed output"
    lost = [locate_here(path) for path in result.unchecked.omitted if _is_log(step, path)]
    if not lost:
        return ""
    fix = "write less there, or declare such a log as an output if it is the same in each run"
    return f"not returned, because a job's logs may have only 64 MiB together: {join_some(lost)}; {fix}"


def _is_log(step: Step, place: str) -> bool:
    return place in map(place_in_job, step.logs) or is_below(place, set(map(place_in_job, step.log_directories)))


def save_outputs(step: Step, result: quorate.Result, umask: int) -> None:
    """Download the result, and move only the declared outputs into the workflow. Raises QuorateError and OSError."""
    downloads = locate_work(step) / result.job  # files of an earlier job must not get into a directory output
    # The job's remarks name what is lost, and a missing output fails the step.
    paths = [path for path in result.save(downloads, allow=["lost-files"]) if not path.is_symlink()]
    executables = {downloads / os.fsdecode(name) for name in (downloads / EXECUTABLES_FILE).read_bytes().split(b"\0")}
    saved_ns = max(path.stat().st_mtime_ns for path in paths)
    for path in paths:
        path.chmod((0o777 if path in executables else 0o666) & ~umask)
        os.utime(path, ns=(saved_ns, saved_ns))  # by the order of downloads, an index could be older than its data
    for output in sorted(step.outputs):
        if not is_below(os.path.dirname(output), step.outputs):  # otherwise it has moved with its directory
            if os.path.isdir(output):
                shutil.rmtree(output)  # Snakemake has made it for a log or another output
            shutil.move(downloads / place_in_job(output), output)


def list_undeclared(step: Step, result: quorate.Result) -> list[str]:
    """Return the files that the job has written, but that are neither outputs nor logs."""
    written = [*result.unchecked.files, *result.unchecked.omitted] if result.unchecked else list(result.files())
    return [path for path in written if not (is_below(path, step.patterns) or _is_log(step, path))]


def require_success(step: Step, result: quorate.Result, printed: Printed) -> None:
    """Raise JobFailed unless the command has succeeded and has written all outputs."""
    directories = {str(parent) for path in result.files() for parent in (Path(path), *Path(path).parents)}
    missing = [path for path in step.outputs if place_in_job(path) not in directories]
    if result.ok and not missing:
        return
    if result.status in ("success", "no_match"):
        cause = f"did not write {', '.join(missing)}" if missing else "left a broken link or a pipe in an output"
        raise errors.JobFailed(f"the command {cause}", fix="let it write each output as regular files")
    ending = f"exit code {result.exit_code}" if result.status == "nonzero_exit" else result.status.replace("_", " ")
    # One provider wrote these lines, so they must not reach the terminal as control characters.
    lines = [line[:200] for line in printed.content.decode(errors="replace").splitlines()[-LINES_SHOWN:]]
    fix = "correct the command, which has no network; if it lacks a file, declare that input or pass --quorate-files"
    if result.status != "nonzero_exit":
        fix = LIMITS_FIX
    raise errors.JobFailed(f"the command ended with {ending}; {printed.path} ends with {lines!r}", fix=fix)
