"""Runs the steps of a job of the second native edition, without a client."""

from __future__ import annotations

import asyncio
import os
from pathlib import PurePath

import msgspec
from tests.support.programs.native import STORE, native_task, native_visible

from quorate.execute.engine import Execution, Task
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.program import NO_PACKAGES, native_program
from quorate.guest.starter import RECORD
from quorate.model.runs.run_settings import SETTINGS_FILE, RunSettings, Step
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunFile
from quorate.model.serialization.codec import encode

KINDS = {".py": "python", ".R": "r", ".Rmd": "r_markdown", ".ipynb": "r_notebook", ".sh": "shell", "": "make"}
SETTINGS = {
    "seed": bytes(32),
    "clock_ms": 0,
    "folder": "/users/ada/study",
    "home": "/users/ada",
    "zone_name": "",
    "zone": b"",
    "skips_missing": False,
    **dict.fromkeys(("empty_folders", "root_names", "import_folders", "preloaded_modules", "patterns"), ()),
    **dict.fromkeys(("file_times", "observers", "findings"), ()),
}


def step_of(command: str) -> Step:
    program, *arguments = command.split()
    kind = KINDS[PurePath(program).suffix]
    return Step(kind, "" if kind == "make" else program, "", tuple(arguments), ("",))


def steps_task(commands, files, lock=NO_PACKAGES, **settings) -> Task:
    """`commands` are such as `fit.R 100` or `make all`. `files` has texts or bytes by path."""
    value = RunSettings(steps=tuple(map(step_of, commands)), **{**SETTINGS, **settings})
    contents = {SETTINGS_FILE: encode(value), **{path: os.fsencode(content) for path, content in files.items()}}
    task = native_task("", lock, memory_bytes=2 << 30)
    sent = tuple(RunFile(*file) for file in sorted(contents.items()))
    workspace = msgspec.structs.replace(task.workspace, name=SETTINGS_FILE, files=sent)
    return msgspec.structs.replace(
        task, workspace=workspace, entry=native_program(lock, edition=NEWEST_EDITION)[0].entry
    )


def run_task(task: Task) -> Execution:
    async def story() -> Execution:
        engine = NativeScripts(STORE, 1)
        await engine.start()
        try:
            return await engine.run(task)
        finally:
            await engine.close()

    with native_visible():
        return asyncio.run(story())


def run_steps(commands, files, lock=NO_PACKAGES, **settings) -> Execution:
    return run_task(steps_task(commands, files, lock, **settings))


def with_record(files, recorded=(), **fields) -> Execution:
    """The result of a sandbox that never ran. `recorded` has the pairs of kind and text in the starter's record."""
    record = b"".join(os.fsencode(word) + b"\0" for pair in recorded for word in pair)
    written = tuple(RunFile(*file) for file in sorted({**files, RECORD: record}.items()))
    return Execution(**{"status": RunStatus.SUCCESS, "files": written, **fields})


def files_of(done: Execution) -> dict[str, bytes]:
    return {file.path: file.content for file in done.files if file.path != RECORD}


def record_of(done: Execution) -> dict[str, list[str]]:
    """The paths are relative to the working folder."""
    words = next((file.content for file in done.files if file.path == RECORD), b"").decode().split("\0")[:-1]
    record: dict[str, list[str]] = {}
    for name, text in zip(words[::2], words[1::2], strict=True):
        record.setdefault(name, []).append(text.lstrip("/"))
    return record
