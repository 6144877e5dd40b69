"""Stores published data descriptions: the directory for analysts, and a private entry that locates the real files."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path
from typing import NamedTuple

from quorate.bundle.format import DOCUMENT_BYTES_MAX, Document, Sha256, decode_document, encode_document, sha256_of
from quorate.bundle.large_folder import StampedFile
from quorate.errors import BadBundle, UnknownData
from quorate.files.private import make_private_folder, replace_file
from quorate.files.saved_text import read_bytes
from quorate.home.config import home_folder
from quorate.model.units import MIB
from quorate.products.requests.rules.description import DESCRIPTION_FILE, Description, open_description
from quorate.texts.signed import ENVELOPE_BYTES_MAX, SignedText

TABLE_BYTES_MAX = 256 * MIB


class Published(NamedTuple):
    """A verified description, with the content of each *mock* (a table of invented rows) by its path in the job."""

    description: Description
    signed: SignedText
    mocks: dict[str, bytes]


class OwnDescription(NamedTuple):
    """A description that this user has published. `files` and `salts` are keyed by a table's path in the job."""

    description: Description
    signed: SignedText
    files: dict[str, str]
    salts: dict[str, str]

    def find_newest_version(self) -> int:
        """Return the highest version that was published under this description's name."""
        return list_versions(self.description.owner, self.description.name)[-1].description.version


class _Entry(Document, frozen=True):
    signed: SignedText
    files: dict[str, str]
    salts: dict[str, Sha256]


def read_table_file(path: Path) -> bytes:
    """Return the content of a table or a mock. Raises UnreadableFile or TooLarge."""
    return read_bytes(path, "table", TABLE_BYTES_MAX, "save only the rows and columns that analysts need")


def read_description(directory: Path) -> tuple[Description, SignedText]:
    """Read and verify the description in a published directory, without its mocks."""
    path = directory / DESCRIPTION_FILE
    return open_description(read_bytes(path, "description", ENVELOPE_BYTES_MAX), str(path))


def read_published(directory: Path) -> Published:
    """Read a published directory, and verify its signature and its mocks."""
    description, signed = read_description(directory)
    mocks = {table.path: read_table_file(directory / table.path) for table in description.tables}
    for table in description.tables:
        if sha256_of(mocks[table.path]) != table.mock_sha256:
            message = f"{table.path} is not the mock that its owner signed"
            raise BadBundle(message, field=str(directory), fix="copy the directory again, without converting its files")
    return Published(description, signed, mocks)


def find_published(description_sha256: str) -> OwnDescription:
    """Return the user's own description with this digest, of any version. Raises UnknownData."""
    for path in _list_entries():
        if path.stem == description_sha256:
            return _read_entry(path)
    message = f"the description {description_sha256[:12]} was not published from this Quorate home"
    raise UnknownData(message, field="description", fix="ask the analyst for a request on your published directory")


def list_published() -> list[OwnDescription]:
    """Return all descriptions that the user has published, the lowest version first."""
    return sorted(map(_read_entry, _list_entries()), key=lambda own: own.description.version)


def list_versions(owner: str, name: str) -> list[OwnDescription]:
    """Return the versions of one description, the oldest first."""
    return [own for own in list_published() if (own.description.owner, own.description.name) == (owner, name)]


def store_published(own: OwnDescription) -> None:
    """Store the paths and salts of a description's real files, where only the user can read them."""
    make_private_folder(_find_folder())
    replace_file(
        _find_folder() / f"{own.signed.digest}.json", encode_document(_Entry(own.signed, own.files, own.salts))
    )


def _find_folder() -> Path:
    return home_folder() / "requests" / "descriptions"


def _list_entries() -> list[Path]:
    return sorted(_find_folder().glob("*.json"))


def _read_entry(path: Path) -> OwnDescription:
    entry = decode_document(read_bytes(path, "description", DOCUMENT_BYTES_MAX), _Entry, os.fspath(path))
    return OwnDescription(*open_description(entry.signed.to_bytes(), os.fspath(path)), entry.files, entry.salts)


def digest_salted(salt: str, file: StampedFile) -> str:
    """Return the salted digest of a real file, which may be larger than the memory."""
    digest = hashlib.sha256(bytes.fromhex(salt))
    for block in file.read_blocks():
        digest.update(block)
    return digest.hexdigest()
