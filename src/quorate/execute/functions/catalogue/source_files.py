"""Gets a model's original files from Hugging Face's hub or a directory, and verifies their size and hash."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

from quorate.errors import InvalidField, UnreadableFile, WorldError
from quorate.execute.functions.catalogue import CatalogueModel, PublishedFile, hub
from quorate.model.units import MIB

DownloadProgress = Callable[[int], AbstractContextManager[Callable[[int], None]]]
"""Takes a download's total size, and returns a context manager that yields a callback for the bytes received."""


class SourceFiles:
    """A model's files in `folder`, or else in the hub. Fails early if a file, the library or disk space is missing."""

    def __init__(self, model: CatalogueModel, folder: Path | None) -> None:
        if not folder and not model.repository:
            fix = "run quorate function add with the path of its directory"
            raise UnreadableFile(f"{model.name} must be converted again from its files", field="function", fix=fix)
        self._model = model
        self._folder = folder
        self._paths = {file: self._find_file(folder, file) for file in model.files} if folder else {}
        self._missing = [] if folder else hub.missing_files(model)

    def fetch(self, progress: DownloadProgress) -> None:
        if self._missing:
            with progress(sum(file.size_bytes for file in self._missing)) as advance:
                for file in self._missing:
                    hub.download(self._model, file, advance)
        if not self._folder:
            self._paths = {file: hub.download(self._model, file) for file in self._model.files}

    def copy_checked(self, target: Path) -> None:
        """Copy the files to `target` and verify the bytes written, so that a source cannot change after its check."""
        for file, path in self._paths.items():
            if (size_bytes := path.stat().st_size) != file.size_bytes:
                raise self._reject_file(file, f"has {size_bytes:,} bytes, not {file.size_bytes:,}")
            if (sha256 := _copy(path, target / file.path)) != file.sha256:
                raise self._reject_file(file, f"has the SHA-256 {sha256[:16]}, not {file.sha256[:16]}")
        for path in target.rglob("*"):
            path.chmod(0o755 if path.is_dir() else 0o644)  # the jail may run as another user

    def _find_file(self, folder: Path, file: PublishedFile) -> Path:
        """Find a file in `folder`, also by its bare name, because browsers save files without their subdirectories."""
        if not os.path.isdir(folder):
            fix = "pass the directory that contains the model's files to quorate function add"
            raise UnreadableFile(f"{folder} is not a directory", field="from", fix=fix)
        found = next(filter(os.path.isfile, (folder / file.path, folder / Path(file.path).name)), None)
        if found is None:
            raise UnreadableFile(f"{folder} does not contain {file.path}", field="from", fix=self._how_to_get(file))
        if not os.access(found, os.R_OK):
            raise UnreadableFile(f"you may not read {found}", field="from", fix="change its permissions")
        return found

    def _reject_file(self, file: PublishedFile, problem: str) -> InvalidField | WorldError:
        if self._folder:
            return InvalidField(f"{self._paths[file]} {problem}", field="from", fix=self._how_to_get(file))
        hub.discard(self._paths[file])
        fix = f"try again, {hub.OTHER_WAYS}"
        return WorldError(f"the download of {file.path} {problem}, and was deleted", field=self._model.name, fix=fix)

    def _how_to_get(self, file: PublishedFile) -> str:
        repository, revision, path = self._model.origin_of(file)
        if not repository:
            return "add the directory that contains the model, and do not change it meanwhile"
        return f"get it with `hf download {repository} {path} --revision {revision}`, and copy it there as {file.path}"


def _copy(source: Path, target: Path) -> str:
    sha256 = hashlib.sha256()
    target.parent.mkdir(parents=True, exist_ok=True)
    with source.open("rb") as reader, target.open("wb") as writer:
        while part := reader.read(MIB):
            sha256.update(part)
            writer.write(part)
    return sha256.hexdigest()
