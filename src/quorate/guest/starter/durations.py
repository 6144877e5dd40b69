"""Records the durations that the user's code measures on the simulated clock. The shim's `durations.c` calls this
module when two readings are subtracted.

A duration that is only compared, as for a timeout, is harmless: a faster machine would have given the same answer.
"""

import dis
import os
import sys

from . import append, note

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

REAL_CLOCK = "/dev/job/real-clock"
_YEAR_S = 31_557_600
_PASSING_ON = ("LOAD_", "CALL", "PRECALL", "BINARY_", "PUSH_NULL")
"""The instructions that may stand between a duration and its comparison."""
_is_used: "dict[tuple[Any, int], bool]" = {}
_shortest = [float("inf")]


def has_real_clock() -> bool:
    return os.path.exists(REAL_CLOCK)


def note_duration(seconds: float) -> None:
    if seconds < _shortest[0]:
        _shortest[0] = seconds
        append("I", str(int(seconds * 1000)))


def note_timeout(seconds: float) -> None:
    """Record that a library would have stopped after so long."""
    note("timeouts", str(int(min(seconds, _YEAR_S) * 1000)))


def note_numbers(seconds: float) -> None:
    if _uses_difference(sys._getframe(1)):
        note_duration(seconds)


def note_dates(later: "Any", earlier: "Any", started_s: float, now_s: float) -> None:
    if all(_is_reading(one, started_s, now_s) for one in (later, earlier)) and _uses_difference(sys._getframe(1)):
        note_duration(abs(later.timestamp() - earlier.timestamp()))


def examine_running_code() -> None:
    """Python 3.11 hides some subtractions from the shim. So there, each one in code that reads the clock counts."""
    code = sys._getframe(1).f_code
    if (code, -1) not in _is_used:
        offsets = [one.offset for one in dis.get_instructions(code) if one.argrepr == "-"]
        _is_used[code, -1] = any(_is_result_used(code, offset) for offset in offsets)
    if _is_used[code, -1]:
        note_duration(0)


def _is_reading(moment: "Any", started_s: float, now_s: float) -> bool:
    if abs(moment.year - 1970 - started_s / _YEAR_S) > 2:  # a far date may have no time stamp
        return False
    of_utcnow = moment.replace(tzinfo=sys.modules["_datetime"].timezone.utc)
    return any(started_s <= one.timestamp() <= now_s + 1 for one in (moment, of_utcnow))


def _uses_difference(frame: "Any") -> bool:
    place = (frame.f_code, frame.f_lasti)
    if place not in _is_used:
        _is_used[place] = _is_result_used(*place)
    return _is_used[place]


def _is_result_used(code: "Any", offset: int) -> bool:
    """Return whether the code does more than compare the result of the instruction at this offset."""
    instructions = list(dis.get_instructions(code))
    following = next(one for one in instructions if one.offset > offset)
    if not following.opname.startswith("STORE_FAST"):
        return not _is_compared(instructions, offset, 1)
    name = _list_names(following)[0]
    loads = [one for one in instructions if "LOAD_FAST" in one.opname and name in _list_names(one)]
    return not loads or not all(
        _is_compared(instructions, one.offset, _list_names(one)[::-1].index(name) + 1) for one in loads
    )


def _is_compared(instructions: "list[Any]", offset: int, depth: int) -> bool:
    """Return whether a comparison takes the value that lies so deep in the stack after the offset."""
    for one in (one for one in instructions if one.offset > offset):
        if not one.opname.startswith(_PASSING_ON):
            return bool(one.opname == "COMPARE_OP" and depth <= 2)
        depth = max(1, depth + dis.stack_effect(one.opcode, one.arg))
    return False


def _list_names(instruction: "Any") -> "tuple[str, ...]":
    """From Python 3.13 on, one instruction may name two variables."""
    return instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)
