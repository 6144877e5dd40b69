"""Installs, repairs and deletes models on this machine: those of Quorate's catalogue, and those *added* by an operator.
Installing converts the publisher's files, and keeps this *conversion* in the native runtime's store."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import functools
from collections.abc import Callable, Iterator
from pathlib import Path

from quorate.errors import UnsupportedMachine, WorldError
from quorate.execute.functions.added.records import recall_model, record_model
from quorate.execute.functions.catalogue import CatalogueModel, conversion_name, converted_folder
from quorate.execute.functions.catalogue.source_files import DownloadProgress, SourceFiles
from quorate.execute.functions.native_models import convert, is_intact
from quorate.execute.functions.worker import compute_answer
from quorate.execute.native import host_requirements
from quorate.execute.native.install import install_root
from quorate.execute.native.store import NativeStore
from quorate.execute.native.wheel_trees import TREE
from quorate.execute.packages.cache import DRAFT, CacheRecord, in_thread
from quorate.execute.packages.conda import MIRROR_VARIABLE
from quorate.execute.packages.file_store import NotFetched, PackageSource
from quorate.execute.sandbox.host_requirements import diagnose_platform
from quorate.execute.sandbox.supervisors import JailSupervisors


class ModelInstaller:
    """Installs one model. `note` gets progress messages; `elsewhere` supplies packages that the indexes lack."""

    def __init__(
        self, model: CatalogueModel, note: Callable[[str], None], elsewhere: PackageSource | None = None
    ) -> None:
        self._model = model
        self._note = note
        self._elsewhere = elsewhere
        self._store = NativeStore()
        self._name = conversion_name(model)

    def install(self, folder: Path | None, progress: DownloadProgress) -> None:
        """Install the model from the publisher's files in `folder`, or else from the model hub. This blocks, so that
        Ctrl-C can interrupt a download. Raise a UserError or a WorldError."""
        _require_native(self._model)
        with self._store.cache.translate_errors(), self._lock(), contextlib.ExitStack() as held:
            if is_intact(converted_folder(self._model)):
                self._note("it is on this machine already" + (f", so {folder} is not read" if folder else ""))
                asyncio.run(self._install_runtime(held))
            else:
                self._fetch_and_convert(folder, progress, held)
            if self._model.is_added or folder:  # locked, as several providers may convert it at once
                answer = recall_model(self._model).answer or compute_answer(self._model.name)
                record_model(self._model, answer, folder)

    def _fetch_and_convert(self, folder: Path | None, progress: DownloadProgress, held: contextlib.ExitStack) -> None:
        if (self._store.folder / self._name).exists():
            self._note("its converted files are damaged, so they are being rebuilt")
        sources = SourceFiles(self._model, folder)
        asyncio.run(self._check_space())
        self._note("preparing its engine")
        environment = asyncio.run(self._install_runtime(held))
        sources.fetch(progress)
        asyncio.run(self._convert(sources, environment, held))
        if _conversions(self._store, self._model).keys() - {self._name}:  # another installation may use them
            purge = f"quorate function remove {self._model.name} --purge"
            self._note(f"its conversions for other versions of Quorate stay; `{purge}` deletes all")

    @contextlib.contextmanager
    def _lock(self) -> Iterator[None]:
        self._store.folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._store.folder.mkdir(exist_ok=True)
        with (self._store.folder / f"{self._model.name}.lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                self._note(f"waiting for another command or provider that converts {self._model.name}")
                fcntl.flock(lock, fcntl.LOCK_EX)
            yield

    async def _check_space(self) -> None:
        """Check that the disk has room for the download and the conversion, so that a full disk is reported early."""
        async with self._store.cache.draft(self._name) as draft:
            await self._reserve(draft, self._model.download_bytes + self._model.converted_bytes)

    async def _reserve(self, draft: Path, size_bytes: int) -> None:
        record = CacheRecord(size_bytes, is_permanent=True)
        await self._store.cache.reserve(draft, record, f"converting {self._model.name}")

    async def _install_runtime(self, held: contextlib.ExitStack) -> str:
        """Install the root file system and the wheels, without enabling native jobs. Return their cache entry."""
        try:
            await install_root(self._store, self._note, self._elsewhere)
            with JailSupervisors() as supervisors:
                async with self._store.environment(self._model.wheels, supervisors, self._elsewhere) as (mount,):
                    self._store.cache.hold(name := Path(mount.source).parts[0], held)
                    return name
        except NotFetched as error:
            # Replace the default fix, which mentions `runtime add --from` or a job's lock file and does not apply here.
            fix = f"check the network and `pip config list`, or set {MIRROR_VARIABLE} to a mirror of conda-forge"
            raise WorldError(error.message, field=self._model.name, fix=fix) from None

    async def _convert(self, sources: SourceFiles, environment: str, held: contextlib.ExitStack) -> None:
        """Verify the source files and convert them. A damaged conversion is deleted only after the verification."""
        await self._check_space()  # the download may have used up the space
        async with self._store.cache.draft(f"source-{self._name}") as source:
            self._note("checking the hash of each file")
            await in_thread(lambda: sources.copy_checked(source))
            self._store.cache.discard(self._name)
            await self._store.cache.make(self._name, held, functools.partial(self._fill, source, environment))

    async def _fill(self, source: Path, environment: str, draft: Path) -> CacheRecord:
        await self._reserve(draft, self._model.converted_bytes)
        self._note("converting it, once")
        await convert(self._model, source, draft / TREE)
        size_bytes = sum(path.stat().st_size for path in draft.rglob("*") if path.is_file())
        return CacheRecord(size_bytes, needs=(environment,), is_permanent=True)


def is_outdated(model: CatalogueModel) -> bool:
    """Return whether the model is installed only for another release, and this machine can use the native runtime."""
    store = NativeStore()
    model = recall_model(model)
    try:
        # A new release may also need a new root file system. `answer` is the hash that the self-test must give.
        if converted_folder(model).is_dir() and store.has_root() and model.answer:
            return False
        return bool(model.files and _conversions(store, model)) and not host_requirements.lack()
    except OSError:
        return False  # loading the model reports what is wrong with the store


def delete_model(model: CatalogueModel) -> int | None:
    """Delete the model's converted files and return their size, or None if a provider still has them loaded."""
    store = NativeStore()
    with store.cache.translate_errors():
        records = _conversions(store, model)
        is_gone = [store.cache.evict(name) for name in records]
    return sum(record.size_bytes for record in records.values()) if all(is_gone) else None


def _conversions(store: NativeStore, model: CatalogueModel) -> dict[str, CacheRecord]:
    """Return the cache records of the model's conversions, including those for other versions of Quorate."""
    stem = conversion_name(model).rpartition("-")[0]
    records = store.cache.records().items()
    return {name: record for name, record in records if name.rpartition("-")[0] == stem and not name.endswith(DRAFT)}


def _require_native(model: CatalogueModel) -> None:
    if problem := host_requirements.lack():
        fix = problem.fix
        if diagnose_platform():  # the default fix suggests the runtime `python`, which cannot run models
            fix = "sell models on Linux with a processor of level x86-64-v3; any machine can buy them"
        raise UnsupportedMachine(problem.message, field=model.name, fix=fix)
