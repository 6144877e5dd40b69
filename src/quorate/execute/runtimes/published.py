"""The WebAssembly runtimes of this version of Quorate, from `published.toml`. A requester needs only this metadata."""

from __future__ import annotations

import tomllib
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from quorate.crypto.digests import blob_digest
from quorate.errors import InvalidField
from quorate.execute.packages.original_file import OriginalFile
from quorate.execute.runtimes.known_starters import KnownStarter, load_starters
from quorate.model.locks.runtime import Runtime
from quorate.model.offer import CAPABILITIES_MAX
from quorate.model.program import CONTAINER_DISK, CONTAINER_V3, GIVEN, NATIVE_DISK, RUNTIME, Program
from quorate.model.serialization.codec import encode
from quorate.model.units import MIB, Digest

TABLE = Path(__file__).with_name("published.toml")
SCRIPT_ENTRY, PRELUDE_ENTRY = "__main__", "prelude"
LIBRARY, FONTS, IMAGE = "library", "fonts", "image"
"""The files of an installed runtime, in addition to its machine code."""


class PinnedWheel(NamedTuple):
    """The package that holds a runtime. `module`, `library` and `licences` are paths in it."""

    package: str
    version: str
    sha256: str
    size_bytes: int
    module: str
    library: str
    licences: str

    @property
    def file_name(self) -> str:
        return f"{self.package.replace('-', '_')}-{self.version}-py3-none-any.whl"


class Preloading(NamedTuple):
    """The parameters of a preloaded edition, whose scripts begin in a Python that is already running (`preloaded.py`).
    `plain` is the same edition without preloading, whose random numbers the preloaded edition reproduces."""

    starter: KnownStarter
    started_flag_address: int  # of the flag that `_start` sets in memory; only for a runtime without a memory image
    plain: PublishedRuntime


class PublishedRuntime(NamedTuple):
    """One edition of a runtime. A job names `program`, whose bytes are `description`.

    - `modules` are the importable top-level modules, and `packages` maps normalised package names to versions.
    - `earlier` holds the editions of earlier releases, the newest first.
    - `for_chunks` is the variant that also runs chunks (batches of calls). It has `runs_chunks` set.
    - `preloaded` holds a variant for each known starter, which keeps it compiled. These have `preloading` set.
    - `original` is the upstream module, if the wheel only mirrors it.
    """

    runtime: Runtime
    description: bytes
    program: Program
    contents: str  # its main libraries, in words for the user
    modules: frozenset[str]
    packages: Mapping[str, str]
    wheel: PinnedWheel
    compile_bytes: int  # the memory that compiling it needs
    compile_time: str  # in words, such as "2 to 3 minutes"
    earlier: tuple[PublishedRuntime, ...] = ()
    for_chunks: PublishedRuntime | None = None
    runs_chunks: bool = False
    original: OriginalFile | None = None
    preloaded: tuple[PublishedRuntime, ...] = ()
    preloading: Preloading | None = None

    @property
    def file_hashes(self) -> tuple[bytes, ...]:
        """The SHA-256 of each file from which the runtime can be installed."""
        wheel = bytes.fromhex(self.wheel.sha256)
        return (wheel, self.original.sha256) if self.original else (wheel,)

    @property
    def editions(self) -> tuple[PublishedRuntime, ...]:
        """This edition and the earlier ones. A provider offers them all, so that it has one in common with older
        nodes."""
        return (self, *self.earlier)

    @property
    def variants(self) -> tuple[PublishedRuntime, ...]:
        """All programs that a provider with this runtime offers."""
        for_chunks = (one.for_chunks for one in self.editions if one.for_chunks)
        return (*self.editions, *for_chunks, *(each for one in self.editions for each in one.preloaded))

    def editions_for(self, starter: KnownStarter) -> tuple[PublishedRuntime, ...]:
        """Return the programs for a job that carries this starter, the fastest first."""
        preloaded = (one for one in self.preloaded if one.preloading and one.preloading.starter == starter)
        return (*preloaded, *self.editions)

    @property
    def name(self) -> str:
        return self.runtime.name

    @property
    def title(self) -> str:
        """The name and version. The job signs them, so a receipt can name a runtime that the verifier lacks."""
        return self.program.entry

    @property
    def capability(self) -> str:
        """The name under which a provider lists this runtime in its offer."""
        return self.program.capabilities[0]


@cache
def published() -> tuple[PublishedRuntime, ...]:
    """Return the newest edition of each runtime, the smallest runtime first."""
    return tuple(
        _read_edition(name, row)._replace(
            earlier=tuple(_read_edition(name, row | other) for other in row.get("earlier", ()))
        )
        for name, row in tomllib.loads(TABLE.read_text("utf-8")).items()
    )


def runtime_named(name: str) -> PublishedRuntime:
    """Return the runtime with this name. Raises InvalidField, which lists the valid names."""
    for known in published():
        if known.name == name:
            return known
    names = ", ".join([*(known.name for known in published()), "native"])
    raise InvalidField(
        f"no runtime is called {name[:40]!r}", field="runtime", limit=names, fix="choose one of the listed runtimes"
    )


def runtime_of(digest: bytes) -> PublishedRuntime | None:
    """Return the runtime edition or variant whose program has this digest, or None."""
    return next((one for known in published() for one in known.variants if one.program.digest == digest), None)


def is_preloaded(program: Program) -> bool:
    known = runtime_of(program.digest)
    return known is not None and known.preloading is not None


def fit_capabilities(capabilities: tuple[str, ...], room: int = CAPABILITIES_MAX) -> tuple[str, ...]:
    """Drop capabilities until they fit into an offer. Preloaded editions are dropped first, beginning with the
    oldest starters. They merely save time, and every client that supports one also accepts the plain edition. Files on
    disk and the third entry of containers follow, so that whatever fitted in release 0.6.0 is still offered."""
    excess = len(capabilities) - room
    if excess <= 0:
        return capabilities
    editions = [edition for known in published() for edition in known.editions]
    by_starter = zip(*(edition.preloaded for edition in editions), strict=True)
    spare = [one.capability for preloaded in by_starter for one in preloaded if one.capability in capabilities]
    spare += [name for name in (CONTAINER_DISK, NATIVE_DISK) if name in capabilities]
    spare += [name for name in reversed(capabilities) if CONTAINER_V3 in name.split()]
    return tuple(name for name in capabilities if name not in spare[:excess])


def for_chunks(digest: bytes) -> PublishedRuntime | None:
    """Return the variant of this runtime that runs chunks. Providers of earlier releases do not offer it."""
    known = runtime_of(digest)
    return known if known is None or known.runs_chunks else known.for_chunks


def _read_edition(name: str, row: dict[str, Any]) -> PublishedRuntime:
    """Build the runtime from a row of the table, with its chunk and preloaded variants."""
    starter = _read_text(row["starter"])
    for_chunks = _describe(name, row, starter + _read_text(row["chunk_starter"]))._replace(runs_chunks=True)
    plain = _describe(name, row, starter)._replace(for_chunks=for_chunks)
    preloaded = []
    for known in load_starters().values():
        text = f"{starter}{_read_text(row['preloaded_starter'])}# The known starter is {known.id}.\n"
        preloading = Preloading(known, row.get("started_flag_address", 0), plain)
        preloaded.append(_describe(name, row, text)._replace(for_chunks=for_chunks, preloading=preloading))
    return plain._replace(preloaded=tuple(preloaded))


def _read_text(file_name: str) -> str:
    return TABLE.with_name(file_name).read_text("utf-8")


def _describe(name: str, row: dict[str, Any], starter: str) -> PublishedRuntime:
    digests = {key: Digest(bytes.fromhex(row[key])) for key in ("module", "library", "image") if key in row}
    runtime = Runtime(
        name=name,
        version=row["version"],
        module=digests["module"],
        library=digests.get("library"),
        environment=tuple(row["environment"].split()),
        prelude=row.get("prelude", ""),
        image=digests.get("image"),
        starter=starter,
        memory_bytes_min=row["memory_mib_min"] * MIB,
    )
    description = encode(runtime)
    program = Program(
        kind=RUNTIME,
        digest=blob_digest(description),
        size_bytes=len(description),
        profile="command",
        entry=f"{name} {runtime.version}",
        wasm_tier="none",
        dependencies=(),
        given=GIVEN,
    )
    return PublishedRuntime(
        runtime=runtime,
        description=description,
        program=program,
        contents=row["contents"],
        modules=frozenset(row["modules"].split()),
        packages=dict(entry.split("==") for entry in row["packages"].split()),
        wheel=PinnedWheel(**row["wheel"]),
        compile_bytes=row["compile_mib"] * MIB,
        compile_time=row["compile_time"],
        original=_read_original(row["original"]) if "original" in row else None,
    )


def _read_original(row: dict[str, Any]) -> OriginalFile:
    fields: dict[str, Any] = {**row, "sha256": bytes.fromhex(row["sha256"])}
    return OriginalFile(**fields)
