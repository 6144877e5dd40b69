"""Saves the outputs, the logs and the receipt of a step, and explains its failure."""

from __future__ import annotations

import glob
import os
import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

import quorate
from quorate import errors
from quorate.client.results.remarks import Remark, find_remarks
from quorate.receipt.verify import to_json
from snakemake_executor_plugin_quorate.commands import STEP_DIRECTORY
from snakemake_executor_plugin_quorate.records import STATE_DIRECTORY
from snakemake_executor_plugin_quorate.refusals import is_below, join_some
from snakemake_executor_plugin_quorate.runner import locate_work
from snakemake_executor_plugin_quorate.steps import Step, locate_here, place_in_job

RECEIPTS = Path("quorate-receipts")
EARLIER_EXECUTABLES = f"{STEP_DIRECTORY}/executables"
"""The file in which a job that release 0.8.0 has submitted lists its executable outputs."""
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


def save_outputs(step: Step, result: quorate.Result, printed: Printed, umask: int) -> None:
    """Download the result, and move only the declared outputs into the workflow. Raises QuorateError and OSError."""
    downloads = locate_work(step) / result.job  # files of an earlier job must not get into a directory output
    # Links to inputs have no target here, and what else is lost may be no output.
    paths = result.save(downloads, allow=["lost-files"])
    _require_outputs(step, downloads, paths, printed)
    listed = set(result.files().get(EARLIER_EXECUTABLES, b"").split(b"\0"))
    files = [path for path in paths if not path.is_symlink()]
    saved_ns = max((path.stat().st_mtime_ns for path in files), default=0)
    for path in files:
        is_executable = path.stat().st_mode & 0o100 or os.fsencode(f"./{path.relative_to(downloads)}") in listed
        path.chmod((0o777 if is_executable else 0o666) & ~umask)
        os.utime(path, ns=(saved_ns, saved_ns))  # by the order of downloads, an index could be older than its data
    for output in sorted(step.outputs):
        if not is_below(os.path.dirname(output), step.outputs):  # otherwise it has moved with its directory
            if os.path.isdir(output):
                shutil.rmtree(output)  # Snakemake has made it for a log or another output
            shutil.move(downloads / place_in_job(output), output)


def _require_outputs(step: Step, downloads: Path, saved: list[Path], printed: Printed) -> None:
    """Raise JobFailed unless each output has arrived whole, and its links can be moved into the workflow."""
    places = set(map(place_in_job, step.outputs))
    links = {str(path.relative_to(downloads)): os.readlink(path) for path in saved if path.is_symlink()}
    unfit = [path for path in links if is_below(path, places) and not _leads_to_known_files(step, path, links[path])]
    # Without a vote, only the sandbox's remark names what it has left out.
    for remark in printed.remarks if not step.is_voted else ():
        if remark.kind == "left_out":
            names = remark.text.partition(", namely ")[2]
            is_whole = names and not names.endswith(" more")
            named = {name.strip() for name in names.replace(" and ", ",").split(",")}
            unfit += [place for place in places if not is_whole or any(is_below(name, {place}) for name in named)]
    if unfit:
        raise _describe_unfit(step, unfit)
    if missing := [path for path in step.outputs if not os.path.lexists(downloads / place_in_job(path))]:
        raise errors.JobFailed(f"the command did not write {', '.join(missing)}", fix="let it write each output")


def _describe_unfit(step: Step, places: Iterable[str]) -> errors.JobFailed:
    message = f"the command left a pipe or a link that cannot be returned in {join_some([*map(locate_here, places)])}"
    way = "make it a copy, or a relative link to an input or output in the working directory"
    return errors.JobFailed(message, fix=f"{way}; or pass --quorate-local {step.rule}")


def _leads_to_known_files(step: Step, place: str, target: str) -> bool:
    """Return whether a link means here what it meant in the job, and leads only to the step's inputs and outputs. A
    later step would send other files to providers, which have chosen the link."""
    here = os.path.relpath(os.path.join(os.path.dirname(locate_here(place)), target))
    if here != os.path.relpath(locate_here(os.path.normpath(os.path.join(os.path.dirname(place), target)))):
        return False
    inputs = set(map(os.path.relpath, step.inputs.values()))
    if here in inputs or is_below(here, step.outputs):
        return True
    below = glob.iglob(f"{glob.escape(here)}/**", recursive=True, include_hidden=True)
    return os.path.isdir(here) and all(os.path.isdir(path) or os.path.relpath(path) in inputs for path in below)


def list_undeclared(step: Step, result: quorate.Result) -> list[str]:
    """Return the files that the job has written, but that are neither outputs nor logs."""
    written = [*result.unchecked.files, *result.unchecked.omitted] if result.unchecked else list(result.files())
    declared = {*step.patterns, EARLIER_EXECUTABLES}
    return [path for path in written if not (is_below(path, declared) or _is_log(step, path))]


def open_despite_durations(step: Step, result: quorate.Result) -> errors.BadScript | None:
    """Make the result readable for its logs. Return the error if it has measured a duration on the simulated clock."""
    try:
        if result.ok:
            result.files()
    except errors.BadScript as error:
        result.allow("simulated-clock")
        error.fix = (
            f"if only its log has the duration, pass --quorate-simulated-clock {step.rule}, which takes this result "
            f"without paying again; for the real clock, pass --quorate-local {step.rule}"
        )
        return error
    return None


def require_success(step: Step, result: quorate.Result, printed: Printed) -> None:
    """Raise JobFailed unless the command has succeeded, and the vote has found all outputs."""
    if result.ok:
        return
    if result.status == "no_match":
        unmatched = result.elements()[0].unmatched
        if any(remark.kind == "left_out" for remark in printed.remarks):
            raise _describe_unfit(step, unmatched)
        missing = ", ".join(map(locate_here, unmatched))
        raise errors.JobFailed(f"the command did not write {missing}", fix="let it write each output")
    ending = f"exit code {result.exit_code}" if result.status == "nonzero_exit" else result.status.replace("_", " ")
    # One provider wrote these lines, so they must not reach the terminal as control characters.
    lines = [line[:200] for line in printed.content.decode(errors="replace").splitlines()[-LINES_SHOWN:]]
    fix = "correct the command, which has no network; if it lacks a file, declare that input or pass --quorate-files"
    if result.status != "nonzero_exit":
        fix = LIMITS_FIX
    raise errors.JobFailed(f"the command ended with {ending}; {printed.path} ends with {lines!r}", fix=fix)
