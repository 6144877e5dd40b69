"""Queries conda channels, and solves dependencies for the platform of native jobs. Only this module imports rattler."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import os
import re
import tempfile
import time
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from datetime import UTC, timedelta
from functools import cache, cached_property, partial
from http.client import HTTPException
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import unquote

import rattler
from msgspec.structs import replace
from rattler import exceptions
from rattler.networking.middleware import AddHeadersMiddleware, RetryMiddleware

from quorate.environments.conda.requirement import PYTHON, R_BASE, Requirement
from quorate.errors import MissingPackage, WorldError
from quorate.execute.packages.conda import MIRROR_VARIABLES, download, locate_channel
from quorate.execute.packages.connections import connection_settings, open_address
from quorate.execute.packages.pip_settings import CERTIFICATE_FIX
from quorate.execute.packages.retries import StatusError, call_with_retries, find_busy_address
from quorate.files.operating_system import IS_WINDOWS
from quorate.files.user_cache import cache_folder
from quorate.files.user_notes import ProgressNote
from quorate.model.locks.environment_lock import BIOCONDA, CONDA_FORGE, CondaChannel, CondaPackage
from quorate.sockets.foreign_threads import wait_for_foreign_threads_at_exit

SLOW_S = 1.5  # after this time, a wait for the channel shows one progress note
REQUEST_S = 120
SOLVE_S = 60
RETRIES = 3
_SUBDIRS = ("linux-64", "noarch")
_MACHINE = {"__glibc": "2.34", "__linux": "5.14", "__unix": "0"}
"""The virtual packages that every provider offers. They do not depend on the client's machine, and exclude CUDA."""
_Result = TypeVar("_Result")


class Build:
    """One package file in a channel."""

    def __init__(self, record: Any) -> None:
        self.record = record
        self.name: str = record.name.normalized
        self.order: Any = record.version
        self.version = str(self.order)

    @cached_property
    def time_s(self) -> int:
        """The build time. It is 0, older than any date, if the file states none, as most from before 2018 do."""
        built = self.record.timestamp
        return int(built.replace(tzinfo=built.tzinfo or UTC).timestamp()) if built else 0

    @cached_property
    def depends(self) -> list[tuple[str, str]]:
        """The name and the full specification of each dependency."""
        return [(re.split(r"[\s<>=!~\[]", spec, maxsplit=1)[0], spec) for spec in self.record.depends]

    @cached_property
    def interpreter(self) -> str:
        """The name of the interpreter that this package is a library for, or an empty string."""
        names = {name for name, _ in self.depends}
        if self.name.startswith("r-"):
            return R_BASE if R_BASE in names else ""
        return PYTHON if PYTHON in names and self.name not in ("python_abi", R_BASE) else ""

    @property
    def minor(self) -> str:
        return ".".join(self.version.split(".")[:2])

    def matches(self, spec: str) -> bool:
        return bool(_parse_spec(spec).matches(self.record))

    def runs_on(self, interpreter: Build) -> bool:
        return all(interpreter.matches(spec) for name, spec in self.depends if name == interpreter.name)


class CondaForge:
    """A client for conda-forge, optionally with bioconda, or their mirrors. Raises WorldError if one is unreachable.

    `names` lists the channels by priority. `bound` maps a package to the only channel from which it may be taken.
    """

    def __init__(
        self, note: Callable[[str], None], names: Sequence[CondaChannel] = (CONDA_FORGE,), bound: Mapping[str, str] = {}
    ) -> None:
        self.names = names
        self.title = " with ".join(names)
        self._bound = bound
        self._bioconda_urls: set[str] = set()
        self._note = note
        self._slow_at: float | None = time.monotonic() + SLOW_S
        self._builds: dict[str, list[Build]] = {}
        wait_for_foreign_threads_at_exit()
        addresses, client = _connect_to(map(locate_channel, names))
        self._make_gateway = partial(rattler.Gateway, cache_dir=_make_private_cache(), client=client)
        self._gateway = self._make_gateway()
        try:
            self._channels = dict(zip(names, map(rattler.Channel, addresses), strict=True))
        except exceptions.InvalidChannelError as error:
            raise _unreachable(error, names) from None

    def load(self, names: Iterable[str]) -> None:
        """Fetch the builds of several packages at once."""
        missing = sorted(set(names) - self._builds.keys())
        if not missing:
            return
        builds: list[Build] = []
        for origin, channel in self._channels.items():
            # Do not follow a channel's references to other channels.
            query = partial(self._query, [channel], _SUBDIRS, missing, recursive=False, channel_relations="disabled")
            found = [Build(record) for records in self._wait_for(query) for record in records]
            builds += (build for build in found if self._bound.get(build.name, origin) == origin)
            if origin == BIOCONDA:
                self._bioconda_urls.update(build.record.url for build in found)
        self._builds |= {name: [] for name in missing}
        for build in sorted(builds, key=lambda build: (build.order, build.time_s)):
            self._builds[build.name].append(build)

    def builds_of(self, name: str) -> list[Build]:
        """Return the builds of a package, the lowest version first."""
        self.load([name])
        return self._builds[name]

    def has_build(self, requirement: Requirement) -> bool:
        return any(build.matches(requirement.spec) for build in self.builds_of(requirement.name))

    def has_file(self, spec: str, checksum: str) -> bool:
        """Return whether a build that matches `spec` has this MD5 or SHA-256, or states no such checksum.

        Both archive formats are searched, because a build may exist in both.
        """
        query = partial(
            self._query,
            list(self._channels.values()),
            _SUBDIRS,
            [spec],
            recursive=False,
            channel_relations="disabled",
            package_format_selection=rattler.PackageFormatSelection.BOTH,
        )
        records = [record for records in self._wait_for(query) for record in records]
        stated = [record.md5 if len(checksum) == 32 else record.sha256 for record in records]
        return bytes.fromhex(checksum) in stated or not all(stated)

    def solve(self, specs: Sequence[str], constraints: Sequence[str], fixed: Sequence[Build]) -> list[Build] | None:
        """Return the builds that meet the specifications and constraints, or None if there is no solution.

        The `fixed` builds are taken as they are, and their dependencies are ignored.
        """
        machine = [
            rattler.GenericVirtualPackage(rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0"))
            for name, version in _MACHINE.items()
        ]
        solving = partial(
            rattler.solve,
            list(self._channels.values()),
            [self._bind_spec(spec) for spec in specs],
            channel_priority=rattler.ChannelPriority.Flexible,  # conda's default
            platforms=_SUBDIRS,
            pinned_packages=[_without_dependencies(build) for build in fixed],
            virtual_packages=machine,
            timeout=timedelta(seconds=SOLVE_S),
            constraints=[_parse_spec(spec) for spec in constraints],
            channel_relations="disabled",
        )
        try:
            records = self._wait_for(lambda: solving(gateway=self._gateway))
        except exceptions.SolverError as error:
            if "cancelled" in str(error).lower()[:80]:
                message = f"the search for matching versions of the conda packages timed out after {SOLVE_S} s"
                raise MissingPackage(
                    message, field="dependencies", fix="pin the version of Python or R, which narrows the search"
                ) from None
            return None
        given = {build.name: build for build in fixed}
        return [given.get(record.name.normalized) or Build(record) for record in records]

    def _bind_spec(self, spec: str) -> Any:
        parsed = _parse_spec(spec)
        for name, channel in self._channels.items():
            if self._bound and self._bound.get(parsed.name.normalized) == name:
                return _parse_spec(f"{channel.base_url}::{spec}")
        return parsed

    def describe(self, build: Build) -> CondaPackage:
        """Return the lock entry for a build. Download the file to hash it if the channel states no SHA-256."""
        record = build.record
        if BIOCONDA in self.names:
            self.load([build.name])
        package = CondaPackage(record.subdir, record.file_name, record.sha256 or bytes(32), record.size or 0)
        package = replace(package, is_bioconda=record.url in self._bioconda_urls)
        if record.sha256:
            return package
        with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
            error = self._wait_for(partial(download, package, Path(folder)))
            content = b"" if error else Path(folder, package.file_name).read_bytes()
        if error or record.md5 not in (None, hashlib.md5(content, usedforsecurity=False).digest()):
            cause = error or "its MD5 is not the stated one"
            message = f"{package.file_name} could not be downloaded from {package.channel}: {cause}"
            raise WorldError(message, field="dependencies", fix="try again")
        return replace(package, sha256=hashlib.sha256(content).digest(), size_bytes=len(content))

    async def _query(self, *arguments: Any, **options: Any) -> Any:
        """Query rattler's current `Gateway`, which `_wait_for` may replace before a retry."""
        return await self._gateway.query(*arguments, **options)

    def _wait_for(self, work: Callable[[], Coroutine[Any, Any, _Result]], *, may_repeat: bool = True) -> _Result:
        thread = ThreadPoolExecutor(1)  # this thread may run an event loop already
        try:
            result = thread.submit(asyncio.run, work())
            if self._slow_at is not None and not wait([result], max(0, self._slow_at - time.monotonic())).done:
                self._slow_at = None
                self._note(ProgressNote(f"choosing the packages from {self.title}; the next run will remember them"))
            return result.result()
        except (exceptions.GatewayError, exceptions.FetchRepoDataError, OSError) as error:
            if may_repeat and (busy := find_busy_address(str(error))):
                _wait_until_ready(busy, self.names)
                return self._wait_for(work, may_repeat=False)
            if may_repeat and "403 Forbidden" in str(error):  # some mirrors send this for index formats that they lack
                plain = rattler.SourceConfig(zstd_enabled=False, bz2_enabled=False, sharded_enabled=False)
                self._gateway = self._make_gateway(default_config=plain)
                return self._wait_for(work, may_repeat=False)
            raise _unreachable(error, self.names) from None
        finally:
            thread.shutdown(wait=False)


def _wait_until_ready(address: str, names: Sequence[CondaChannel]) -> None:
    """Wait for as long as a busy server requests, which rattler does not do. Raise WorldError if it stays busy."""
    settings = connection_settings({}, os.environ)
    mirrors = [os.environ.get(MIRROR_VARIABLES[name], "") for name in names]
    try:
        call_with_retries(partial(open_address, address, settings, {}, mirrors, REQUEST_S)).close()
    except (OSError, HTTPException, ValueError) as error:
        if isinstance(error, StatusError) and error.is_temporary:  # rattler's next request reports any other failure
            raise _unreachable(error, names) from None


def _connect_to(mirrors: Iterable[str]) -> tuple[list[str], Any]:
    """Return the mirror URLs without logins, which rattler would store, and a client that sends logins as headers."""
    addresses = []
    headers = {}
    for mirror in mirrors:
        if found := re.fullmatch(r"(https?://)([^/:]*)(?::([^/]*))?@(\[[^/]*]|[^/:@]+)(.*)", mirror):
            scheme, user, password, host, rest = found.groups("")
            login = base64.b64encode(unquote(f"{user}:{password}").encode()).decode()
            headers[host.lower()] = {"Authorization": f"Basic {login}"}
            mirror = scheme + host + rest
        addresses.append(mirror)
    if not headers:
        return addresses, rattler.Client.default_client(max_retries=RETRIES, timeout=REQUEST_S)
    add_login = AddHeadersMiddleware(lambda host, _: headers.get(host))
    return addresses, rattler.Client([RetryMiddleware(RETRIES), add_login], timeout=REQUEST_S)


def _make_private_cache() -> Path:
    """Create and return a cache directory for rattler that only the user can read.

    rattler stores the URL of each index that it has fetched, and a mirror's URL may contain a token.
    """
    folder = cache_folder() / "conda-forge"
    with suppress(OSError):  # rattler reports a directory that it cannot use
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        folder.chmod(0o700)
    return folder


def allows_version(specification: str, version: str) -> bool:
    """Return whether an R package's version meets a conda version specification. An empty one allows any version."""
    return bool(rattler.VersionSpec(specification or "*").matches(rattler.Version(version.replace("-", "_"))))


def is_valid_spec(spec: str) -> bool:
    try:
        _parse_spec(spec)
    except exceptions.InvalidMatchSpecError:
        return False
    return True


@cache
def _parse_spec(spec: str) -> Any:
    return rattler.MatchSpec(spec)


def _without_dependencies(build: Build) -> Any:
    record = build.record
    bare = rattler.PackageRecord(
        name=build.name,
        version=build.version,
        build=record.build,
        build_number=record.build_number,
        subdir=record.subdir,
    )
    return rattler.RepoDataRecord(bare, record.file_name, record.url, record.channel)


def _unreachable(error: Exception, names: Sequence[CondaChannel]) -> WorldError:
    cause = re.sub(r"\(?\w+://\S+", "", str(error).strip().rpartition("\n")[2])  # a URL may contain a password
    variables = {name: MIRROR_VARIABLES[name] for name in names}
    where = " or ".join(f"the mirror in {one}" if os.environ.get(one) else name for name, one in variables.items())
    fix = (
        f"check the network and try again, or set {' or '.join(variables.values())} to a mirror of {' or '.join(names)}"
    )
    if "peer certificate" in cause:  # on Windows, rattler asks the system, and ignores SSL_CERT_FILE
        fix = "import the issuer's certificate with certmgr.msc" if IS_WINDOWS else CERTIFICATE_FIX
    elif any(map(os.environ.get, variables.values())) and re.search(r"\b40[13] ", cause):
        fix = "check the mirror's URL, and put its password in that URL or in ~/.netrc"
    return WorldError(f"the list of packages of {where} cannot be read: {cause[:120]}", field="dependencies", fix=fix)
