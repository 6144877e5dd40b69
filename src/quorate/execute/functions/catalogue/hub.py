"""Downloads a model's files into the cache of huggingface_hub, which knows the hub's address."""

from __future__ import annotations

import io
import logging
import shutil
from collections.abc import Callable
from http import HTTPStatus
from pathlib import Path
from types import ModuleType
from typing import Any, NamedTuple

from quorate.errors import DISK_FULL_CODES, DiskFull, MissingExtra, WorldError
from quorate.execute.functions.catalogue import CatalogueModel, PublishedFile
from quorate.execute.packages.cache import SPARE_BYTES
from quorate.model.units import MIB

RESTARTS_MAX = 3
FROM_DIRECTORY = "pass --from DIRECTORY to quorate function add"
OTHER_WAYS = f"set HF_ENDPOINT to a mirror, or {FROM_DIRECTORY}"
DISK_FIX = "free some disk space, or set HF_HUB_CACHE to another directory"


class RemoteFile(NamedTuple):
    """What the hub states about a file."""

    commit: str
    tag: str
    size_bytes: int


def look_up(repository: str, revision: str, path: str) -> RemoteFile | None:
    """Ask the hub about a file, without a download. None if it has none. Raises MissingExtra or WorldError."""
    hub = _library()
    try:
        found = hub.get_hf_file_metadata(hub.hf_hub_url(repository, path, revision=revision))
        return RemoteFile(found.commit_hash or "", found.etag or "", int(found.size))
    except Exception as fault:  # those of the library and of its two transports have no common class
        status = getattr(getattr(fault, "response", None), "status_code", None)
        if status == HTTPStatus.NOT_FOUND:
            return None
        if hub.constants.HF_HUB_OFFLINE:
            why, fix = "HF_HUB_OFFLINE is set", "unset it"
        elif status:
            why, fix = f"the hub responds with status {status}", "check the name; for a gated model, set HF_TOKEN"
        else:
            why, fix = f"the request failed ({type(fault).__name__})", "check the name, the network and HF_ENDPOINT"
        raise WorldError(f"{repository}@{revision} was not looked up: {why}", field="model", fix=fix) from None


def missing_files(model: CatalogueModel) -> list[PublishedFile]:
    """Those that the cache lacks. Raises MissingExtra, or DiskFull if they would not fit."""
    hub = _library()
    missing = []
    for file in model.files:
        repository, revision, path = model.origin_of(file)
        if not isinstance(hub.try_to_load_from_cache(repository, path, revision=revision), str):
            missing.append(file)
    cache = Path(hub.constants.HF_HUB_CACHE).absolute()
    free_bytes = shutil.disk_usage(next(filter(Path.exists, (cache, *cache.parents)))).free
    if missing and (needed_bytes := SPARE_BYTES + sum(file.size_bytes for file in missing)) > free_bytes:
        what = f"the download needs {needed_bytes // MIB:,} MiB free in {cache}, which has {free_bytes // MIB:,} MiB"
        raise DiskFull(what, field=model.name, fix=DISK_FIX)
    return missing


def download(model: CatalogueModel, file: PublishedFile, advance: Callable[[int], None] = lambda count: None) -> Path:
    """The file in the cache, not yet checked. `advance` gets the size of each part that arrives. Raises WorldError."""
    return download_from(model.origin_of(file), file, model.name, advance)


def download_from(
    origin: list[str], file: PublishedFile, field: str, advance: Callable[[int], None] = lambda count: None
) -> Path:
    """Download a file by its repository, revision and path. `field` is that of the errors."""
    hub = _library()
    from tqdm import tqdm

    class Counter(tqdm):  # type: ignore[misc]
        """The library reports its progress only to a progress bar. It sets no bound while bytes arrive."""

        def __init__(self, **options: Any) -> None:
            super().__init__(total=options.get("total"), file=io.StringIO())
            self._size_bytes = self._restarts = 0
            _require_bounds(file, self.total or 0, 0)

        def update(self, n: float | None = 1) -> None:
            super().update(count := int(n or 0))
            self._size_bytes += count
            self._restarts += count < 0
            _require_bounds(file, self._size_bytes, self._restarts)
            advance(count)

        def update_transfer(self, *_: Any, **__: Any) -> None:
            """Without this method, Xet storage makes a second bar, and each byte would count twice."""

        set_transfer_postfix_str = update_transfer

    repository, revision, path = origin
    try:
        return Path(hub.hf_hub_download(repository, path, revision=revision, tqdm_class=Counter))
    except Exception as fault:  # those of the library and of its two transports have no common class
        raise _explained(fault, field, f"{path} of {repository}") from None


def discard(cached: Path) -> None:
    """The next download fetches it again. The cache has a link, and the content behind it."""
    for path in (cached.resolve(), cached):
        path.unlink(missing_ok=True)


def _require_bounds(file: PublishedFile, size_bytes: int, restarts: int) -> None:
    if size_bytes > file.size_bytes:
        raise WorldError(
            f"the hub sends more than its {file.size_bytes:,} bytes, the size that Quorate's catalogue lists for this "
            "model file",
            fix=OTHER_WAYS,
        )
    if restarts > RESTARTS_MAX:
        raise WorldError(f"the download was interrupted {restarts} times, and the hub cannot resume it", fix=OTHER_WAYS)


def _explained(fault: Exception, name: str, what: str) -> WorldError:
    hub = _library()
    cause = fault.__cause__ or fault
    if isinstance(fault, OSError) and fault.errno in DISK_FULL_CODES:
        return DiskFull(f"the disk has too little free space for {what}", field=name, fix=DISK_FIX)
    if isinstance(fault, WorldError):
        why, fix = fault.message, fault.fix
    elif isinstance(fault, OSError) and fault.filename:
        why, fix = f"{fault.filename}: {fault.strerror}", "fix that, or set HF_HUB_CACHE to another directory"
    elif hub.constants.HF_HUB_OFFLINE:
        why, fix = "HF_HUB_OFFLINE is set", f"unset it, or {FROM_DIRECTORY}"
    elif (response := getattr(cause, "response", None)) is not None:
        why, fix = f"the hub responds with status {response.status_code}", f"try again later, {OTHER_WAYS}"
    elif isinstance(fault, hub.errors.LocalEntryNotFoundError):
        why, fix = "the hub cannot be reached", f"check the network, {OTHER_WAYS}"
    else:
        why, fix = f"the transfer failed ({type(fault).__name__})", "try again; whole files are kept"
    return WorldError(f"{what} was not downloaded: {why}", field=name, fix=fix)


def _library() -> ModuleType:
    try:
        import huggingface_hub.errors
        import huggingface_hub.utils
    except ImportError:
        raise MissingExtra("huggingface-hub", "models") from None
    huggingface_hub.utils.logging.set_verbosity(logging.ERROR)  # it would print two lines for each retry
    library: ModuleType = huggingface_hub
    return library
