"""Downloads packages of conda-forge and bioconda, and other files of mirrors.

rattler tries first, because it knows the channel's address and conda's logins, and shares its connections. It neither
resumes nor reads Retry-After, so `transfers` takes over after a failure that may pass.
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
_MAY_PASS = re.compile(rf"^Request failed|error sending request|{_BROKEN_BODY}|\((408|429|5\d\d) ")


class _BoundedWriter(NamedTuple):
    file: BinaryIO
    size_bytes: int

    def write(self, data: bytes) -> int:
        if self.file.tell() + len(data) > self.size_bytes:
            raise ValueError("the file is larger than stated")
        return self.file.write(data)


@functools.cache
def _make_client() -> Client:
    """A new client loads all certificates and connects again, which takes longer than most downloads."""
    from rattler import Client

    wait_for_foreign_threads_at_exit()
    return Client.default_client(max_retries=1)


def locate_channel(name: str) -> str:
    """Return the channel's mirror, or else its name. Return nothing if this machine may not contact the channel.

    A machine that takes conda-forge from a mirror does not turn to a public server for bioconda.
    """
    mirror = os.environ.get(MIRROR_VARIABLES[name], "")
    if name == BIOCONDA and (mirror == "off" or (not mirror and os.environ.get(MIRROR_VARIABLE))):
        return ""
    return mirror or name


async def download(package: CondaPackage, folder: Path) -> str:
    """Puts the file into `folder`. Returns why that failed, or nothing. A full disk is an OSError."""
    from rattler import Channel

    channel = locate_channel(package.channel)
    if not channel:
        return f"{BIOCONDA_IS_OFF} ({BIOCONDA_VARIABLE})"
    if channel == package.channel:
        channel = Channel(channel).base_url
    address = f"{channel.rstrip('/')}/{package.subdir}/{package.file_name}"
    fault = await download_address(address, folder / package.file_name, package.size_bytes)
    for code in DISK_FULL_CODES:
        if os.strerror(code) in fault:  # rattler keeps only the text of the writer's error
            raise OSError(code, os.strerror(code))
    return fault


async def download_address(address: str, target: Path, bytes_max: int) -> str:
    """Write the response for an address to `target`. Return why that failed, or nothing."""
    from rattler.package_streaming import download_to_writer

    from quorate.execute.packages.pip import NO_ANSWER, SILENCE_S  # a client needs only the names of packages

    with target.open("wb") as file:
        writer = _BoundedWriter(file, bytes_max)
        coming = asyncio.create_task(download_to_writer(_make_client(), address, writer))
        try:
            while not coming.done():
                before = file.tell()
                await asyncio.wait([coming], timeout=SILENCE_S)
                if file.tell() == before and not coming.done():
                    break
            fault = str(coming.exception() or "") if coming.done() else _BROKEN_BODY if file.tell() else NO_ANSWER
        finally:
            coming.cancel()
    cause = NO_ANSWER if fault.startswith("Request failed") else fault.partition(" for url")[0][:160]
    cause = _CUT_OFF if _BROKEN_BODY in fault else cause
    if _MAY_PASS.search(fault) and address.startswith(("http:", "https:")):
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
        except (OSError, HTTPException, ValueError, WorldError) as fault:
            cause = index.name_cause(fault)
            if cause == pip.NOT_FOUND or getattr(fault, "errno", 0) in DISK_FULL_CODES:
                return str(fault)
            # A refusal may only mean that rattler has a login which is unknown here.
            return {pip.ALTERED: _CUT_OFF, pip.REFUSED: first_cause}.get(cause, cause)
        return ""

    with target.open("wb") as file:
        return await transfers.run_detached(receive)
