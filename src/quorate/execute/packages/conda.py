"""Downloads packages of conda-forge and bioconda, and other files from mirrors.

The rattler library is tried first, because it has the channel's address and conda's logins, and reuses connections. It
neither resumes downloads nor reads Retry-After, so `transfers` takes over after a transient failure.
"""

from __future__ import annotations

import asyncio
import functools
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, NamedTuple

from quorate.errors import DISK_FULL_CODES, WorldError
from quorate.model.locks.environment_lock import BIOCONDA, CONDA_FORGE, CondaPackage
from quorate.sockets.foreign_threads import wait_for_foreign_threads_at_exit

if TYPE_CHECKING:
    from rattler import Client

MIRROR_VARIABLE = "QUORATE_CONDA_MIRROR"
BIOCONDA_VARIABLE = "QUORATE_BIOCONDA_MIRROR"
MIRROR_VARIABLES = {CONDA_FORGE: MIRROR_VARIABLE, BIOCONDA: BIOCONDA_VARIABLE}
BIOCONDA_IS_OFF = "bioconda is turned off on this machine"
BIOCONDA_FIX = f"set {BIOCONDA_VARIABLE} to the address of bioconda or of a mirror"
_CUT_OFF = "the download was cut off"
_BROKEN_BODY = "error decoding response body"
_TRANSIENT_ERROR = re.compile(rf"^Request failed|error sending request|{_BROKEN_BODY}|\((408|429|5\d\d) ")


class _BoundedWriter(NamedTuple):
    file: BinaryIO
    size_bytes: int

    def write(self, data: bytes) -> int:
        if self.file.tell() + len(data) > self.size_bytes:
            raise ValueError("the file is larger than stated")
        return self.file.write(data)


@functools.cache
def _make_client() -> Client:
    """Return the shared client. Reloading certificates and reconnecting would take longer than most downloads."""
    from rattler import Client

    wait_for_foreign_threads_at_exit()
    return Client.default_client(max_retries=1)


def locate_channel(name: str) -> str:
    """Return the channel's mirror, or else its name. Return "" if this machine may not contact the channel.

    A machine that gets conda-forge from a mirror does not fall back to a public server for bioconda.
    """
    mirror = os.environ.get(MIRROR_VARIABLES[name], "")
    if name == BIOCONDA and (mirror == "off" or (not mirror and os.environ.get(MIRROR_VARIABLE))):
        return ""
    return mirror or name


async def download(package: CondaPackage, folder: Path) -> str:
    """Download the package into `folder`, and return an error message or "". Raises OSError if the disk is full."""
    from rattler import Channel

    channel = locate_channel(package.channel)
    if not channel:
        return f"{BIOCONDA_IS_OFF} ({BIOCONDA_VARIABLE})"
    if channel == package.channel:
        channel = Channel(channel).base_url
    address = f"{channel.rstrip('/')}/{package.subdir}/{package.file_name}"
    error = await download_address(address, folder / package.file_name, package.size_bytes)
    for code in DISK_FULL_CODES:
        if os.strerror(code) in error:  # rattler keeps only the text of the writer's error
            raise OSError(code, os.strerror(code))
    return error


async def download_address(address: str, target: Path, bytes_max: int) -> str:
    """Download the URL to `target`, and return an error message, or "" on success."""
    from rattler.package_streaming import download_to_writer

    from quorate.execute.packages.pip import NO_ANSWER, SILENCE_S  # lazy: a client needs only package names

    with target.open("wb") as file:
        writer = _BoundedWriter(file, bytes_max)
        transfer = asyncio.create_task(download_to_writer(_make_client(), address, writer))
        try:
            while not transfer.done():
                before = file.tell()
                await asyncio.wait([transfer], timeout=SILENCE_S)
                if file.tell() == before and not transfer.done():
                    break
            error = str(transfer.exception() or "") if transfer.done() else _BROKEN_BODY if file.tell() else NO_ANSWER
        finally:
            transfer.cancel()
    cause = NO_ANSWER if error.startswith("Request failed") else error.partition(" for url")[0][:160]
    cause = _CUT_OFF if _BROKEN_BODY in error else cause
    if _TRANSIENT_ERROR.search(error) and address.startswith(("http:", "https:")):
        return await _download_again(address, target, bytes_max, cause)
    return cause


async def _download_again(address: str, target: Path, bytes_max: int, first_cause: str) -> str:
    from http.client import HTTPException

    from quorate.execute.packages import connections, index, pip, pip_settings, transfers

    def receive() -> str:
        try:
            settings = connections.connection_settings(pip_settings.read_pip_options(), os.environ)
            send = functools.partial(connections.open_address, address, settings, sources=(), silence_s=pip.SILENCE_S)
            transfers.write_file(send, file, bytes_max)
        except (OSError, HTTPException, ValueError, WorldError) as error:
            cause = index.name_cause(error)
            if cause == pip.NOT_FOUND or getattr(error, "errno", 0) in DISK_FULL_CODES:
                return str(error)
            # If access is refused, report the first error, because rattler may have a login that this code lacks.
            return {pip.ALTERED: _CUT_OFF, pip.REFUSED: first_cause}.get(cause, cause)
        return ""

    with target.open("wb") as file:
        return await transfers.run_detached(receive)
