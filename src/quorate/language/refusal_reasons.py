"""The reasons for rejecting a contract binary with `BadContract`. The conformance test vectors use their names."""

from __future__ import annotations

from enum import StrEnum

from quorate.errors import BadContract


class BinaryDefect(StrEnum):
    """A defect of a binary. Only the first is reported, in the order of the checks in `docs/spec/bytecode.md`: the
    steps of section 3, and then the two passes of section 4, each from the start of the code to its end."""

    OVERSIZE = "oversize"
    TRUNCATED = "truncated"
    BAD_MAGIC = "bad_magic"
    BAD_VERSION = "bad_version"
    BAD_SCHEDULE = "bad_schedule"
    BAD_CHECK = "bad_check"
    WRONG_ADDRESS = "wrong_address"
    LIMIT_CELLS = "limit_cells"
    LIMIT_MEMORY = "limit_memory"
    LIMIT_STATE = "limit_state"
    LIMIT_CYCLES = "limit_cycles"
    RESERVED_AREA = "reserved_area"
    FUNCTION_COUNT = "function_count"
    EXPORT_COUNT = "export_count"
    TRAILING_BYTES = "trailing_bytes"
    FUNCTION_START = "function_start"
    FUNCTION_LOCALS = "function_locals"
    FUNCTION_RESULTS = "function_results"
    FRAME_SIZE = "frame_size"
    EXPORT_ORDER = "export_order"
    EXPORT_NAME = "export_name"
    EXPORT_KIND = "export_kind"
    EXPORT_CELLS = "export_cells"

    UNKNOWN_OPCODE = "unknown_opcode"
    TRUNCATED_CODE = "truncated_code"
    LONG_IMMEDIATE = "long_immediate"
    WIDE_IMMEDIATE = "wide_immediate"
    BAD_MODE = "bad_mode"
    BAD_LOCAL = "bad_local"
    BAD_CALL = "bad_call"

    HEIGHT_MISMATCH = "height_mismatch"
    UNREACHABLE = "unreachable"
    UNDERFLOW = "underflow"
    RETURN_HEIGHT = "return_height"
    STACK_HEIGHT = "stack_height"
    JUMP_OUTSIDE = "jump_outside"
    JUMP_INTO_INSTRUCTION = "jump_into_instruction"
    FALLS_OFF = "falls_off"
    MAX_STACK = "max_stack"


def refusal(fault: BinaryDefect, message: str, *, at: int = -1, limit: str = "") -> BadContract:
    """Return the BadContract error for a defect. `at` is its address in the code, or -1 if it is not in the code."""
    place = f"code byte {at}" if at >= 0 else "binary"
    error = BadContract(message, field=place, limit=limit, fix="build the contract again from its source")
    error.fault = fault.value
    error.at = at
    return error
