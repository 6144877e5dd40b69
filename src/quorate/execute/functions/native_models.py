"""Converts and loads models inside the native sandbox. The *store* is the native runtime's directory on disk."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

import msgspec

from quorate.crypto.digests import digest
from quorate.errors import BrokenFunction, NoSuchFunction
from quorate.execute.functions.build import files_below, named_digests, stamps_of
from quorate.execute.functions.catalogue import CatalogueModel, conversion_name, converted_folder
from quorate.execute.functions.model_build import catalogue_build
from quorate.execute.functions.task import PROCESS, FunctionLoaded, LoadFailed
from quorate.execute.native.store import NativeStore
from quorate.execute.native.wheel_trees import normalise
from quorate.execute.sandbox.command import JailMount
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.execute.warm_workers.native_templates import start_in_sandbox, template_command
from quorate.execute.warm_workers.templates import KILLED_FIX, Template
from quorate.model.runs.trap import RunStatus

SOURCE, MODEL = "/source", "/model"
DIGEST_FILE = ".digest"
CONVERT = "import pathlib, pkgutil, sys; pkgutil.resolve_name(sys.argv[1]).convert(*map(pathlib.Path, sys.argv[2:]))"
# A model that an operator has added, and that is thus not in Quorate's catalogue, is checked before its conversion.
CHECK = "import pathlib, sys, quorate_models.tied_weights as tied; tied.check_tied_weights(pathlib.Path(sys.argv[2]))"


async def convert(model: CatalogueModel, source: Path, target: Path) -> None:
    """Convert the publisher's files into `target`. Both paths are in the store. Raise a UserError or a WorldError."""
    target.mkdir(exist_ok=True)
    normalise(target, 0o755)
    mounts = (JailMount(_in_store(source), SOURCE), JailMount(_in_store(target), MODEL, is_writable=True))
    code = f"{CHECK}; {CONVERT}" if model.is_added else CONVERT
    with contextlib.ExitStack() as held, JailSupervisors() as supervisors:
        command = await template_command(("-c", code, model.target, SOURCE, MODEL), model.wheels, mounts, held)
        ended = await supervisors.run(NativeStore().folder, command)
    if ended.status is not RunStatus.SUCCESS:
        reason = ended.log.decode(errors="replace").strip().rpartition("\n")[2][:200] or ended.status.replace("_", " ")
        fix = "check that enough memory and disk space are free, and try again"
        if model.is_added:
            fix = f"check that its weights match its config.json; otherwise {fix}"
        raise BrokenFunction(f"{model.name} could not be converted: {reason}", field="function", fix=fix)
    store_digest(target)


def store_digest(folder: Path) -> None:
    (folder / DIGEST_FILE).write_bytes(_digest_of(folder))


def is_intact(folder: Path) -> bool:
    """Return whether the converted files match their stored digest. The self-test alone would not read every weight."""
    try:
        return (folder / DIGEST_FILE).read_bytes() == _digest_of(folder)
    except OSError:
        return False


def load_model(template: Template, model: CatalogueModel) -> FunctionLoaded | LoadFailed:
    folder, add = converted_folder(model), f"quorate function add {model.name}"
    if not folder.is_dir() or not NativeStore().cache.hold(conversion_name(model), template.held):
        raise NoSuchFunction(f"{model.name} is not on this machine", field="function", fix=add)
    stamps = stamps_of(files_below(folder).values())
    if not is_intact(folder):
        return LoadFailed("has files that have changed since its conversion", add)
    mounts = (JailMount(_in_store(folder), MODEL),)
    command = asyncio.run(template_command(("-m", PROCESS, model.target, MODEL), model.wheels, mounts, template.held))
    loaded: FunctionLoaded | LoadFailed = start_in_sandbox(template, command, FunctionLoaded | LoadFailed)
    if isinstance(loaded, LoadFailed):
        return LoadFailed(loaded.reason, KILLED_FIX)
    return msgspec.structs.replace(loaded, build=catalogue_build(model), stamps=stamps)


def _digest_of(folder: Path) -> bytes:
    files = {name: path for name, path in files_below(folder).items() if name != DIGEST_FILE}
    return digest("function build", *named_digests(files))


def _in_store(path: Path) -> str:
    return str(path.relative_to(NativeStore().folder))
