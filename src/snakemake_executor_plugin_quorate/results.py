"""Saves the outputs, the logs and the receipt of a step, and explains its failure."""

from __future__ import annotations

import glob
import os
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import quorate
from quorate import errors
from quorate.client.formatting.run_endings import find_left_out
from quorate.client.results.remarks import Remark, find_remarks
from quorate.client.results.result_files import save_files
from quorate.client.results.run_entries import list_entries, list_lost
from quorate.client.results.tree_entries import Entry, Folder, Link
from quorate.execute.trees.input_trees import find_destination, list_with_parents
from quorate.execute.trees.result_trees import LOST_MAX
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


def save_outputs(step: Step, result: quorate.Result, umask: int) -> None:
    """Download the result, and move only the declared outputs into the workflow. Raises QuorateError and OSError."""
    downloads = locate_work(step) / result.job  # files of an earlier job must not get into a directory output
    entries = _list_outputs(step, result)
    links = {path: entry for path, entry in entries.items() if isinstance(entry, Link)}
    save_files({path: entry for path, entry in entries.items() if path not in links}, downloads)
    listed = set(result.files().get(EARLIER_EXECUTABLES, b"").split(b"\0"))
    files = [path for path, entry in entries.items() if not isinstance(entry, Link | Folder)]
    saved_ns = max(((downloads / path).stat().st_mtime_ns for path in files), default=0)
    for path in files:
        place = downloads / path
        is_executable = place.stat().st_mode & 0o100 or os.fsencode(f"./{path}") in listed
        place.chmod((0o777 if is_executable else 0o666) & ~umask)
        os.utime(place, ns=(saved_ns, saved_ns))  # by the order of downloads, an index could be older than its data
    for path, link in links.items():  # their targets exist only at their final places
        (downloads / path).parent.mkdir(parents=True, exist_ok=True)
        (downloads / path).unlink(missing_ok=True)
        (downloads / path).symlink_to(link.target)
    for output in sorted(step.outputs):
        if not is_below(os.path.dirname(output), step.outputs):  # otherwise it has moved with its directory
            if os.path.isdir(output):
                shutil.rmtree(output)  # Snakemake has made it for a log or another output
            shutil.move(downloads / place_in_job(output), output)


def _list_outputs(step: Step, result: quorate.Result) -> dict[str, Entry]:
    places = set(map(place_in_job, step.outputs))
    return {path: entry for path, entry in list_entries(result.elements()[0]).items() if is_below(path, places)}


def _leads_to_known_files(step: Step, place: str, link: Link) -> bool:
    """Return whether a link means here what it meant in the job, and leads only to the step's inputs and outputs. A
    later step would send other files to providers, which have chosen the link."""
    here = os.path.relpath(os.path.join(os.path.dirname(locate_here(place)), link.target))
    if here != os.path.relpath(locate_here(find_destination(place, link.target) or "/")):
        return False
    inputs = set(map(os.path.relpath, step.inputs.values()))
    if here in inputs or is_below(here, step.outputs):
        return True
    below = glob.iglob(f"{glob.escape(here)}/**", recursive=True, include_hidden=True)
    return os.path.isdir(here) and all(os.path.isdir(path) or os.path.relpath(path) in inputs for path in below)


def _describe_unreturned(step: Step, result: quorate.Result, printed: Printed) -> str:
    """Return the names of the links and pipes in the outputs that cannot be saved, or nothing if there are none."""
    entries = _list_outputs(step, result).items()
    names = [path for path, one in entries if isinstance(one, Link) and not _leads_to_known_files(step, path, one)]
    lost = list_lost(result.elements()[0])
    may_have_more = len(lost) == LOST_MAX and any(remark.kind == "left_out" for remark in printed.remarks)
    if names := names + [path for path in lost if may_have_more or is_below(path, step.patterns)]:
        return join_some([locate_here(name) for name in names])
    return find_left_out(result.unchecked.log) if result.unchecked and not result.ok else ""


def list_undeclared(step: Step, result: quorate.Result) -> list[str]:
    """Return the files that the job has written, but that are neither outputs nor logs."""
    written = [*result.unchecked.files, *result.unchecked.omitted] if result.unchecked else list(result.files())
    declared = {*step.patterns, EARLIER_EXECUTABLES}
    return [path for path in written if not (is_below(path, declared) or _is_log(step, path))]


def require_success(step: Step, result: quorate.Result, printed: Printed) -> None:
    """Raise JobFailed unless the command has succeeded and has written all outputs."""
    if result.status in ("success", "no_match"):
        if names := _describe_unreturned(step, result, printed):
            message = f"the command left {names}, a pipe or a link that cannot be returned"
            way = "make it a copy, or a relative link to an input or output in the working directory"
            raise errors.JobFailed(message, fix=f"{way}; or pass --quorate-local {step.rule}")
        written = {parent for path in _list_outputs(step, result) for parent in list_with_parents(path)}
        missing = [path for path in step.outputs if place_in_job(path) not in written]
        if missing or not result.ok:
            cause = f"did not write {', '.join(missing) or 'all outputs'}"
            raise errors.JobFailed(f"the command {cause}", fix="let it write each output")
        return
    ending = f"exit code {result.exit_code}" if result.status == "nonzero_exit" else result.status.replace("_", " ")
    # One provider wrote these lines, so they must not reach the terminal as control characters.
    lines = [line[:200] for line in printed.content.decode(errors="replace").splitlines()[-LINES_SHOWN:]]
    fix = "correct the command, which has no network; if it lacks a file, declare that input or pass --quorate-files"
    if result.status != "nonzero_exit":
        fix = LIMITS_FIX
    raise errors.JobFailed(f"the command ended with {ending}; {printed.path} ends with {lines!r}", fix=fix)
