"""Stores the origin and self-test answer of each model that an operator has added, beside its converted files."""

from __future__ import annotations

import os
from pathlib import Path

import msgspec

from quorate.execute.functions.added.names import find_model
from quorate.execute.functions.catalogue import CatalogueModel, PublishedFile, conversion_name
from quorate.execute.native.store import NativeStore
from quorate.files.private import replace_file, world_error

SUFFIX = ".json"


class _Record(msgspec.Struct, frozen=True):
    repository: str = ""
    revision: str = ""
    files: tuple[PublishedFile, ...] = ()
    answers: dict[str, str] = {}
    """The expected self-test result by `conversion_name`, which changes with the model's code, as the result may."""
    directory: bytes = b""
    """The operator's source directory, for converting again after an upgrade. It is bytes, as it may not be UTF-8."""


def recall_model(model: CatalogueModel) -> CatalogueModel:
    """Return an added model's entry completed from its record. An entry of the catalogue is returned unchanged."""
    if not model.is_added:
        return model
    record = _read_record(model.name)
    return msgspec.structs.replace(
        model,
        repository=model.repository or record.repository,
        revision=model.revision or record.revision,
        files=model.files or record.files,
        answer=record.answers.get(conversion_name(model), ""),
    )


def recall_directory(model: CatalogueModel) -> Path | None:
    """Return the directory from which the model was last added, if there is one."""
    directory = _read_record(model.name).directory
    return Path(os.fsdecode(directory)) if directory else None


def record_model(model: CatalogueModel, answer: str, directory: Path | None = None) -> None:
    """Save the origin, the hashes and the known answer of a model. Without `directory`, the recorded one stays."""
    before = _read_record(model.name)
    record = _Record(
        repository=model.repository,
        revision=model.revision,
        files=model.files,
        answers=before.answers | {conversion_name(model): answer},
        directory=bytes(directory.absolute()) if directory else before.directory,
    )
    replace_file(_path_of(model.name), msgspec.json.encode(record))


def forget_model(model: CatalogueModel) -> None:
    """Delete the record of a model, if it has one."""
    try:
        _path_of(model.name).unlink(missing_ok=True)
    except OSError as error:
        raise world_error(error, _path_of(model.name), "removing") from None


def recorded_names() -> list[str]:
    """Return the names of the models that have a record on this machine."""
    return sorted(path.stem for path in NativeStore().folder.glob(f"*{SUFFIX}") if find_model(path.stem))


def _read_record(name: str) -> _Record:
    """Read a model's record. A damaged record is treated as missing, so the model must be added again."""
    try:
        return msgspec.json.decode(_path_of(name).read_bytes(), type=_Record)
    except (OSError, msgspec.MsgspecError, UnicodeDecodeError):
        return _Record()


def _path_of(name: str) -> Path:
    return NativeStore().folder / f"{name}{SUFFIX}"
