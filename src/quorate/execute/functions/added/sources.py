"""Builds the catalogue entry of a model from a revision in Hugging Face's hub or from a directory. It reads only text
files of bounded size, and downloads no weights, because the hub reports their hash."""

from __future__ import annotations

import abc
import functools
import hashlib
import json
import os
import re
from pathlib import Path
from typing import Any

import msgspec

from quorate.errors import InvalidField, NoSuchFunction, UnreadableFile, WorldError
from quorate.execute.functions.added.families import FAMILIES
from quorate.execute.functions.added.family import WEIGHTS, Config, Family, unsupported
from quorate.execute.functions.added.names import HUB_PREFIX, MILLIONS_MAX, derive_name, find_model
from quorate.execute.functions.catalogue import CatalogueModel, PublishedFile, hub
from quorate.model.units import MIB

CONFIG = "config.json"
INDEX = "model.safetensors.index.json"
ADAPTER = "adapter_config.json"
SHARDS_MAX = 32
SMALL_BYTES_MAX = 32 * MIB
BYTES_PER_PARAMETER_MAX = 8
"""Twice the size of float32, because a file may repeat tied weights."""
_PART = r"\w[\w.-]{0,95}"
_REFERENCE = re.compile(rf"{HUB_PREFIX}({_PART}/{_PART})(?:@({_PART}(?:/{_PART}){{0,3}}))?", re.ASCII)
_SHARD = re.compile(r"model-[0-9]{1,6}-of-[0-9]{1,6}\.safetensors")
_COMMIT = re.compile(r"[0-9a-f]{40}")
_SHA256 = re.compile(r"[0-9a-f]{64}")


def describe_hub_model(reference: str) -> CatalogueModel:
    """Return the entry for `hf:OWNER/NAME@REVISION`. Raise a UserError or a WorldError."""
    parts = _REFERENCE.fullmatch(reference)
    if parts is None or ".." in reference:
        fix = "write hf:OWNER/NAME@REVISION, where the revision is a commit, a tag or a branch"
        raise InvalidField(f"{reference!a:.100} does not name a model of the hub", field="model", fix=fix)
    repository, revision = parts[1], parts[2] or "main"
    commit = revision if _COMMIT.fullmatch(revision) else _resolve_revision(repository, revision)
    return _describe_commit(repository, commit)


def describe_directory(directory: Path) -> CatalogueModel:
    """Return the entry for the model in a directory. Raise a UserError if it is unreadable or unsupported."""
    try:
        return _describe(_Directory(directory))
    except OSError as error:
        message = f"{error.filename or directory} cannot be read: {error.strerror}"
        raise UnreadableFile(message, field="model", fix="check the directory and its permissions") from None


def _resolve_revision(repository: str, revision: str) -> str:
    found = hub.look_up(repository, revision, CONFIG)
    if found is None or not _COMMIT.fullmatch(found.commit):
        raise _no_revision(repository, revision)
    return found.commit


def _no_revision(repository: str, revision: str) -> NoSuchFunction:
    message = f"the hub has no {CONFIG} for {repository} at the revision {revision}"
    return NoSuchFunction(
        message, field="model", fix="check the name and the revision; give a commit with all 40 digits"
    )


@functools.lru_cache(64)
def _describe_commit(repository: str, commit: str) -> CatalogueModel:
    files = _Revision(repository, commit)
    if not files.has(CONFIG):
        raise _no_revision(repository, commit)
    return msgspec.structs.replace(_describe(files), repository=repository, revision=commit)


def _describe(files: _Files) -> CatalogueModel:
    if files.has(ADAPTER):
        fix = "merge the adapter with merge_and_unload() of peft, and save the model to an empty directory"
        raise InvalidField(f"the model has an adapter ({ADAPTER}), which is not supported", field="model", fix=fix)
    config = files.config(CONFIG)
    family = next((item for item in FAMILIES if item.recognises(config)), None)
    if family is None:
        found = config.get("model_type") or config.get("architecture") or config.get("architectures")
        supported = ", ".join(item.word for item in FAMILIES)
        raise unsupported(f"the architecture {found!a:.60} is not supported; Quorate runs {supported}")
    description = family.describe(config, files)
    millions = -(-description.parameters // 1_000_000)
    if millions > MILLIONS_MAX:
        raise unsupported(f"the model has {millions:,} million parameters, and at most {MILLIONS_MAX:,} are supported")
    weights = _pin_weights(files, family, BYTES_PER_PARAMETER_MAX * 1_000_000 * millions)
    others = (
        item if isinstance(item, PublishedFile) else files.pin(item, SMALL_BYTES_MAX) for item in description.files
    )
    pinned = (files.pin(CONFIG, SMALL_BYTES_MAX), *weights, *others)
    model = find_model(derive_name(family, millions, description.variant, pinned))
    if model is None:
        raise unsupported(f"a call of this {family.word} model would need more than its family allows")
    return msgspec.structs.replace(model, files=pinned)


def _pin_weights(files: _Files, family: Family, bytes_max: int) -> list[PublishedFile]:
    if files.has(WEIGHTS):
        return [files.pin(WEIGHTS, bytes_max)]
    if not files.has(INDEX):
        fix = "load the model with a current release of its library, and save it again"
        raise unsupported(f"the model has no {WEIGHTS}, and weights in other formats are not read", fix)
    if not family.reads_shards:
        raise unsupported(f"the weights are split into several files, which is not supported for {family.word}")
    paths = sorted(set(map(str, files.config(INDEX).section("weight_map").values.values())))
    if not 0 < len(paths) <= SHARDS_MAX or not all(map(_SHARD.fullmatch, paths)):
        raise unsupported(f"{INDEX} must list 1 to {SHARDS_MAX} files with names like model-00001-of-00002.safetensors")
    pinned = [files.pin(INDEX, SMALL_BYTES_MAX)]
    for path in paths:
        pinned.append(files.pin(path, bytes_max))
        bytes_max -= pinned[-1].size_bytes
    return pinned


class _Files(abc.ABC):
    """A model's files. `pin` hashes exactly the bytes that were checked, so no other content can be converted later."""

    def __init__(self) -> None:
        self._contents: dict[str, bytes] = {}

    @abc.abstractmethod
    def size_of(self, path: str) -> int | None:
        """Return the size in bytes, or None if there is no such file."""

    @abc.abstractmethod
    def fetch(self, path: str) -> Path:
        """Return a local path to the file, downloading it if necessary."""

    def hash_of(self, path: str) -> str:
        with self.fetch(path).open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()

    def has(self, path: str) -> bool:
        return self.size_of(path) is not None

    def text(self, path: str) -> str:
        if path not in self._contents:
            size_bytes = self._require_size(path, SMALL_BYTES_MAX)
            with self.fetch(path).open("rb") as file:
                self._contents[path] = file.read(size_bytes)
        try:
            return self._contents[path].decode()
        except UnicodeDecodeError:
            raise unsupported(f"{path} is not valid UTF-8") from None

    def json(self, path: str) -> Any:
        text = self.text(path)
        try:
            return json.loads(text)
        except (ValueError, RecursionError):
            raise unsupported(f"{path} is not valid JSON") from None

    def config(self, path: str) -> Config:
        return Config(path, self.json(path))

    def pin(self, path: str, bytes_max: int) -> PublishedFile:
        if (content := self._contents.get(path)) is not None:
            return PublishedFile(path, len(content), hashlib.sha256(content).hexdigest())
        return PublishedFile(path, self._require_size(path, bytes_max), self.hash_of(path))

    def _require_size(self, path: str, bytes_max: int) -> int:
        size_bytes = self.size_of(path)
        if size_bytes is None and path == "tokenizer.json":
            fix = "write it with AutoTokenizer.from_pretrained(MODEL).save_pretrained(DIRECTORY) of transformers"
            raise InvalidField(f"the model has no {path}", field="model", fix=fix)
        if size_bytes is None:
            raise unsupported(f"the model has no {path}")
        if size_bytes > bytes_max:
            raise unsupported(
                f"{path} has {size_bytes:,} bytes, but at most {bytes_max:,} are plausible for this model"
            )
        return size_bytes


class _Directory(_Files):
    def __init__(self, directory: Path) -> None:
        super().__init__()
        self._directory = directory

    def size_of(self, path: str) -> int | None:
        file = self.fetch(path)
        return os.path.getsize(file) if file.is_file() else None

    def fetch(self, path: str) -> Path:
        return self._directory / path


class _Revision(_Files):
    def __init__(self, repository: str, commit: str) -> None:
        super().__init__()
        self._repository = repository
        self._commit = commit
        self._look_up = functools.cache(functools.partial(hub.look_up, repository, commit))

    def size_of(self, path: str) -> int | None:
        found = self._look_up(path)
        if found and found.commit != self._commit:
            message = f"the hub offers another revision of {self._repository} than {self._commit}"
            raise WorldError(message, field="model", fix="set HF_ENDPOINT to a hub that has this revision")
        return found.size_bytes if found else None

    def fetch(self, path: str) -> Path:
        file = PublishedFile(path, self._require_size(path, SMALL_BYTES_MAX), "")
        return hub.download_from([self._repository, self._commit, path], file, "model")

    def hash_of(self, path: str) -> str:
        """Return the file's SHA-256. For a large file this is the hub's ETag, which the download is checked against."""
        found = self._look_up(path)
        return found.tag if found and _SHA256.fullmatch(found.tag) else super().hash_of(path)
