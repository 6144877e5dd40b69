"""The program and task of a function that a provider sells, and the messages between its worker and the parent."""

from __future__ import annotations

import re

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.errors import InvalidField
from quorate.execute.engine import Task
from quorate.execute.frames import Frame
from quorate.model.program import FUNCTION, Program

NAME = re.compile(r"[a-z][a-z0-9_-]{0,39}")
PROCESS = "quorate.execute.functions.process"
API = 2
"""The current API version. A class with `quorate_api = 2` may be forked, and its optional attributes are used."""


def function_program(name: str) -> Program:
    """Return the program that calls a function. Its content is the name, so its digest is the function's id."""
    if not NAME.fullmatch(name):
        limit = "1 to 40 lower-case letters, digits, - and _, with a letter first"
        raise InvalidField(
            f"{name[:60]!r} is not a valid function name",
            field="function",
            limit=limit,
            fix="choose a name from quorate function list",
        )
    return Program(
        kind=FUNCTION,
        digest=blob_digest(name.encode()),
        size_bytes=len(name),
        profile="pure",
        entry=name,
        wasm_tier="none",
        dependencies=(),
        given=(),
    )


class FunctionTask(Task, frozen=True, kw_only=True):
    """A call of the function named `entry`. If `engine` names a *build* (a digest of the function's files), any other
    build refuses it. `expected` is another provider's output, which the function may verify instead of recomputing."""

    engine: str = ""
    needs_gpu: bool = False
    expected: bytes | None = None


class LoadFunction(Frame, frozen=True):
    """The first message, sent before jailing. `target` is `module:Class`, and `root` the directory of its package."""

    target: str
    root: str


class LoadFailed(Frame, frozen=True):
    """Reports that loading failed. `reason` completes a sentence that begins with the function's name."""

    reason: str
    fix: str


class CallFunction(Frame, frozen=True):
    data: bytes
    arguments: tuple[str, ...]
    files: dict[str, bytes]
    output_bytes: int
    expected: bytes | None = None
    adds_fingerprint: bool = False  # for self-tests: append the model's scores to the output


class FunctionLoaded(Frame, frozen=True):
    """Describes a loaded function. `answer` is the expected output for `example`, and `stamps` detect changes to the
    build's files. With `is_shared`, workers are forked from one load; otherwise each worker loads it again."""

    build: bytes
    exact: bool  # whether the function declares that the same call always gives the same bytes; false on a GPU
    example: CallFunction | None = None
    answer: bytes | None = None
    stamps: dict[bytes, str] = msgspec.field(default_factory=dict)
    is_shared: bool = False
    api: int = 1  # the version of the function interface that it uses
