"""Adds a secret to a release, which seeds the random numbers that its app uses at import time. Without it, anyone with
the app's source could compute a key such as `app.secret_key = os.urandom(24)`."""

from __future__ import annotations

from msgspec.structs import replace

from quorate.hosting.keys import ServiceKey
from quorate.hosting.merkle_dag import EMPTY_FOLDER, Pieces, put_file, put_listing, read_listing
from quorate.model.runs.workspace import PACKAGES
from quorate.model.services.service_release import FolderItem, Release
from quorate.model.units import Digest
from quorate.products.services.client.harness_files import HARNESS_PACKAGE

SALT_PATH = f"{PACKAGES}{HARNESS_PACKAGE}/salt"


def salted(release: Release, pieces: Pieces, key: ServiceKey) -> Release:
    """Return the release with a salt file, the same for all versions of a service. Add the new chunks to `pieces`."""
    if release.kind != "python" or release.edition == 1:
        return release
    return replace(release, files=_with_file(pieces, release.files, SALT_PATH, key.keyed("import salt"))[0])


def _with_file(pieces: Pieces, folder: Digest, path: str, data: bytes) -> tuple[Digest, int]:
    name, _, rest = path.partition("/")
    items = {item.name: item for item in read_listing(pieces, folder)}
    if rest:
        piece, size_bytes = _with_file(pieces, items[name].piece if name in items else EMPTY_FOLDER, rest, data)
    else:
        piece, size_bytes = put_file(pieces, data), len(data)
    items[name] = FolderItem(name, bool(rest), size_bytes, piece)
    return put_listing(pieces, list(items.values()))
