"""Checks whether an R repository serves CRAN's package, or a different one under the same name and version.

An address proves nothing, because the same servers host mirrors of CRAN and private repositories.
"""

from __future__ import annotations

import asyncio
import gzip
import hashlib
import re
import tarfile
import tempfile
import time
import zlib
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec

from quorate.environments.conda.r_description import read_fields
from quorate.environments.conda.r_sources import (
    DESCRIPTION_BYTES_MAX,
    INDEX_BYTES_MAX,
    UNPACKED_BYTES_MAX,
    download_recorded,
)
from quorate.environments.stored_json import store_json
from quorate.errors import QuorateError
from quorate.execute.native.store import NativeStore
from quorate.execute.packages import source_archives
from quorate.execute.packages.cache import for_each
from quorate.execute.waiting import run_blocking
from quorate.files.user_cache import cache_folder
from quorate.model.locks.source_lock import SOURCE_BYTES_MAX

Verdict = Literal["same", "different", "unknown"]
_Listing = dict[str, tuple[str, str]]
"""The version and the checksum of each package that a repository lists."""

LISTING_TIMEOUT_S = 10
UNKNOWN_LIFETIME_S = 24 * 3600
MIRROR_PACKAGES_MIN = 1000
AGREEMENT_MIN = 0.9
DOWNLOADS_AT_ONCE = 6
_CODE_OR_DATA = re.compile(r"NAMESPACE$|(R|src|data|exec)/|inst/(?!doc/)")
"""Some mirrors rewrite DESCRIPTION, and each build of a source renders its documents anew."""
_CRAN = ""
"""A placeholder for the address from which jobs get CRAN's sources."""


class _Source(NamedTuple):
    """The hashes of a source's code and data, and the `Repository` field that its publisher has added."""

    hashes: dict[str, bytes]
    publisher: str


def compare_with_cran(address: str, versions: Mapping[str, str], *, is_doubtful: bool) -> dict[str, Verdict]:
    """Return for each package whether the repository has the same code and data as CRAN for that version.

    The verdicts are stored. A repository that does not respond is asked again at once only if it `is_doubtful`, so that
    an ordinary lock does not delay each run on a machine without a network.
    """
    key = hashlib.sha256(msgspec.json.encode((address, versions, is_doubtful))).hexdigest()
    path = cache_folder() / "locks" / f"repository-{key}.json"
    verdicts: dict[str, Verdict] = dict.fromkeys(versions, "unknown")
    with suppress(OSError, msgspec.MsgspecError):
        verdicts |= msgspec.json.decode(path.read_bytes(), type=dict[str, Verdict])
        if "unknown" not in verdicts.values() or time.time() - path.stat().st_mtime < UNKNOWN_LIFETIME_S:
            return verdicts
    unknown = {name: version for name, version in versions.items() if verdicts[name] == "unknown"}
    observed = run_blocking(_compare(address, unknown))
    verdicts |= observed
    if observed or not is_doubtful:
        store_json(path, verdicts)
    return verdicts


async def _compare(address: str, versions: Mapping[str, str]) -> dict[str, Verdict]:
    """Return the verdicts, or an empty dict if the repository does not respond."""
    listing: _Listing = {}
    with suppress(TimeoutError):
        listing = await asyncio.wait_for(_read_listing(address), LISTING_TIMEOUT_S)
    if not listing:
        return {}
    cran = await _read_listing(_CRAN)
    if not cran and len(listing) >= MIRROR_PACKAGES_MIN:
        return dict.fromkeys(versions, "unknown")
    verdicts: dict[str, Verdict] = dict.fromkeys(versions.keys() & _find_mirrored(listing, cran), "same")

    async def compare_sources(name: str) -> None:
        verdicts[name] = await _compare_sources(address, name, versions[name], reaches_cran=bool(cran))

    await for_each([name for name in versions if name not in verdicts], compare_sources, DOWNLOADS_AT_ONCE)
    return verdicts


def _find_mirrored(listing: _Listing, cran: _Listing) -> set[str]:
    """Return the packages that a large mirror has from CRAN, which saves the download of all their sources.

    A server may merge private packages into its mirror. They stand out if nearly all other entries agree with CRAN's.
    In a snapshot of an earlier day, too few agree for that.
    """
    common = listing.keys() & cran.keys()
    if len(common) < MIRROR_PACKAGES_MIN:
        return set()
    same_files = {name for name in common if listing[name] == cran[name]}
    same_versions = {name for name in common if listing[name][0] == cran[name][0]}
    for agreeing in (same_files, same_versions):
        if len(agreeing) >= AGREEMENT_MIN * len(common):
            return agreeing
    return common


async def _compare_sources(address: str, name: str, version: str, *, reaches_cran: bool) -> Verdict:
    own = await _read_source(address, name, version)
    if own is None:
        return "unknown"
    if not reaches_cran:
        # CRAN marks every source that it publishes. A changed copy keeps that mark, so only its absence is evidence.
        return "unknown" if own.publisher in ("CRAN", "RSPM") else "different"
    public = await _read_source(_CRAN, name, version)
    if public is None:  # conda-forge also builds some packages of other repositories
        return "unknown"
    return "same" if own.hashes == public.hashes else "different"


async def _read_listing(address: str) -> _Listing:
    content = b""
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder, suppress(OSError, EOFError, zlib.error):
        path = Path(folder, "listing")
        if await _download(address, ["src/contrib/PACKAGES.gz", "src/contrib/PACKAGES"], path, INDEX_BYTES_MAX):
            content = path.read_bytes()
            with suppress(gzip.BadGzipFile), gzip.open(path) as file:
                content = file.read(INDEX_BYTES_MAX)
    entries = map(read_fields, reversed(re.split(r"\n\r?\n", content.decode(errors="replace"))))
    return {one["Package"]: (one.get("Version", ""), one.get("MD5sum", "")) for one in entries if "Package" in one}


async def _read_source(address: str, name: str, version: str) -> _Source | None:
    paths = source_archives.list_paths(source_archives.SourcePlace("cran", name, version, ""))
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        path = Path(folder, "source")
        if await _download(address, paths, path, SOURCE_BYTES_MAX):
            with suppress(tarfile.TarError, OSError, EOFError, zlib.error):
                return _hash_source(path)
    return None


def _hash_source(path: Path) -> _Source | None:
    """Describe a source archive. Return None for one that is too large, and for a binary package."""
    hashes = {}
    fields: dict[str, str] = {}
    with tarfile.open(path, "r|gz") as archive:
        for member in archive:
            if member.offset_data + member.size > UNPACKED_BYTES_MAX:
                return None
            name = member.name.removeprefix("./").partition("/")[2]
            file = archive.extractfile(member) if member.isfile() else None
            if file and name == "DESCRIPTION":
                fields = read_fields(file.read(DESCRIPTION_BYTES_MAX).decode(errors="replace"))
            elif file and _CODE_OR_DATA.match(name):
                hashes[name] = hashlib.file_digest(file, "sha256").digest()  # type: ignore[call-overload]
    if not fields or "Built" in fields:
        return None
    return _Source(hashes, fields.get("Repository", ""))


async def _download(address: str, paths: list[str], target: Path, bytes_max: int) -> bool:
    """Write the first of these files that the repository has to `target`, and return whether there was one."""
    if address != _CRAN:
        return not await download_recorded(address, paths, target, bytes_max)
    with suppress(QuorateError, OSError, ValueError):
        return not await source_archives.download("cran", paths, target, bytes_max, NativeStore().files.fetch)
    return False
