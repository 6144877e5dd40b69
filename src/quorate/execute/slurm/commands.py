"""Calls sbatch(1), squeue(1), sacct(1) and scancel(1). The user's options are never parsed by a shell."""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import shlex
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.errors import InvalidField, WorldError
from quorate.files.file_formatting import printable

COMMAND_S = 300
ENDS = {
    "BOOT_FAIL": "",
    "CANCELLED": "",
    "COMPLETED": "",
    "DEADLINE": "pass a later --deadline in --slurm",
    "FAILED": "",
    "NODE_FAIL": "",
    "OUT_OF_MEMORY": "increase --memory-mib, or --mem in --slurm",
    "PREEMPTED": "",
    "TIMEOUT": "pass a longer --time in --slurm",
}
"""The final states of a job, each with advice for the user if there is any."""
_RESERVED = ("chdir", "error", "job-name", "output", "test-only", "wait", "wrap")  # sbatch options that are refused
_RESERVED_LETTERS = "-[HIkOQsv]*[DeJoW]|-[HIkOQsv]+[aM]"
"""Matches the reserved short options, also when they are bundled after flags in one argument."""
_MEMORY_VARIABLES = ("SBATCH_MEM_PER_CPU", "SBATCH_MEM_PER_NODE")
_HARMFUL_VARIABLES = ("SQUEUE_", "SCANCEL_", "SBATCH_WAIT")
"""Variables to remove, because a user's defaults, such as SQUEUE_PARTITION, would hide jobs."""
ARRAY_LIMIT = "MaxArraySize"
CLUSTER_LIMIT = "MaxJobCount"
_SUBMIT_LIMIT = r"\b(?:Assoc|QOS)(?:Grp|Max)SubmitJob\w+|\bMaxSubmitJobsPerAccount"
_LOST_RESPONSE = r"Socket timed out|Zero Bytes were transmitted|\((?:send|receive|shutdown) failure\)"


class LimitReached(WorldError):
    """Slurm rejected an array because of its size or the number of queued jobs. `limit` is Slurm's name for it."""


class NoResponse(WorldError):
    """A Slurm command got no response, so its request may or may not have been carried out."""


class Options(NamedTuple):
    """The parsed `--slurm` option. `clusters` is the value of -M. `throttle` is empty, or %N for N jobs at once."""

    others: tuple[str, ...] = ()
    clusters: str = ""
    throttle: str = ""


class JobState(NamedTuple):
    """The state of an array element, as Slurm reports it. `job` has the form ARRAY_INDEX."""

    job: str
    state: str
    reason: str


def parse_options(text: str) -> Options:
    """Parse the value of `--slurm`. Raises InvalidField for an option that Quorate must set itself."""
    parser = argparse.ArgumentParser(add_help=False, exit_on_error=False)
    parser.add_argument("-M", "--clusters", default="")
    parser.add_argument("-a", "--array", default="")
    try:
        words = shlex.split(text)
        _refuse_reserved(words)
        known, others = parser.parse_known_args(words)
    except (ValueError, argparse.ArgumentError) as error:
        raise InvalidField(f"the options cannot be parsed: {error}", field="slurm", fix="correct them") from None
    if not re.fullmatch("(%[1-9][0-9]*)?", known.array):
        fix = "let --seeds or --each make the array; --array=%2 runs at most two jobs at once"
        raise InvalidField("Quorate numbers its jobs itself, so --array takes only a throttle", field="slurm", fix=fix)
    return Options(tuple(others), known.clusters, known.array)


def _refuse_reserved(words: Sequence[str]) -> None:
    for word in words:
        name = word.partition("=")[0]  # sbatch also accepts a prefix of an option's name
        is_reserved = name.startswith("--") and any(f"--{one}".startswith(name) for one in _RESERVED)
        if is_reserved or word == ":" or re.match(_RESERVED_LETTERS, word):
            raise InvalidField(f"Quorate cannot follow jobs that have {name[:40]}", field="slurm", fix="omit it")


def submit_array(command: Sequence[str], folder: Path, count: int, name: str, options: Options) -> str:
    """Submit an array that runs `command` `count` times in `folder`, and return its id. Raises WorldError."""
    # With --wrap first, sbatch rejects a stray argument instead of treating it as the script.
    args = [f"--wrap=exec {shlex.join(command)}", "--parsable", "--requeue", *options.others]
    args += [f"--array=0-{count - 1}{options.throttle}", f"--job-name={name}", f"--chdir={folder}"]
    args += ["--output=%a.log", "--error=%a.log"]
    fix = "correct --slurm, --memory-mib or --cores, and run the command again"
    answer = _call("sbatch", args, options.clusters, fix)
    if not (found := re.search(r"(?m)^\d+(?=;|$)", answer)):
        raise WorldError(f"sbatch has submitted nothing: {_shorten(answer)}", field="slurm", fix="correct --slurm")
    return found[0]


def add_resources(options: Options, cores: int, memory_mib: int) -> Options:
    """Add a job's cores and memory to the options. The user's options win, as some clusters prescribe their form."""
    words = options.others
    has_memory = any(re.match("--mem(-per-|=|$)", word) for word in words) or os.environ.keys() & _MEMORY_VARIABLES
    memory = [] if has_memory else [f"--mem={memory_mib}M"]
    return options._replace(others=(f"--cpus-per-task={cores}", *memory, *words))


def list_jobs(name: str, clusters: str) -> dict[tuple[str, int], JobState]:
    """Return the user's jobs with this name, keyed by directory name and array index. Raises WorldError."""
    args = ["--all", "--array", "--noheader", "--states=all", "--format=%K|%F|%T|%r|%Z", *_select(name)]
    listing = _call("squeue", args, clusters, "correct --slurm, or try again later")
    rows = re.findall(r"(?m)^(\d+)\|(\d+)\|(\w+)\|([^|\n]*)\|(.*)$", listing)
    return {
        (Path(folder).name, int(index)): JobState(f"{array}_{index}", state, _shorten(reason))
        for index, array, state, reason, folder in rows
    }


def has_queued_jobs(clusters: str) -> bool:
    """Return whether the user has any pending or running job. Raises WorldError."""
    args = ["--all", "--noheader", "--format=%F", f"--user={os.getuid()}"]
    return bool(re.search(r"(?m)^\d", _call("squeue", args, clusters)))


def recall_state(job: str, name: str, clusters: str) -> str:
    """Return the state of a job that has left the queue, or "" if the cluster has no job accounting."""
    args = ["--allocations", "--noheader", "--parsable2", "--format=State", f"--jobs={job}", *_select(name)]
    with contextlib.suppress(WorldError, IndexError):
        return _call("sacct", args, clusters).split()[0]
    return ""


def cancel_jobs(name: str, clusters: str) -> None:
    """Cancel the user's jobs with this name. Raises WorldError."""
    _call("scancel", _select(name), clusters, f"run scancel --name={name} there")


def _select(name: str) -> list[str]:
    return [f"--user={os.getuid()}", f"--name={name}"]


def _call(program: str, args: Sequence[str], clusters: str, fix: str = "try again later") -> str:
    # All commands must contact the cluster to which sbatch submits, but only sbatch reads both variables.
    clusters = clusters or os.environ.get("SLURM_CLUSTERS") or os.environ.get("SBATCH_CLUSTERS", "")
    if clusters:
        args = [*args, f"--clusters={clusters}"]
    variables = {name: value for name, value in os.environ.items() if not name.startswith(_HARMFUL_VARIABLES)}
    try:
        done = subprocess.run(
            [program, *args], stdin=subprocess.DEVNULL, capture_output=True, env=variables, timeout=COMMAND_S
        )
    except FileNotFoundError:
        fix = "use a login node of the cluster, and put Slurm on the PATH in its ~/.bashrc"
        raise WorldError(f"the program {program} is not installed", field="slurm", fix=fix) from None
    except subprocess.TimeoutExpired:
        raise NoResponse(f"{program} did not respond in {COMMAND_S} s", field="slurm", fix="try again later") from None
    if done.returncode:
        raise _classify_failure(done.stderr.decode(errors="replace").strip() or f"{program} failed", fix)
    return done.stdout.decode(errors="replace")


def _classify_failure(printed: str, fix: str) -> WorldError:
    """Return the error that matches a failed Slurm command's output. The exit code is always 1, so it is no help."""
    message = _shorten(printed)
    last_line = printed.rpartition("\n")[2]  # earlier lines may be failures that sbatch has retried
    if re.search(_LOST_RESPONSE, last_line):
        return NoResponse(message, field="slurm", fix="try again later")
    if "Invalid job array specification" in printed:
        return LimitReached(message, field="slurm", limit=ARRAY_LIMIT, fix="use a cluster that allows job arrays")
    if re.search("Resource temporarily unavailable|MaxJobCount", last_line):
        return LimitReached(message, field="slurm", limit=CLUSTER_LIMIT, fix="try again later")
    if found := re.search(_SUBMIT_LIMIT, printed):
        fix = "pass another --account or --qos in --slurm, or wait for the jobs of your group"
        return LimitReached(message, field="slurm", limit=found[0], fix=fix)
    return WorldError(message, field="slurm", fix=fix)


def _shorten(text: str) -> str:
    return printable(" ".join(text.split())[:400])
