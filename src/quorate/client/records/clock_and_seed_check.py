"""Checks what a run has recorded about its use of the clock and of random numbers."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from quorate.client.records.draft_origin import Origin
from quorate.client.results.array_elements import Element
from quorate.client.results.result import Result
from quorate.errors import BadScript, Fix, Options
from quorate.files.file_formatting import some
from quorate.files.recorded_texts import list_recorded_texts
from quorate.files.user_notes import ReaderNote
from quorate.model.demands import KNOWN_SEED, SIMULATED_CLOCK, UNSENT_STATE

_DRAWS = "the script drew random numbers without a seed, so a run without Quorate draws others"
UNSEEDED_DRAWS = ReaderNote(_DRAWS, _DRAWS)
"""This is only for readers, because for the author each run draws other numbers, as it does without Quorate."""

Recorded = Mapping[str, Collection[str]]
"""The entries of a run's record, by kind."""


def require_sound_run(
    recorded: Recorded, origin: Origin | None, parts: Sequence[Element], acceptance: str | Fix
) -> None:
    """Raise BadScript if the simulated clock has falsified the result, or if the run drew secret numbers from a seed
    that others can guess, or any numbers without the user's seed. `acceptance` says how to accept the former."""
    if origin is None:
        return
    if error := describe_false_time(recorded, origin, parts, acceptance):
        raise error
    if "secret" in recorded and origin.seed_kind == "derived":
        raise describe_known_seed("the script drew secret random numbers", origin.script)
    unsent = [place for package, place in origin.unsent_seeds.items() if package in recorded.get("random", ())]
    if unsent and UNSENT_STATE not in origin.list_allowed():
        message = f"the function drew random numbers, but the seed in {unsent[0]} does not reach the job"
        raise BadScript(message, fix=f"repeat that line inside the function, or pass allow=[{UNSENT_STATE!r}]")


def describe_false_time(
    recorded: Recorded, origin: Origin | None, parts: Sequence[Element], acceptance: str | Fix
) -> BadScript | None:
    """Return the error for a result that the simulated clock has falsified, unless the user has accepted that."""
    if origin is None or SIMULATED_CLOCK in origin.list_allowed() or not (fault := _find_clock_fault(recorded, parts)):
        return None
    if origin.is_container and not origin.chain and not all(part.ok for part in parts):
        return None  # its own failure matters more; a segment's exit code may only ask for the next
    cause, fix = fault
    has_choice = origin.folder and not origin.is_project
    # These two options keep the simulated clock of a container.
    unpinned = Fix(" and neither ", Options("repeatable"), " nor ", Options("vote_on")) if origin.is_container else ""
    real_clock = Fix("get the real clock with ", Options(proof="trust"), unpinned) if has_choice else ""
    message = f"the {_name_program(origin)} {cause}, but a checked job's clock leaves out the time of computing"
    return BadScript(message, field=origin.script, fix=Fix.join("; or ", (fix, real_clock, acceptance)))


def describe_false_duration(origin: Origin | None, result: Result) -> BadScript | None:
    """Return the error for a caller in Python who reads the result of a container that has measured a duration."""
    if not (origin and origin.is_container and result.opens and result.ok):
        return None
    parts = result.read_runs()
    recorded = {"durations": list_recorded_texts(parts[0].record, "durations")}
    if error := describe_false_time(recorded, origin, parts, ""):
        error.fix = (
            'get the real clock with .proof("trust") and neither repeatable nor vote_on; or accept the simulated clock '
            f'with .allow("{SIMULATED_CLOCK}"), on the job or on its result'
        )
    return error


def _name_program(origin: Origin | None) -> str:
    return "command" if origin and origin.is_container else "script"


def _find_clock_fault(recorded: Recorded, parts: Sequence[Element]) -> tuple[str, str] | None:
    """Return what the script has done that needs true time, and how to do without."""
    if names := _overwritten(recorded):
        cause = f"overwrote its own {some(names)}, which is named by the time"
        return cause, "put the seconds or a counter into the name"
    # Waits do move the clock. So a span is about right if all the computing of the run would have fitted into it.
    cpu_ms = max((part.cpu_ms for part in parts), default=0)
    for kind, cause, fix in (
        ("timeouts", "gave Optuna a timeout", "pass n_trials without a timeout"),
        ("durations", "measured a duration", "remove the measurement"),
    ):
        if any(not re.fullmatch(r"[0-9]{1,15}", text) or int(text) <= cpu_ms for text in recorded.get(kind, ())):
            return cause, fix
    return None


def describe_known_seed(cause: str, field: str) -> BadScript:
    """Return the error for random numbers that must be secret because of `cause`, but have a known seed."""
    message = f"{cause}, but whoever knows or guesses the seed can compute them"
    way = "omit --seed, --seeds and --public, and any seed in quorate.toml; if the numbers need not be secret, add "
    return BadScript(message, field=field, fix=Fix(way, Options(allow=[KNOWN_SEED])))


def list_notes(recorded: Recorded, parts: Sequence[Element], origin: Origin | None = None) -> list[str]:
    """Return the notes about the clock that the user should see with an accepted result."""
    lines: list[str] = []
    if fault := _find_clock_fault(recorded, parts):
        message = f"the {_name_program(origin)} {fault[0]}, on a simulated clock that leaves out the time of computing"
        lines.append(ReaderNote(message, message))
    if "clock_seed" in recorded and (count := _count_equal_seeds(parts)) > 1:
        message = f"{count} runs took the same seed from the clock, so they drew the same numbers"
        lines.append(ReaderNote(f"{message}; omit the seed, or derive it from the input", message))
    return lines


def has_drawn_secrets(result: Element) -> bool:
    return bool(list_recorded_texts(result.record, "secret"))


def _overwritten(recorded: Recorded) -> list[str]:
    return [text.lstrip("/") for text in recorded.get("overwritten", ()) if text]


def _count_equal_seeds(parts: Sequence[Element]) -> int:
    """Return the largest number of runs that took the same seed from the clock."""
    counts = Counter[str]()
    for part in parts:
        counts.update(set(list_recorded_texts(part.record, "clock_seed")))
    return max(counts.values(), default=0)
