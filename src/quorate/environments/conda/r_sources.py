"""Finds the source archive of an R package, locks it by its hash, and reads its dependencies."""

from __future__ import annotations

import gzip
import hashlib
import io
import os
import re
import tarfile
import tempfile
import zlib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec.structs import replace

from quorate.environments.conda.channel import allows_version
from quorate.environments.conda.r_description import SourceRequest, list_dependencies, list_remotes, read_fields
from quorate.environments.conda.summary import format_day
from quorate.environments.stored_json import store_json
from quorate.errors import MissingPackage, QuorateError, UserError
from quorate.execute.packages import conda, source_archives
from quorate.execute.packages.file_store import PackageFiles
from quorate.execute.packages.pip import BUSY, NO_ANSWER
from quorate.execute.packages.source_archives import MIRROR_VARIABLES, NOT_FOUND, SourcePlace
from quorate.files.user_cache import cache_folder
from quorate.model.locks.source_lock import ORIGIN_TITLES, SOURCE_BYTES_MAX, SourceArchive, SourceOrigin, make_source
from quorate.model.units import MIB

INDEX_BYTES_MAX = 64 * MIB
DESCRIPTION_BYTES_MAX = MIB
UNPACKED_BYTES_MAX = 4096 * MIB
OLDER_VERSIONS_MAX = 20
_PUBLISHED = "Date/Publication"
_SUBMODULES = ".gitmodules"


class FoundSource(msgspec.Struct, frozen=True):
    """A source archive that is locked by its hash. `depends` has the version bound of each dependency, and `remotes`
    the git repositories that its author names for them. `published` is the day of its release or commit. If it does not
    come from the place that the project recorded, `detour` gives the reason."""

    archive: SourceArchive
    depends: dict[str, str]
    remotes: tuple[SourceRequest, ...]
    published: str
    detour: str = ""
    has_submodules: bool = False


class SourceFinder:
    """Finds sources for one version of R, optionally as of a `day`. Results are cached for use without a network."""

    def __init__(self, files: PackageFiles, r_version: str, day: str = "") -> None:
        self._day = day
        self._files = files
        self._r_version = _split_version(r_version)
        major, minor = self._r_version[:2]
        self.release = f"3.{12 + 2 * minor if major > 3 else 2 * minor - 2}"
        """Bioconductor has two releases for each minor version of R. This is the later one."""
        self._indexes: dict[str, dict[str, str]] = {}
        self._unreachable: dict[str, MissingPackage] = {}

    async def find(self, source: SourceRequest, bound: str = "") -> FoundSource:
        """Return the source, if possible of a version within the `bound`. Raises MissingPackage with the cause."""
        mirrors = [os.environ.get(name, "") for name in MIRROR_VARIABLES.values()]
        key = hashlib.sha256(msgspec.json.encode((source, bound, self._r_version, self._day, mirrors))).hexdigest()
        stored = cache_folder() / "locks" / f"source-{key}.json"
        with suppress(OSError, msgspec.MsgspecError, UserError):
            found = msgspec.json.decode(stored.read_bytes(), type=FoundSource)
            if self._files.path(found.archive.sha256).exists():  # otherwise its server may have replaced the file
                return found
        if source.obstacle:
            raise MissingPackage(source.obstacle, fix="take it from CRAN, Bioconductor, GitHub, GitLab or Bitbucket")
        if source.version:
            found = await self._pin_first(source)
        elif source.reference:
            found = await self._pin(SourcePlace(source.origin, source.package, "", source.reference), source)
        else:
            place = await self._locate(source.package)
            found = await (
                self._choose_version(place, source, bound) if place.origin == "cran" else self._pin(place, source)
            )
        if not (found.detour and source.is_binding):  # do not cache a substitute for a required source
            store_json(stored, found)
        return found

    def _list_places(self, source: SourceRequest) -> Iterator[SourcePlace]:
        """Yield the places that may have a version, in search order: commit, recorded URL, CRAN, Bioconductor."""
        place = SourcePlace("cran", source.package, source.version, "")
        bioconductor = place._replace(origin="bioconductor", reference=source.release or self.release)
        addresses = [place._replace(origin="address", reference=one) for one in source.addresses]
        if source.reference:
            yield place._replace(origin=source.origin, reference=source.reference)
        if source.origin == "bioconductor":
            yield bioconductor
        if source.recorded:
            yield from addresses
        yield place
        yield bioconductor
        yield from addresses  # a URL that seems to mirror CRAN comes last, as others can only use CRAN itself

    async def _pin_first(self, source: SourceRequest) -> FoundSource:
        """Return the source from the first place that has it. If none has, raise the error of the first place."""
        errors: list[MissingPackage] = []
        for place in dict.fromkeys(self._list_places(source)):
            try:
                found = await self._pin(place, source)
            except MissingPackage as error:
                errors.append(error)
                continue
            if place.origin == "address":
                found = await self._prefer_cran(found, source)
            if errors and (source.recorded or place.origin != "address"):
                return replace(found, detour=errors[0].message)
            if not (source.addresses or source.reference):
                return replace(found, detour=source.recorded)  # the lock names a repository, but no URL
            return found
        raise errors[0]

    async def _prefer_cran(self, found: FoundSource, source: SourceRequest) -> FoundSource:
        """Return CRAN's source if it is the same file, because every machine can download that."""
        with suppress(MissingPackage):
            public = await self._pin(SourcePlace("cran", source.package, source.version, ""), source)
            if public.archive.sha256 == found.archive.sha256:
                return public
        return found

    async def _locate(self, name: str) -> SourcePlace:
        """Return the newest version of a package for which only the name is known."""
        release = self.release
        if version := (await self._read_index("cran", "")).get(name):
            return SourcePlace("cran", name, version, "")
        unreachable = None
        try:
            for section in source_archives.BIOCONDUCTOR_SECTIONS:
                if version := (await self._read_index("bioconductor", f"packages/{release}/{section}/")).get(name):
                    return SourcePlace("bioconductor", name, version, release)
        except MissingPackage as error:
            unreachable = error
        # CRAN has archived many packages that old papers use. They appear only in its directory listings.
        if versions := await self._list_archive(name):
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

    async def _choose_version(self, newest: SourcePlace, source: SourceRequest, bound: str) -> FoundSource:
        """Return the newest version as of the day that supports this R, or if none does, one whose build will fail.

        If the `bound` allows no version from up to that day, the first later version is taken.
        """
        pinned: dict[str, FoundSource] = {}

        async def pin(version: str) -> FoundSource:
            pinned[version] = pinned.get(version) or await self._pin(newest._replace(version=version), source)
            return pinned[version]

        if not self._day and self.fits(found := await pin(newest.version)):
            return found
        listed = dict.fromkeys([newest.version, *await self._list_archive(source.package)])
        versions = [version for version in listed if allows_version(bound, version)] or [newest.version]
        # A mirror's listing shows when it copied the files, so bisect by the dates inside the archives.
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
        """Return the newest version of each package in a repository. Of several entries, the first one counts."""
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
        """Download a file, and return whether the mirror has it. Raises MissingPackage if the mirror fails."""
        if origin in self._unreachable:
            raise self._unreachable[origin]
        try:
            cause = await source_archives.download(origin, paths, target, bytes_max, self._files.fetch)
        except QuorateError as error:
            cause = error.message
        if cause in ("", NOT_FOUND):
            return not cause
        fix = f"check the network, or set {MIRROR_VARIABLES[origin]} to a mirror"
        failure = MissingPackage(f"{ORIGIN_TITLES[origin]} cannot be reached ({cause})", fix=fix)
        if cause.startswith((NO_ANSWER, BUSY)):  # so that later packages fail without waiting
            self._unreachable[origin] = failure
        raise failure

    async def _download_source(self, place: SourcePlace, title: str, target: Path) -> bool:
        """Download a source, and return whether the place has it. For origin `address`, `reference` is the URL."""
        if place.origin != "address":
            return await self._download(place.origin, source_archives.list_paths(place), target, SOURCE_BYTES_MAX)
        address = place.reference
        if address in self._unreachable:
            raise self._unreachable[address]
        paths = [""] if address.endswith(".tar.gz") else source_archives.list_paths(place._replace(origin="cran"))
        cause = await download_recorded(address, paths, target, SOURCE_BYTES_MAX)
        if cause in ("", NOT_FOUND):
            return not cause
        message = f"{title} cannot be reached ({cause})"
        self._unreachable[address] = MissingPackage(
            message, fix="check the network, or correct the address in the lock"
        )
        raise self._unreachable[address]

    async def _pin(self, place: SourcePlace, source: SourceRequest) -> FoundSource:
        is_recorded = place.origin == "address"
        reference = "" if is_recorded else place.reference  # a URL may be private, so the job's lock omits it
        title = (
            source.addresses[place.reference] if is_recorded else f"{ORIGIN_TITLES[place.origin]} {reference}".rstrip()
        )
        repository, _, named = reference.rpartition("/")
        subfolder = source.folder if repository else ""
        with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
            path = Path(folder, "source")
            if not await self._download_source(place, title, path):
                message = f"{title} does not have {place.package or 'a package'} {place.version}".rstrip()
                raise MissingPackage(message, fix="correct its version or its source")
            _require_whole(path, title)
            fields, commit = _read_description(path, subfolder, title)
            if repository and commit not in ("", named):  # a branch's archive differs from its commit's archive
                return await self._pin(place._replace(reference=f"{repository}/{commit}"), source)
            found = (fields.get("Package", ""), fields.get("Version", ""))
            if place.package.lower() not in ("", found[0].lower()) or place.version not in ("", found[1]):
                message = (
                    f"the source of {place.package} {place.version} on {title} is that of {' '.join(found)[:80]!a}"
                )
                raise MissingPackage(message, fix="correct its version or its source")
            with path.open("rb") as file:
                sha256 = hashlib.file_digest(file, "sha256").digest()
            archive = make_source(place.origin, (*found, reference, subfolder), sha256, path.stat().st_size)
            await self._files.add(archive, path, is_public=not is_recorded)
        depends = list_dependencies(fields, ("Depends", "Imports", "LinkingTo"), place.package)
        remotes = tuple(list_remotes(fields)) if repository else ()
        return FoundSource(archive, depends, remotes, fields[_PUBLISHED][:10], has_submodules=_SUBMODULES in fields)


async def download_recorded(address: str, paths: list[str], target: Path, bytes_max: int) -> str:
    """Download the first existing one of `paths` below a lock file's URL to `target`. Return the error, or ""."""
    if not address.startswith(("http://", "https://")):
        return "it is not on the web"
    for path in paths:
        try:
            cause = await conda.download_address(f"{address.rstrip('/')}/{path}".rstrip("/"), target, bytes_max)
        except (QuorateError, OSError, ValueError):
            return "the download failed"
        if not re.search(r"\b40[34]\b", cause):  # object stores return 403 for a missing file
            return cause
    return NOT_FOUND


def _split_version(version: str) -> list[int]:
    return [int(part) for part in re.findall(r"\d{1,40}", version)]


def _require_whole(path: Path, title: str) -> None:
    """Reject a truncated archive. If its hash were locked, the job would fail even after the mirror is repaired."""
    try:
        with suppress(gzip.BadGzipFile), gzip.open(path) as file:  # another kind of file is reported later
            file.seek(UNPACKED_BYTES_MAX)
    except (EOFError, zlib.error):
        raise MissingPackage(f"the file from {title} is cut off", fix="try again, or use another mirror") from None


def _read_description(path: Path, folder: str, title: str) -> tuple[dict[str, str], str]:
    """Return the fields of an archive's DESCRIPTION, and the commit id that `git archive` stored in it, if any.

    If the archive has a .gitmodules file, which git puts before DESCRIPTION, that name is added as an empty field.
    """
    fields = {}
    with suppress(tarfile.TarError, OSError, EOFError, zlib.error), tarfile.open(path, "r|gz") as archive:
        for member in archive:
            if member.offset_data + member.size > UNPACKED_BYTES_MAX:
                break
            if member.name.partition("/")[2] == _SUBMODULES:
                fields[_SUBMODULES] = ""
            is_wanted = member.isfile() and member.name.partition("/")[2] == f"{folder}/DESCRIPTION".lstrip("/")
            if is_wanted and (file := archive.extractfile(member)):
                commit = archive.pax_headers.get("comment", "")
                text = file.read(DESCRIPTION_BYTES_MAX).decode(errors="replace")
                fields |= {_PUBLISHED: format_day(int(min(2**32, max(0, member.mtime))))} | read_fields(text)
                return fields, commit if re.fullmatch("[0-9a-f]{40}", commit) else ""
    raise MissingPackage(f"the file from {title} is no R package", fix="correct its source")
