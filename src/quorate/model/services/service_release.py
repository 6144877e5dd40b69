"""A release is one version of a service's program. Its files are stored as pieces: content-addressed chunks."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from quorate.errors import InvalidField
from quorate.model.protocols import Since
from quorate.model.runs.workspace import FILES_MAX, NAME_BYTES_MAX, PACKAGES, FilePath
from quorate.model.serialization.codec import Part, Value
from quorate.model.services.web import UPLOAD_BYTES_MAX
from quorate.model.units import KIB, MIB, Count, FuelAmount, Hash, KeyBytes, Ms, Node, Word

TICK_MS_MIN = 20
EDITION = 2
"""The newest edition of the rules by which members run a release in WebAssembly (docs/adr/services.md)."""
NATIVE_EDITION = 3
"""The edition of Python apps that run on the native runtime."""
LOCK_PATH = PACKAGES + "environment.lock"
"""The file of a native release that holds its encoded `EnvironmentLock`."""
OWN_WHEELS_FOLDER = PACKAGES + "wheels/"
"""The directory in which a native release includes the locked wheels that no package index serves."""
NATIVE_FUEL = 10**7
"""The flat fuel billed for a native call, about that of a small WebAssembly request. Members refuse a lower value."""
RUN_MS_MIN = 100
RUN_MS_DEFAULT = 10_000
RUN_MS_MAX = 60_000
UPLOAD_BYTES_DEFAULT = 16 * MIB


class FolderItem(Part, frozen=True):
    """A file or a directory. For a directory, `size_bytes` is what its contents count towards the state limit."""

    name: Annotated[str, msgspec.Meta(min_length=1, max_length=NAME_BYTES_MAX)]
    is_folder: bool
    size_bytes: Count
    piece: Hash  # the digest of the root piece of its content


class FolderListing(Value, frozen=True, tag="folder_listing"):
    """The contents of one directory, sorted by name."""

    size_max = 2 * MIB

    items: Annotated[tuple[FolderItem, ...], msgspec.Meta(max_length=FILES_MAX)]


class Release(Value, frozen=True, tag="release"):
    """One version of a service's program.

    - `files` is the digest of its directory. `runtime` is that of a Python runtime, or None.
    - `entry` is `module:name` of a WSGI app, or the path of a WASI module. A static site has none.
    - `memory_bytes` and `fuel` limit one request. `every_ms` sets a timer. `environment` has NAME=value entries.
    - `migrate` is a `module:function` that runs once when a Python app of edition 2 takes over.
    - `inherits_state` means that edition 1 may have written the state, with `instance/` at its root.
    - `upload_bytes` limits the body of a request and of the reply to a read. 0 means the limits of protocol 10.
    - A native release names the native runtime's edition in `native_entry`, has no `runtime`, and has its lock at
      `LOCK_PATH`. Its `edition` is 2, the highest that protocol 10 allows; users see `app_edition`. `run_ms` limits the
      time of one request, and `fuel` is billed for each call.
    """

    size_max = 32 * KIB

    kind: Literal["python", "wasi", "site"]
    files: Hash
    entry: FilePath
    runtime: Hash | None
    environment: Annotated[tuple[Annotated[str, msgspec.Meta(max_length=4 * KIB)], ...], msgspec.Meta(max_length=64)]
    memory_bytes: Count
    fuel: FuelAmount
    state_bytes: Count  # the size limit of the app's state
    every_ms: Ms
    label: Word
    edition: Annotated[int, msgspec.Meta(ge=1, le=EDITION), Since(10)] = 1
    migrate: Annotated[str, msgspec.Meta(max_length=256), Since(10)] = ""
    inherits_state: Annotated[bool, Since(10)] = False
    native_entry: Annotated[str, msgspec.Meta(max_length=64), Since(11)] = ""
    run_ms: Annotated[int, msgspec.Meta(ge=0, le=RUN_MS_MAX), Since(11)] = 0
    upload_bytes: Annotated[int, msgspec.Meta(ge=0, le=UPLOAD_BYTES_MAX), Since(11)] = 0

    def __post_init__(self) -> None:
        """Only a Python app whose `edition` is 2 can be native."""
        if self.is_native and (self.kind, self.edition) != ("python", EDITION):
            raise InvalidField(f"only a Python app of edition {EDITION} can name a native runtime", field="edition")

    @property
    def is_native(self) -> bool:
        """Whether the app runs on the native runtime, where members may reach different results."""
        return bool(self.native_entry)

    @property
    def app_edition(self) -> int:
        """The edition of the rules by which members run this release, which is 3 for a native one."""
        return NATIVE_EDITION if self.is_native else self.edition


class ReleaseOrder(Value, frozen=True, tag="release_order"):
    """The owner's order to deploy the release with the digest `release`. Versions count from 1. An order is valid only
    directly after the previous version, so an old order cannot be replayed."""

    service: Hash
    version: Count
    release: Hash


class OwnerPermit(Part, frozen=True):
    """The owner lets `node` call the members until `expires_ms`."""

    node: Node
    expires_ms: Ms
    signature: Annotated[bytes, msgspec.Meta(max_length=8 * KIB)]


class GiveServiceKey(Value, frozen=True, tag="give_service_key"):
    """The key of a service, wrapped for one member. The owner sends it, or another member."""

    service: Hash
    wrap: KeyBytes


class AskServiceKey(Value, frozen=True, tag="ask_service_key"):
    """A new member's request to the other members for the service's key."""

    service: Hash
