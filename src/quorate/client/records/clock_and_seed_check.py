"""Checks what a run has recorded about its use of the clock and of random numbers."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from quorate.client.records.draft_origin import Origin
from quorate.client.results.array_elements import Element
from quorate.errors import BadScript
from quorate.files.file_formatting import some
from quorate.files.user_notes import ImportantNote, ReaderNote
from quorate.model.runs.step_array import ARRAY_FILE

NO_SECRET = "the script asked for secret random numbers, but they are no secret: whoever has its seed can compute them"
_CLOCK = "the clock, which is simulated: durations are not real, and names or seeds from it may repeat"
_DRAWS = "the script drew random numbers without a seed, so a run without Quorate draws others"
UNSEEDED_DRAWS = ReaderNote(_DRAWS, _DRAWS)
"""This is only for readers. The author gets an ordinary note, which names the option for another seed."""

Recorded = Mapping[str, Collection[str]]
"""The entries of a run's record, by kind."""


def require_sound_run(recorded: Recorded, origin: Origin | None) -> None:
    """Raise BadScript if the run overwrote a file named by the time (a job's simulated clock can repeat a name), or
    drew secret numbers from a seed that is derived from its files, which others could compute."""
    if origin is None:
        return
    if (names := _overwritten(recorded)) and not origin.skips_missing:
        message = (
            f"the script overwrote its own {some(names)}, which is named by the time; computing takes no time in a job"
        )
        fix = "put the seconds or a counter into the name, or run it with --skip-missing if nothing is lost"
        raise BadScript(message, field=origin.script, fix=fix)
    if "secret" in recorded and origin.seed_kind == "derived":
        message = "the script drew secret random numbers from a seed that is derived from its files"
        fix = "write `import secrets` into the script to get a fresh seed, or pass --seed N if they need not be secret"
        raise BadScript(message, field=origin.script, fix=fix)


def list_notes(recorded: Recorded, origin: Origin | None, parts: Sequence[Element], *, in_python: bool) -> list[str]:
    """Return the notes about the clock and random numbers that the user should see with an accepted result."""
    command, option = ("call", "seed=N") if in_python else ("command", "--seed N")
    option = "another seed" if origin and ARRAY_FILE in origin.sent else option
    repeated = f"the same {command} draws the same ones; {option} draws others"
    if origin and origin.is_trial:
        repeated += "; a bundle may draw others too, so try it with --save before the script"
    lines: list[str] = []
    if origin and origin.seed_kind == "fresh":
        pass  # its numbers differ in each run, as they do on the user's machine
    elif "secret" in recorded:
        lines.append(ImportantNote(NO_SECRET))
    elif "random" in recorded:
        lines.append(f"the script drew random numbers, and {repeated}")
    elif "suspected_random" in recorded:
        lines.append(f"if the script drew random numbers inside a library, {repeated}")
    if names := _overwritten(recorded):
        lines.append(
            ImportantNote(f"the script overwrote its own {some(names)}, which is named by the job's simulated time")
        )
    if "clock_seed" in recorded and (count := _count_equal_seeds(parts)) > 1:
        message = f"{count} runs took the same seed from the clock, so they drew the same numbers"
        lines.append(ReaderNote(f"{message}; omit the seed, or derive it from the input", message))
    elif "clock" in recorded:
        message = f"the script read {_CLOCK}"
        lines.append(ReaderNote(message, message))
    elif programs := sorted(recorded.get("timed_programs", ())):
        message = f"the compiled code of {some(programs)} can read {_CLOCK}"
        lines.append(ReaderNote(message, f"compiled code can read {_CLOCK}"))
    return lines


def has_drawn_secrets(result: Element) -> bool:
    return b"secret" in result.record.split(b"\0")[::2]


def _overwritten(recorded: Recorded) -> list[str]:
    return [text.lstrip("/") for text in recorded.get("overwritten", ()) if text]


def _count_equal_seeds(parts: Sequence[Element]) -> int:
    """Return the largest number of runs that took the same seed from the clock."""
    counts = Counter[str]()
    for part in parts:
        words = os.fsdecode(part.record).split("\0")
        counts.update({text for name, text in zip(words[::2], words[1::2], strict=False) if name == "clock_seed"})
    return max(counts.values(), default=0)
