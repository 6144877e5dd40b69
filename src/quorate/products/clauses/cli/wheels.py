"""Locks the wheels of a clause's native steps. This happens once: later signers and the agent only read the list."""

from __future__ import annotations

from pathlib import Path

from quorate.cli.terminal import render
from quorate.client.drafting.input_sources import content_of
from quorate.client.user_text.signed_text_files import FILE_BYTES_MAX
from quorate.errors import BadText, MissingPackage, ReplaceFix
from quorate.execute.native.rootfs import PYTHON_VERSION
from quorate.files.script_source import python_source
from quorate.model.locks.wheel_lock import WheelLock
from quorate.model.runs.workspace import PACKAGES
from quorate.products.clauses.cli.named_files import named_file
from quorate.products.clauses.rules.clause import Clause, Step
from quorate.products.clauses.rules.log_entries import file_name
from quorate.products.clauses.rules.wheel_list import read_wheel_list, wheel_list
from quorate.scripts.languages.python.script import ReadScript, Script, packed_for, read_script
from quorate.scripts.steps.job_packages import JobNeeds
from quorate.scripts.steps.locking import lock_packages


def files_of_script(file: Path, step: Step) -> set[str]:
    """Return the paths of the script and of the files that it imports, except those of the runtime and wheels."""
    read = _read(file, step)
    fix = f'if a wheel provides the module, write runtime = "native" in step {step.name}'
    with ReplaceFix(MissingPackage, fix=fix):
        return set(read.sources.files if step.wheels else packed_for(read, step.runtime, lambda line: None).files)


def _read(file: Path, step: Step) -> ReadScript:
    path = file.parent / step.program
    source = python_source(content_of(path, step.program, FILE_BYTES_MAX))
    script = Script(step.program, source, path.resolve().parent, is_alone=True)
    return read_script(script, [each.name for each in step.inputs], lambda line: None)


def new_wheel_lists(file: Path, clause: Clause) -> dict[str, bytes]:
    """Return new wheel lists, by path, for steps that have none or whose script changed. Validate the other lists."""
    lists = {}
    for step in (step for step in clause.all_steps if step.wheels):
        read, path = _read(file, step), file.parent / step.wheels
        digest = file_name(named_file(file, clause, step.program))
        if path.exists() and clause.files.get(step.program, digest) == digest:
            read.report(read.sources.problems_of(is_native=True), lambda line: None)
            read_wheel_list(named_file(file, clause, step.wheels), step.wheels)
        else:
            lists[step.wheels] = _lock_wheels(read)
    return lists


def _lock_wheels(read: ReadScript) -> bytes:
    locked = lock_packages(JobNeeds(folder=None, steps=(read,)), render.note)
    if locked.lock.conda:
        fix = f"allow Python {PYTHON_VERSION} in the script's metadata block"
        raise BadText(
            "the script needs a Python version that the steps of a clause cannot use", field=read.script.path, fix=fix
        )
    if locked.files:
        package = locked.files[0].path.removeprefix(PACKAGES).partition("/")[0]
        fix = "install the package from an index, or list its files as inputs"
        raise BadText(
            f"the script needs {package}, which the clause's signatures would not cover",
            field=read.script.path,
            fix=fix,
        )
    return wheel_list(WheelLock(wheels=locked.lock.wheels))
