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
_UPTIME_S = 1_000_000
"""Each reading is above this, where the monotonic clock starts."""
_PASSING_ON = ("LOAD_", "CALL", "PRECALL", "BINARY_", "PUSH_NULL")
"""The instructions that may stand between a duration and its comparison."""
_is_used: "dict[tuple[Any, int], bool]" = {}
_subtracted: "dict[Any, list[tuple[Any, Any]]]" = {}
_shortest = [float("inf")]


def has_real_clock() -> bool:
    return os.path.exists(REAL_CLOCK)


def note_duration(seconds: float) -> None:
    threading = sys.modules.get("threading")
    if sys.modules[__package__].is_worker or (threading and threading.current_thread() is not threading.main_thread()):
        seconds = 0  # the waits of other workers move the shared clock too, by another amount in each run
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
    """Python 3.11 hides some subtractions from the shim. So at each reading, look for one of an earlier reading."""
    frame = sys._getframe(1)
    code = frame.f_code
    if code not in _subtracted:
        found = list(dis.get_instructions(code))
        used = (at for at, one in enumerate(found) if one.argrepr == "-" and _is_result_used(code, one.offset))
        _subtracted[code] = [(found[at - 2], found[at - 1]) for at in used if found[at].opname == "BINARY_OP"]
    for owner, load in _subtracted[code]:
        is_attribute = load.opname == "LOAD_ATTR"
        name = (owner if is_attribute else load).argrepr
        value = frame.f_locals.get(name, frame.f_globals.get(name))
        value = getattr(value, "__dict__", {}).get(load.argrepr) if is_attribute else value
        if isinstance(value, (int, float)) and value > _UPTIME_S:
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
    if not following.opname.startswith(("STORE_FAST", "STORE_NAME")):
        return not _is_compared(instructions, offset, 1)
    name = _list_names(following)[0]
    if following.opname == "STORE_NAME" and _is_named_within(code, name):
        return True
    loads = [one for one in instructions if "LOAD_" in one.opname and name in _list_names(one)]
    return not loads or not all(
        _is_compared(instructions, one.offset, _list_names(one)[::-1].index(name) + 1) for one in loads
    )


def _is_named_within(code: "Any", name: str) -> bool:
    """Return whether a function that this code defines may read the global variable."""
    inner = (one for one in code.co_consts if isinstance(one, type(code)))
    return any(name in one.co_names or _is_named_within(one, name) for one in inner)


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
