"""Explains to a user how a program ended: which limit it reached, and which option raises it."""

from __future__ import annotations

import math
import re
from typing import TYPE_CHECKING, Protocol, TypeVar

from quorate import errors
from quorate.client.formatting.units import printable, short, size
from quorate.client.results.remarks import find_last_error_line, split_off_remarks
from quorate.execute.trees.result_trees import read_result_tree
from quorate.files.file_formatting import some
from quorate.model.job_parts.media_types import is_of_media
from quorate.model.program import CONTAINER_KINDS, NATIVE
from quorate.model.runs.output import INCOMPLETE_REMARK, LIMIT_REMARK
from quorate.model.runs.trap import NO_MATCH
from quorate.model.runs.workspace import FILES_MAX, RESERVED_NAMES
from quorate.model.units import DAY_MS, HOUR_MS, KIB, MIB

if TYPE_CHECKING:
    from quorate.client.records.draft_origin import Origin
    from quorate.client.results.array_elements import Element
    from quorate.model.job import JobLimits
    from quorate.model.responses.views import JobView

E = TypeVar("E", bound=errors.QuorateError)

MORE, MORE_MEMORY = 10, 2
"""The factors by which the advice raises a limit that was too low: in general, and for memory."""
REMARK, REASON_MAX = "quorate: ", 240  # the prefix of the runtime's own log lines; the longest reason shown
NAME_MAX = 80  # the most characters of a path that are shown
_MISSING_LIBRARY = re.compile(rb"fatal error: ([!-~]{1,80}): No such file|cannot find (-l\w{1,80})")
_DENIED_PTRACE = re.compile(rb"(?i)ptrace.*(Function not implemented|Operation not permitted)")
_ERROR_OF_PYTHON_2_CODE = re.compile(
    r"name '(xrange|unicode|basestring|raw_input|execfile|long|reduce)' is not|'dict' .* '(iter[a-z]+|has_key)'"
    r"|Missing parentheses in call|TabError|'(map|zip|dict_keys|dict_values)' object"
)
SUBJECT = "the program "  # the prefix that is removed from a reason to leave only its predicate
IN_A_FOLDER = ", and open it by a relative path; a new file needs os.makedirs for its directory"
CRASH = "a compiled library or program has a bug; try another version of it, or a smaller input"
SIGNALS = {
    4: ("SIGILL", "build it for the level x86-64-v3, without -march=native"),
    6: ("SIGABRT", ""),
    7: ("SIGBUS", CRASH),
    8: ("SIGFPE", "look for an integer division by zero"),
    9: ("SIGKILL", ""),
    11: ("SIGSEGV", CRASH),
    15: ("SIGTERM", ""),
    31: ("SIGSYS", "build it for 64 bits"),
}
"""Name and fix by Linux signal number. A jail exits with 128 + the number. An empty fix refers the user to the log."""
AT_THE_CAP = "do the work in parts: this network allows no more"
NO_MORE_HERE = "split the work into smaller jobs, because this machine allows no higher limit"
AT_AN_OLD_CAP = f"{AT_THE_CAP}; a script can have more with --here, or on a newly founded network"
AT_THE_END_OF_WEBASSEMBLY = "WebAssembly allows no more: run a script with --runtime native, or do the work in parts"
_INCOMPLETE = re.compile(rb"(?m)^%s(.*)$" % re.escape(INCOMPLETE_REMARK))
BYTE_OPTIONS = {"memory_bytes": ("--memory-mib", MIB, MORE_MEMORY), "output_bytes": ("--output-kib", KIB, MORE)}


class RunTerms(Protocol):
    """The limits of a run, with the attribute names of `JobView`. A run on this machine has an empty `job`."""

    @property
    def job(self) -> str: ...
    @property
    def kind(self) -> str: ...
    @property
    def output_media(self) -> str: ...
    @property
    def memory_bytes_max(self) -> int: ...
    @property
    def fuel_max(self) -> int: ...
    @property
    def run_ms_max(self) -> int: ...
    @property
    def output_bytes_max(self) -> int: ...


def with_price(error: E, view: RunTerms) -> E:
    """Add the job's cost to its error. A run on this machine is free, so its error is unchanged."""
    from quorate.model.responses.views import JobView

    if isinstance(view, JobView) and view.price_max_micro:
        error.failed_job = view.job
        error.paid_micro = view.paid_micro if view.settled else None
        error.due_micro = view.due_micro
    return error


def describe_price(error: errors.QuorateError) -> str:
    """Return the price of the job whose failure `error` reports, or an empty text if there is no such job."""
    from quorate.market.amount_formatting import in_credits

    if not error.failed_job:
        return ""
    if error.paid_micro is not None:
        return in_credits(error.paid_micro, rough=True)
    due = f", but up to about {in_credits(error.due_micro, rough=True)} are due" if error.due_micro else ""
    return f"not yet{due}; quorate status {short(error.failed_job)} shows the final price"


def stopped(job: str) -> errors.JobStopped:
    fix = f"run it again with --resume {short(job)}"
    return errors.JobStopped("the provider has stopped the job, which had saved its work", field="job", fix=fix)


def too_long() -> errors.ProofTooLong:
    message = "the run is too long to prove; you pay for the run, but not for the proof"
    return errors.ProofTooLong(message, field="job", fix="prove a shorter run, or choose --proof confirm")


def failed(view: JobView, caps: JobLimits, log: bytes = b"") -> errors.JobError | None:
    """Return the error for a job whose members agreed that the program failed or was stopped, or else None."""
    if view.outcome == "stopped":
        return with_price(stopped(view.job), view)
    if view.outcome == "proof_too_long":
        return with_price(too_long(), view)
    return program_error(view, caps, view.outcome, log=log) if view.program_failed else None


def program_error(
    view: RunTerms, caps: JobLimits, outcome: str, exit_code: int = 0, log: bytes = b"", *, is_native: bool = False
) -> errors.JobFailed:
    """Return the error for a program that failed. `outcome` is one of the names in `quorate.model.runs.trap`."""
    if outcome == NO_MATCH:
        fix = f"see what it wrote with quorate result {short(view.job)}"
        message = "a pattern matches no new or changed file, or one that cannot be returned"
        return with_price(errors.JobFailed(message, field="vote-on", fix=fix), view)
    ended = f"exit code {exit_code}" if exit_code else outcome.replace("_", " ")
    name, usual_fix = SIGNALS.get(exit_code - 128, ("", ""))
    if name:
        ended += f", which stands for the signal {name}"
    message, fix = limit_reached(view, caps, outcome, is_native) or _from_log(f"ended with {ended}", log, is_native)
    if outcome == "out_of_fuel" and log.endswith(LIMIT_REMARK % b"time"):  # a segment has this status at both limits
        message, fix = "reached its time limit", more_time(view)
    fix = fix or usual_fix
    if getattr(view, "votes_on_files", False) and log.strip():  # the reason and the fix may quote the log
        message += " (its log is one provider's, and unchecked)"
    if not fix and view.job and log.strip():
        fix = f"read the log with quorate logs {short(view.job)}"
    return with_price(errors.JobFailed(f"the program {message}", field="job", fix=fix), view)


def add_last_error_line(error: errors.JobError, log: bytes, origin: Origin | None) -> None:
    """Quote the program's last line in its error, unless the error has already taken a reason from the log."""
    reason, _ = _from_log("", log, origin is not None and origin.is_native)
    if not reason and (line := find_last_error_line(log)):
        error.message += f"; its last error line is: {line}"


def _from_log(ended: str, log: bytes, is_native: bool) -> tuple[str, str]:
    """Return `ended` with the reason found in the log, and a fix. The log may have an engine's or a script's error."""
    from quorate.files.script_source import PYTHON_2_FIX
    from quorate.scripts.languages.python.unsupported_calls import advice_for

    log, _ = split_off_remarks(log)  # they follow the program's own last line
    line = printable(log.decode(errors="replace").rstrip().rpartition("\n")[2])
    last = line[:REASON_MAX]
    # The run's record lacks pandoc's downloads, so they are found in the log.
    if fetched := re.search(rb"\nCould not fetch (https?://[!-~]{1,150})\nHttpException", log):
        message = f"{ended}: pandoc needs {fetched[1].decode()}, but a job has no network"
        return message, "save that file in the project, and name it in the document; a citation style goes into `csl:`"
    if is_native and not last.startswith(REMARK) and (library := _MISSING_LIBRARY.search(log[-1000:])):
        message = f"{ended}: the compiler did not find {(library[1] or library[2]).decode()}"
        return message, "if that belongs to a library, list its package from conda-forge in environment.yml"
    if not last.startswith(REMARK) and _DENIED_PTRACE.search(log[-1000:]):
        return f"{ended}: it called ptrace, which no job may use", "run the program without a debugger or tracer"
    if last.startswith(REMARK):
        reason, fix = (part[:REASON_MAX] for part in errors.cause_and_fix(line.removeprefix(REMARK)))
        if not fix:
            reason, _, fix = reason.partition("; ")
        return reason.removeprefix(SUBJECT) if reason.startswith(SUBJECT) else f"was stopped: {reason}", fix
    reason, _, fix = advice_for(log, is_native=is_native).partition(": ")
    if not reason and re.match(r"[\w.]*(Error|Exception)\b", last):
        reason = last
        if last.startswith("FileNotFoundError"):
            fix = "send the file with --file or --dir" + (IN_A_FOLDER if "/" in last else "")
        elif _ERROR_OF_PYTHON_2_CODE.search(last):
            fix = f"if the script is for Python 2, {PYTHON_2_FIX}"
    return f"{ended}: {reason}" if reason else ended, fix


def limit_reached(view: RunTerms, caps: JobLimits, outcome: str, is_native: bool = False) -> tuple[str, str] | None:
    """Return a message and a fix within `caps` if `outcome` means that a limit was reached, or else None."""
    if is_native and outcome == "out_of_fuel":
        return "used up its processor time", f"{more_time(view)}, or a higher --budget"
    memory, output = view.memory_bytes_max, view.output_bytes_max
    is_jailed = is_native or view.kind in (NATIVE, *CONTAINER_KINDS)
    too_many = f", or more than {FILES_MAX:,} files (pack so many into an archive)" if is_jailed else ""
    return {
        "out_of_fuel": (f"used up its instruction limit of {view.fuel_max:,}", _more_fuel(view, caps)),
        "memory_limit": (
            f"needed more than its {size(memory)} of memory, including any files kept in memory",
            _more_bytes(view, caps, "memory_bytes", is_native),
        ),
        "disk_limit": ("wrote more files than fit into the storage that its job asked for", "increase --storage-mib"),
        "output_limit": (
            f"wrote more than its {size(output)} of output and files{too_many}",
            _more_bytes(view, caps, "output_bytes", is_native),
        ),
    }.get(outcome)


def _more_bytes(view: RunTerms, caps: JobLimits, limit: str, is_native: bool) -> str:
    """Return the option that raises `limit`, or other advice if WebAssembly or the network allows no more."""
    from quorate.model.network import LIMITS_MAX

    allows_large = is_native or view.kind in CONTAINER_KINDS
    option, unit, factor = BYTE_OPTIONS[limit]
    before, cap, in_webassembly = getattr(view, f"{limit}_max"), getattr(caps, limit), getattr(LIMITS_MAX, limit)
    more = min(factor * before, cap if allows_large or before > in_webassembly else min(cap, in_webassembly))
    if more > before:
        return f"pass {option} {math.ceil(more / unit)}"
    if not allows_large and before == in_webassembly and (cap > before or not view.job):
        return AT_THE_END_OF_WEBASSEMBLY
    if not view.job:
        return NO_MORE_HERE
    return AT_AN_OLD_CAP if cap <= in_webassembly else AT_THE_CAP


def _more_fuel(view: RunTerms, caps: JobLimits) -> str:
    """Return the option that raises the fuel, and also the time if that limit would be reached next."""
    from quorate.client.drafting.defaults import FUEL_PER_MS_SLOW

    fuel = min(MORE * view.fuel_max, caps.fuel)
    if fuel <= view.fuel_max:
        return AT_THE_CAP if view.job else NO_MORE_HERE
    needed_ms = min(fuel // FUEL_PER_MS_SLOW, caps.run_ms)
    time = f" {_time_option(needed_ms)}" if needed_ms > view.run_ms_max else ""
    return f"pass --fuel {_brief(fuel)}{time}" + (", the maximum that this network allows" if fuel == caps.fuel else "")


def explain_lowered_fuel(error: errors.JobFailed, budget: str) -> None:
    """Explain in `error` that the fuel had been lowered to fit the free credits. `budget` is the option's spelling."""
    from quorate.jobs.ledger_refusals import advise_getting_credits

    error.message += ": that limit was lowered to fit your free credits"
    error.fix = f"set a {budget} that they cover, or {advise_getting_credits('YOUR_NAME')}"


def out_of_stack() -> errors.JobFailed:
    fix = "limit its recursion, or use a loop: no option increases the stack"
    return errors.JobFailed("the program ran out of stack", field="job", fix=fix)


def advise_on_wait(view: JobView) -> str:
    """Return the ways out for a check that cannot go on by itself, or "" for any other job."""
    again = f"run quorate cancel {view.job[:12]} and submit it again"
    removal = "if an operator has left for good, first have a governor run quorate network remove for its machines"
    if view.awaited and view.is_disputed:  # a smaller pool would hand the decision to whoever has waited for the night
        return f"wait, or {again} when they are back; {removal}"
    if view.awaited:
        ways = "--operators and the others' names, or with --allow thin-pool"
        return f"wait, or {again} with {ways} (if only two are online, add --replication 2); {removal}"
    if view.lacks_credits:
        from quorate.jobs.ledger_refusals import advise_getting_credits

        return f"wait for your other jobs to end, or {advise_getting_credits('YOUR_NAME')}"
    return "wait; quorate list shows your open jobs, and quorate status what each waits for" if view.is_held else ""


def more_time(view: RunTerms) -> str:
    if view.run_ms_max >= DAY_MS:
        return AT_THE_CAP if view.job else NO_MORE_HERE
    return "pass " + _time_option(min(MORE * view.run_ms_max, DAY_MS))


def _time_option(run_ms: int) -> str:
    if run_ms >= HOUR_MS:
        return f"--hours {math.ceil(run_ms / HOUR_MS)}"
    return f"--run-seconds {math.ceil(run_ms / 1000)}"


def _brief(number: int) -> str:
    """Shorten a round number: 25000000 becomes 25e6."""
    digits = str(number).rstrip("0")
    zeros = len(str(number)) - len(digits)
    return f"{digits}e{zeros}" if zeros > 3 else str(number)


def _no_match_error(run: Element) -> errors.JobFailed:
    if run.unchecked and (left_out := _INCOMPLETE.findall(run.unchecked.log)):
        names = printable(left_out[-1].decode(errors="replace"))[:REASON_MAX].replace(";", ",")
        source = ", as one provider reports" if run.unchecked.provider else ""
        message = f"a pattern names a link, a pipe or a path that a result cannot contain{source}: {names}"
        reserved = ", ".join(f"{name}/" for name in RESERVED_NAMES)
        fix = f"copy the file instead of linking it, and keep results out of {reserved}; or narrow the pattern"
        return errors.JobFailed(message, field="vote-on", fix=fix)
    others = [*run.unchecked.files, *run.unchecked.omitted] if run.unchecked else []
    message = f"no new or changed file matches {some([repr(pattern) for pattern in run.unmatched])}"
    if others:
        source = "one provider reports that the program" if run.unchecked and run.unchecked.provider else "the program"
        names = some([path[-NAME_MAX:] for path in sorted(others)])
        message += f"; {source} wrote {names.replace(';', ',')}"  # a name must not be able to pose as the fix
    fix = "name files that the program writes, as seen from its working directory; an unchanged input does not count"
    return errors.JobFailed(message, field="vote-on", fix=fix)


def find_run_error(
    view: RunTerms, caps: JobLimits, parts: tuple[Element, ...], log: bytes, origin: Origin | None
) -> errors.JobError | None:
    bad = [part for part in parts if not part.ok]
    if not bad:
        if all(is_of_media(part.written, view.output_media) for part in parts):
            return None
        message = f"the result does not have the expected media type {view.output_media}"
        return with_price(errors.JobFailed(message, field="job", fix="report this to the program's author"), view)
    first = bad[0]
    is_native = origin is not None and origin.is_native
    if first.unmatched:
        return with_price(_no_match_error(first), view)
    if len(parts) == 1 and log.endswith(LIMIT_REMARK % b"time") and read_result_tree(first.record).is_unfinished:
        limit = f"{view.run_ms_max / 1000:g} s"
        return errors.RunTimeout("the program ran out of time", field="here", limit=limit, fix=more_time(view))
    if len(parts) == 1:
        return program_error(view, caps, first.status, first.exit_code, log, is_native=is_native)
    assert first.error is not None
    message = f"{len(bad)} of {len(parts)} elements failed: {first.error.message}"
    _, fix = limit_reached(view, caps, first.status, is_native) or ("", "add --json to see how each of them ended")
    return with_price(errors.JobFailed(message, field="job", fix=fix), view)
