"""The cache of prepared releases: machine code, and for Python an image (a snapshot of the started app's memory). It
outlives the workers. An image contains the app's code and environment, so it is never written to disk. An evicted one
is rebuilt identically."""

from __future__ import annotations

import asyncio
import os

from cachetools import FIFOCache

from quorate.crypto.digests import blob_digest, digest
from quorate.errors import MalformedBytes, UnknownBlob, UserError, WorldError
from quorate.execute import linux_calls
from quorate.execute.child_process import ForkServer
from quorate.execute.engine import Module
from quorate.execute.pool.compiler import CompileFailed
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.precompile import Preparations
from quorate.execute.runtimes.published import IMAGE, PublishedRuntime, runtime_of
from quorate.execute.runtimes.store import RuntimeStore, opened, parts_of
from quorate.execute.wasm.code_cache import ArtefactStore, PreparedFiles
from quorate.hosting.merkle_dag import Pieces
from quorate.model.program import FIRST_ENGINE
from quorate.model.services.service_release import Release
from quorate.model.units import KIB, MIB
from quorate.products.services.runtime.fork_server import COMMAND
from quorate.products.services.runtime.messages import find_release_problem, module_branch, module_in

SMALL_MODULE_BYTES = 32 * KIB
"""A worker compiles a module up to this size faster than a separate compiler process would start."""
RELEASES_KEPT = 32
IMAGE_BYTES_KEPT = 768 * MIB


class PreparedApp:
    """A cached release. `verdict` is None until its first start, and then "" or the reason why it does not start."""

    def __init__(self) -> None:
        self.turn = asyncio.Lock()
        self.verdict: str | None = None
        self.import_log = b""
        self.files: tuple[PreparedFiles, ...] = ()
        self.image_bytes = 0

    @property
    def descriptors(self) -> dict[str, int]:
        return {name: number for files in self.files for name, number in files.descriptors.items()}

    def add_to_image(self, part: bytes) -> None:
        """Append a part to the image. All-zero parts become holes, which use no memory. Raises OSError."""
        image, at = self.descriptors[IMAGE], self.image_bytes
        self.image_bytes += len(part)
        os.ftruncate(image, self.image_bytes)
        if part != bytes(len(part)) and os.pwrite(image, part, at) != len(part):
            raise OSError("no memory is left for the image of the started app")


class AppStore:
    """The prepared releases of one machine. The least recently used ones are evicted first."""

    def __init__(self, settings: PoolSettings, runtimes: RuntimeStore, artefacts: ArtefactStore | None) -> None:
        self.settings, self._runtimes = settings, runtimes
        self.forker = ForkServer(COMMAND, dict(settings.environment))
        self._modules = Preparations(settings._replace(engine=FIRST_ENGINE), artefacts, None)
        self._apps: FIFOCache[Release, PreparedApp] = FIFOCache(RELEASES_KEPT)
        self._opened: dict[str, PreparedFiles] = {}

    def lacks(self, release: Release) -> str:
        known = runtime_of(release.runtime or b"")
        if release.kind == "site" or find_release_problem(release):
            return ""  # the runner's trial start reports errors in the release itself
        if release.memory_bytes > (cap := self.settings.memory_bytes_max):
            return (
                f"the app requests {release.memory_bytes // MIB} MiB of memory, but this machine allows {cap // MIB} "
                "MiB"
            )
        if known is not None and not self._runtimes.has(known):
            return f"the runtime {known.name} is not installed here; run `quorate runtime add {known.name}`"
        return ""

    def app(self, release: Release) -> PreparedApp:
        app = self._apps[release] = self._apps.pop(release) if release in self._apps else PreparedApp()
        while len(self._apps) > 2 and self._image_bytes() > IMAGE_BYTES_KEPT:
            self._apps.popitem()
        return app

    def forget(self, release: Release) -> None:
        self._apps.pop(release, None)

    async def gather(self, app: PreparedApp, release: Release, pieces: Pieces) -> str:
        """Open `app`'s files, with an empty image. Return why it can never start, or "". Raises WorldError."""
        if error := find_release_problem(release):
            return error
        if lack := self.lacks(release):
            raise WorldError(lack, field="service")
        try:
            app.files, app.image_bytes = await self._files(release, pieces), 0
        except (UnknownBlob, OSError, CompileFailed) as error:
            if isinstance(error, CompileFailed) and error.is_lasting:
                return str(error)
            raise WorldError(f"the app cannot be prepared now: {error}", field="service") from None
        except (UserError, MalformedBytes) as error:
            return f"the program cannot be used: {error}"
        return ""

    async def _files(self, release: Release, pieces: Pieces) -> tuple[PreparedFiles, ...]:
        if known := runtime_of(release.runtime or b""):
            return await self._runtime(known), PreparedFiles({IMAGE: linux_calls.memfd_create("quorate app")})
        branch = module_branch(release, pieces)
        if branch.size_bytes <= SMALL_MODULE_BYTES:
            return ()
        code = module_in(release, pieces)
        return (await self._modules.files_of(Module(blob_digest(code), code), digest("app code", branch.piece)),)

    async def _runtime(self, known: PublishedRuntime) -> PreparedFiles:
        """Open a runtime's files, without the image for scripts, which has libraries that few apps need."""
        if known.name not in self._opened:
            store = self._runtimes.store(known.name)
            parts = {name: part for name, part in parts_of(known.runtime).items() if name != IMAGE}
            files = None if store is None else await asyncio.to_thread(opened, store, parts)
            if files is None:
                raise WorldError(
                    f"the runtime {known.name} is damaged", field="runtime", fix=f"run quorate runtime add {known.name}"
                )
            self._opened[known.name] = files
        return self._opened[known.name]

    def _image_bytes(self) -> int:
        return sum(app.image_bytes for app in self._apps.values())
