"""Fetches pages and files from package indexes, with the certificates, proxies and passwords of pip and uv.

uv cannot download a file without unpacking it. pip runs a source archive, and refuses the metadata of old wheels."""

from __future__ import annotations

import hashlib
import os
import re
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import quote, unquote, urlsplit

from quorate.environments.projects.logins import hide_logins, without_login
from quorate.errors import InvalidField, WorldError
from quorate.execute.packages.pip_settings import read_pip_options
from quorate.files.replacement import open_replacement
from quorate.files.user_cache import cache_folder
from quorate.model.units import MIB
from quorate.model.wheel_lock import WHEELS_BYTES_MAX

if TYPE_CHECKING:
    from http.client import HTTPResponse

SILENCE_S = 30
TRIES = 2
PAGE_BYTES_MAX = 128 * MIB
INDEX_FIX = "try again, or check the index that pip or uv is set up for"
PASSWORD_FIX = "set UV_INDEX_NAME_USERNAME and UV_INDEX_NAME_PASSWORD for the index NAME, or add its host to ~/.netrc"
_PAGE_TYPES = "application/vnd.pypi.simple.v1+json, text/html;q=0.1"


def with_login(address: str, name: str) -> str:
    """Add the user name and password that the variables of uv or Poetry have for the index of this name."""
    stem = re.sub(r"\W", "_", name).upper()
    for prefix in (f"UV_INDEX_{stem}", f"POETRY_HTTP_BASIC_{stem}"):
        user, password = (os.environ.get(f"{prefix}_{part}", "") for part in ("USERNAME", "PASSWORD"))
        if name and (user or password) and "@" not in urlsplit(address).netloc:
            return address.replace("://", f"://{quote(user, safe='')}:{quote(password, safe='')}@", 1)
    return address


def _has_unescaped_password(address: str) -> bool:
    """Return whether the address has a password with an unescaped `/`, `?` or `#`.

    A part of such a password counts as the port, and an error about that port would show it.
    """
    return "@" not in urlsplit(address).netloc and without_login(address) != address


class Downloads:
    """Fetches pages and files from package indexes.

    `variables` are the settings of uv. An address in them or in `indexes` may have the password for its host. `folder`
    may have a uv.toml. All methods raise WorldError.
    """

    def __init__(self, variables: Mapping[str, str], indexes: list[str], folder: Path | None) -> None:
        self._variables = variables
        self._pip_options = read_pip_options()
        self._indexes = indexes
        self._folder = folder

    def fetch_page(self, address: str) -> tuple[str, bytes]:
        """Fetch a page, and return its final address and its content, which is empty if there is no such page."""
        import gzip

        with self._open(address, {"Accept": _PAGE_TYPES, "Accept-Encoding": "gzip"}) as response:
            if response is None:
                return address, b""
            is_compressed = response.headers.get("Content-Encoding") == "gzip"
            return response.url, (gzip.GzipFile(fileobj=response) if is_compressed else response).read(PAGE_BYTES_MAX)

    def fetch_file(self, address: str, name: str, sha256: str) -> Path:
        """Download a file unless it is local or cached, and return its path.

        Raises InvalidField if its hash is not `sha256`.
        """
        address = address.partition("#")[0]
        if address.startswith("file:"):
            path = Path(unquote(urlsplit(address).path))
        else:
            key = without_login(address) + (f"#sha256={sha256}" if sha256 else "")
            path = cache_folder() / "locks" / hashlib.sha256(key.encode()).hexdigest() / os.path.basename(name)
            if sha256 and path.is_file() and hash_of(path) == sha256:
                return path
            self._download(address, path)
        if sha256 and (found := hash_of(path)) != sha256:
            what = f"{name} has the SHA-256 {found[:16]}..., but it is listed with {sha256[:16]}..."
            raise InvalidField(
                what, field="dependencies", fix="try again; if you trust the file, lock the project again"
            )
        return path

    def has_password(self, index: str) -> bool:
        """Return whether the address, a variable or .netrc has a password for this index."""
        from quorate.execute.packages.connections import find_login  # slow to import

        with suppress(ValueError):  # a password with an unescaped `/` looks like a port
            return bool(find_login(index, self._known_indexes))
        return True

    def _download(self, address: str, path: Path) -> None:
        with self._open(address, {}) as response:
            if response is None:
                raise WorldError(
                    f"the package file {path.name} is no longer available at its URL",
                    field="dependencies",
                    fix=INDEX_FIX,
                )
            path.parent.mkdir(parents=True, exist_ok=True)
            with open_replacement(path, sync=None) as file:
                while (piece := response.read(MIB)) and file.tell() <= WHEELS_BYTES_MAX:
                    file.write(piece)
                if piece or response.length:
                    raise OSError(f"{path.name} is too large, or was cut off")

    @contextmanager
    def _open(self, address: str, headers: dict[str, str]) -> Iterator[HTTPResponse | None]:
        from http.client import HTTPException

        try:
            response = self._request(address, headers)
            with response or nullcontext():
                yield response
        except (OSError, HTTPException, ValueError, EOFError) as fault:
            if getattr(fault, "code", 0) in (401, 403):
                what = f"the index at {urlsplit(address).hostname} needs a password, or rejects yours"
                raise WorldError(what, field="dependencies", fix=PASSWORD_FIX) from None
            what = f"the package index does not respond, or rejects this machine: {hide_logins(str(fault))[:120]}"
            raise WorldError(what, field="dependencies", fix=INDEX_FIX) from None

    def _request(self, address: str, headers: dict[str, str], tries: int = TRIES) -> HTTPResponse | None:
        from urllib.error import HTTPError

        from quorate.execute.packages.connections import connection_settings, open_address  # slow to import

        parts = urlsplit(address)
        if parts.scheme not in ("http", "https"):
            raise ValueError(f"{parts.scheme}: is not a supported URL scheme for an index")
        if _has_unescaped_password(address):
            raise ValueError("its password has a `/`, `?` or `#`; write these as %2F, %3F and %23")
        settings = connection_settings(self._pip_options, self._variables)
        try:
            return open_address(address, settings, headers, self._known_indexes, SILENCE_S)
        except OSError as fault:
            if isinstance(fault, HTTPError):
                fault.close()
                if fault.code in (404, 410):
                    return None
            if tries <= 1 or getattr(fault, "code", 500) < 500:
                raise
            return self._request(address, headers, tries - 1)

    @cached_property
    def _known_indexes(self) -> list[str]:
        texts = [*self._indexes, *(text for name, text in self._variables.items() if re.match("UV_.*INDEX", name))]
        named = re.findall(r"(?:([\w.-]+)=)?(https?://\S+)", " ".join(texts))
        user = Path(os.path.expanduser(os.environ.get("XDG_CONFIG_HOME") or "~/.config"), "uv")
        for folder in filter(None, (self._folder, user)):
            with suppress(OSError, ValueError, LookupError, TypeError, AttributeError):
                indexes = tomllib.loads((folder / "uv.toml").read_text("utf-8")).get("index", ())
                named += [(index.get("name", ""), index["url"]) for index in indexes]
        return [with_login(address, name) for name, address in named]


def hash_of(path: Path) -> str:
    """Return the SHA-256 of a file in hexadecimal. Raise WorldError if it cannot be read."""
    try:
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except OSError as fault:
        raise WorldError(f"{path}: {fault.strerror}", field="dependencies", fix="put the file there") from None
