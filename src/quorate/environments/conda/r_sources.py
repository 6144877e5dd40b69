"""Finds the source of an R package, pins it by its hash, and reads what it depends on."""

from __future__ import annotations

import gzip
import hashlib
import io
import os
import re
import tarfile
import tempfile
import zlib
from contextlib import suppress
from pathlib import Path

import msgspec

from quorate.environments.conda.channel import allows_version
from quorate.environments.conda.r_description import SourceWish, list_dependencies, list_remotes, read_fields
from quorate.environments.conda.summary import format_day
from quorate.environments.stored_json import store_json
from quorate.errors import MissingPackage, QuorateError, UserError
from quorate.execute.packages import source_archives
from quorate.execute.packages.file_store import PackageFiles
from quorate.execute.packages.pip import BUSY, NO_ANSWER
from quorate.execute.packages.source_archives import MIRROR_VARIABLES, NOT_FOUND, SourcePlace
from quorate.files.user_cache import cache_folder
from quorate.model.source_lock import ORIGIN_TITLES, SOURCE_BYTES_MAX, SourceArchive, SourceOrigin
from quorate.model.units import MIB

INDEX_BYTES_MAX = 64 * MIB
DESCRIPTION_BYTES_MAX = MIB
UNPACKED_BYTES_MAX = 4096 * MIB
OLDER_VERSIONS_MAX = 20
_PUBLISHED = "Date/Publication"


class FoundSource(msgspec.Struct, frozen=True):
    """A pinned source. `depends` has the bound on the version of each package that it needs, and `remotes` says where
    its author takes some of them from. `published` is the day of its release or of its commit."""

    archive: SourceArchive
    depends: dict[str, str]
    remotes: tuple[SourceWish, ...]
    published: str


class SourceFinder:
    """Finds sources for one version of R, and as of a `day` if there is one.

    What it has found once, it finds again without a network.
    """

    def __init__(self, files: PackageFiles, r_version: str, day: str = "") -> None:
        self._day = day
        self._files = files
        self._r_version = _split_version(r_version)
        major, minor = self._r_version[:2]
        self.release = f"3.{12 + 2 * minor if major > 3 else 2 * minor - 2}"
        """Bioconductor has two releases for each minor version of R. This is the later one."""
        self._indexes: dict[str, dict[str, str]] = {}
        self._unreachable: dict[str, MissingPackage] = {}

    async def find(self, wish: SourceWish, bound: str = "") -> FoundSource:
        """Return the source, if possible of a version within the `bound`. Raises MissingPackage with the cause."""
        mirrors = [os.environ.get(name, "") for name in MIRROR_VARIABLES.values()]
        key = hashlib.sha256(msgspec.json.encode((wish, bound, self._r_version, self._day, mirrors))).hexdigest()
        stored = cache_folder() / "locks" / f"source-{key}.json"
        with suppress(OSError, msgspec.MsgspecError, UserError):
            return msgspec.json.decode(stored.read_bytes(), type=FoundSource)
        if wish.obstacle:
            raise MissingPackage(wish.obstacle, fix="take it from CRAN, Bioconductor, GitHub, GitLab or Bitbucket")
        place = await self._locate(wish)
        is_free = place.origin == "cran" and not wish.version
        found = await (self._choose_version(place, wish, bound) if is_free else self._pin(place, wish))
        store_json(stored, found)
        return found

    async def _locate(self, wish: SourceWish) -> SourcePlace:
        name = wish.package
        release = wish.reference or self.release
        if wish.origin not in ("cran", "bioconductor") or wish.version:
            reference = release if wish.origin == "bioconductor" else wish.reference
            return SourcePlace(wish.origin, name, wish.version, reference)
        if wish.origin == "cran" and (version := (await self._read_index("cran", "")).get(name)):
            return SourcePlace("cran", name, version, "")
        unreachable = None
        try:
            for section in source_archives.BIOCONDUCTOR_SECTIONS:
                if version := (await self._read_index("bioconductor", f"packages/{release}/{section}/")).get(name):
                    return SourcePlace("bioconductor", name, version, release)
        except MissingPackage as fault:
            unreachable = fault
        # CRAN has archived many packages that old papers use, and lists them only in their directories.
        if wish.origin == "cran" and (versions := await self._list_archive(name)):
            return SourcePlace("cran", name, versions[0], "")
        raise unreachable or MissingPackage(
            f"neither conda-forge, CRAN nor Bioconductor {release} has the R package {name}",
            fix=f"check its name, or say where it is with a line `Remotes: OWNER/{name}` in a file DESCRIPTION",
        )

    async def _list_archive(self, name: str) -> list[str]:
        """Return the versions in CRAN's archive, the newest first."""
        listing = (await self._read("cran", f"src/contrib/Archive/{name}/")).decode(errors="replace")
        versions = re.findall(rf"\b{re.escape(name)}_(\d[\d.-]{{0,40}})\.tar\.gz", listing)
        return sorted(set(versions), key=lambda one: (_split_version(one), one), reverse=True)

    async def _choose_version(self, newest: SourcePlace, wish: SourceWish, bound: str) -> FoundSource:
        """Return the last version of the day that needs no later R. Without one, the build says what it needs.

        If the `bound` allows no version of the day, the first later one is taken.
        """
        pinned: dict[str, FoundSource] = {}

        async def pin(version: str) -> FoundSource:
            pinned[version] = pinned.get(version) or await self._pin(newest._replace(version=version), wish)
            return pinned[version]

        if not self._day and self.fits(found := await pin(newest.version)):
            return found
        listed = dict.fromkeys([newest.version, *await self._list_archive(wish.package)])
        versions = [version for version in listed if allows_version(bound, version)] or [newest.version]
        # The dates in a listing are those of the mirror's copies, so the sources themselves are bisected.
        first, last = 0, len(versions) - 1 if self._day else 0
        while first < last:
            middle = (first + last) // 2
            first, last = (middle + 1, last) if (await pin(versions[middle])).published > self._day else (first, middle)
        for version in versions[first : first + 1 + OLDER_VERSIONS_MAX]:
            if self.fits(found := await pin(version)):
                return found
        return await pin(versions[first])

    def fits(self, found: FoundSource) -> bool:
        return _split_version(found.depends.get("R", "")) <= self._r_version

    async def _read_index(self, origin: SourceOrigin, top: str) -> dict[str, str]:
        """Return the newest version of each package of a repository. The first entry of a package counts."""
        if top not in self._indexes:
            content = await self._read(origin, f"{top}src/contrib/PACKAGES.gz")
            text = b""
            with suppress(OSError, EOFError, zlib.error):
                text = gzip.GzipFile(fileobj=io.BytesIO(content)).read(INDEX_BYTES_MAX)
            entries = re.findall(r"(?m)^Package: *(\S+)\s+Version: *(\d[\d.-]*)", text.decode(errors="replace"))
            self._indexes[top] = dict(reversed(entries))
        return self._indexes[top]

    async def _read(self, origin: SourceOrigin, path: str) -> bytes:
        with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
            target = Path(folder, "file")
            return target.read_bytes() if await self._download(origin, [path], target, INDEX_BYTES_MAX) else b""

    async def _download(self, origin: SourceOrigin, paths: list[str], target: Path, bytes_max: int) -> bool:
        """Return whether the mirror has the file. Raises MissingPackage if it does not answer."""
        if origin in self._unreachable:
            raise self._unreachable[origin]
        try:
            fault = await source_archives.download(origin, paths, target, bytes_max, self._files.fetch)
        except QuorateError as error:
            fault = error.message
        if fault in ("", NOT_FOUND):
            return not fault
        fix = f"check the network, or set {MIRROR_VARIABLES[origin]} to a mirror"
        failure = MissingPackage(f"{ORIGIN_TITLES[origin]} cannot be reached ({fault})", fix=fix)
        if fault.startswith((NO_ANSWER, BUSY)):  # or each package would wait for it again
            self._unreachable[origin] = failure
        raise failure

    async def _pin(self, place: SourcePlace, wish: SourceWish) -> FoundSource:
        title = f"{ORIGIN_TITLES[place.origin]} {place.reference}".rstrip()
        with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
            path = Path(folder, "source")
            if not await self._download(place.origin, source_archives.list_paths(place), path, SOURCE_BYTES_MAX):
                said = f"{title} does not have {place.package or 'a package'} {place.version}".rstrip()
                raise MissingPackage(said, fix="correct its version or its source")
            _require_whole(path, title)
            fields, commit = _read_description(path, wish.folder, title)
            repository, _, named = place.reference.rpartition("/")
            if repository and commit not in ("", named):  # the archive of a branch has other bytes than its commit's
                return await self._pin(place._replace(reference=f"{repository}/{commit}"), wish)
            found = (fields.get("Package", ""), fields.get("Version", ""))
            if place.package.lower() not in ("", found[0].lower()) or place.version not in ("", found[1]):
                said = f"the source of {place.package} {place.version} on {title} is that of {' '.join(found)[:80]!a}"
                raise MissingPackage(said, fix="correct its version or its source")
            with path.open("rb") as file:
                sha256 = hashlib.file_digest(file, "sha256").digest()
            archive = SourceArchive(place.origin, *found, place.reference, wish.folder, sha256, path.stat().st_size)
            await self._files.add(archive, path, is_public=True)
        depends = list_dependencies(fields, ("Depends", "Imports", "LinkingTo"), place.package)
        remotes = tuple(list_remotes(fields)) if repository else ()
        return FoundSource(archive, depends, remotes, fields[_PUBLISHED][:10])


def _split_version(version: str) -> list[int]:
    return [int(part) for part in re.findall(r"\d{1,40}", version)]


def _require_whole(path: Path, title: str) -> None:
    """A damaged source must not be pinned, because it would fail even after its mirror is repaired."""
    try:
        with suppress(gzip.BadGzipFile), gzip.open(path) as file:  # another kind of file is reported later
            file.seek(UNPACKED_BYTES_MAX)
    except (EOFError, zlib.error):
        raise MissingPackage(f"the file from {title} is cut off", fix="try again, or use another mirror") from None


def _read_description(path: Path, folder: str, title: str) -> tuple[dict[str, str], str]:
    """Return the fields of a source's DESCRIPTION, and the commit that `git archive` has noted in it, if any."""
    with suppress(tarfile.TarError, OSError, EOFError, zlib.error), tarfile.open(path, "r|gz") as archive:
        for member in archive:
            if member.offset_data + member.size > UNPACKED_BYTES_MAX:
                break
            is_wanted = member.isfile() and member.name.partition("/")[2] == f"{folder}/DESCRIPTION".lstrip("/")
            if is_wanted and (file := archive.extractfile(member)):
                commit = archive.pax_headers.get("comment", "")
                text = file.read(DESCRIPTION_BYTES_MAX).decode(errors="replace")
                fields = {_PUBLISHED: format_day(int(min(2**32, max(0, member.mtime))))} | read_fields(text)
                return fields, commit if re.fullmatch("[0-9a-f]{40}", commit) else ""
    raise MissingPackage(f"the file from {title} is no R package", fix="correct its source")
