"""The catalogue of models that `quorate function add` can download. Each model has a file in models/, and the locked
versions of its wheels are in wheels/. scripts/pin_models.py updates the hashes in both."""

from __future__ import annotations

import functools
import hashlib
import re
import tomllib
from pathlib import Path

import msgspec

from quorate.execute.functions.catalogue.comments import without_comments
from quorate.model.locks.wheel_lock import Wheel, WheelLock

MODELS = Path(__file__).with_name("models")
WHEELS = Path(__file__).with_name("wheels")
CODE = Path(__file__).parents[4] / "quorate_models"
ADDED_RANK = 0
"""The rank of a model that an operator has added. It is never the default of its task."""


class PublishedFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A file that a model needs. `path` is its path in the publisher's repository, and `sha256` is in hex."""

    path: str
    size_bytes: int
    sha256: str
    origin: str = ""
    """`REPOSITORY REVISION PATH`, if the file comes from a repository other than the model's."""


class CatalogueModel(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    name: str
    task: str
    rank: int
    """Among the models of a task, 1 gives the best answers and is the default."""
    target: str
    """The class that runs the model, as `module:Class`."""
    repository: str
    revision: str
    licence: str
    """The licence that the model card states."""
    notice: str = ""
    """An additional licence that applies to the model."""
    lock: str
    """The name of the lock file in wheels/."""
    converted_bytes: int  # the disk space to reserve for the converted model, besides the download
    loaded_bytes: int
    call_memory_bytes: int
    cpu_ms_per_unit: float
    """The processor time per second of sound, character, token or image. It is used to set time limits."""
    answer: str
    """The SHA-256, in hex, of the self-test's expected output."""
    files: tuple[PublishedFile, ...]
    settings: dict[str, int | float | str] = {}
    """The settings that a client needs to prepare the input."""

    @property
    def is_added(self) -> bool:
        return self.rank == ADDED_RANK

    @property
    def wheels(self) -> WheelLock:
        return wheel_lock(self.lock)

    @property
    def download_bytes(self) -> int:
        return sum(file.size_bytes for file in self.files)

    def origin_of(self, file: PublishedFile) -> list[str]:
        """Return the file's repository, revision and path in the hub."""
        return file.origin.split() or [self.repository, self.revision, file.path]


@functools.cache
def catalogue() -> dict[str, CatalogueModel]:
    entries = ({"name": path.stem, **tomllib.loads(path.read_text("utf-8"))} for path in sorted(MODELS.glob("*.toml")))
    return {entry["name"]: msgspec.convert(entry, CatalogueModel) for entry in entries}


def models_of(task: str) -> list[CatalogueModel]:
    """Return the models for a task, best first, or an empty list for an unknown task."""
    return sorted((model for model in catalogue().values() if model.task == task), key=lambda model: model.rank)


def conversion_name(model: CatalogueModel) -> str:
    """Return the converted model's name in the native store, which changes with its files, wheels and code."""
    files = () if model.is_added else model.files  # an added model's name already includes their digest
    inputs = msgspec.json.encode((files, model.wheels.wheels, _code_digest(model.target)))
    return f"model-{model.name}-{hashlib.sha256(inputs).hexdigest()[:32]}"


def converted_folder(model: CatalogueModel) -> Path:
    """Return the directory of the converted model, which exists only once the conversion is complete."""
    from quorate.execute.native.store import NativeStore  # it needs file locks, which not every client has
    from quorate.execute.native.wheel_trees import TREE

    return NativeStore().folder / conversion_name(model) / TREE


@functools.cache
def _code_digest(target: str) -> bytes:
    """Return a digest of the module of `target` and of all modules that it imports from its own package."""
    sources: dict[str, str] = {}
    waiting = [target.partition(":")[0].rpartition(".")[2]]
    for module in waiting:
        if module not in sources and (path := CODE / f"{module}.py").exists():
            sources[module] = without_comments(path.read_text("utf-8"))
            imports = re.findall(rf"(?:from|import) {CODE.name}([^(\n]*(?:\([^)]*)?)", sources[module])
            waiting += re.findall(r"\w+", " ".join(imports))
    return hashlib.sha256(msgspec.json.encode(sources, order="sorted")).digest()


@functools.cache
def wheel_lock(name: str) -> WheelLock:
    files = msgspec.convert(tomllib.loads((WHEELS / f"{name}.toml").read_text())["files"], list[PublishedFile])
    return WheelLock(wheels=tuple(Wheel(file.path, bytes.fromhex(file.sha256), file.size_bytes) for file in files))
