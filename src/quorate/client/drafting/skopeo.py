"""Runs skopeo, which talks to container registries with the user's logins, `registries.conf` and trust policy.

Its messages are never shown, because they can quote a credential helper or a registry, and thereby a password.
"""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from quorate.errors import DiskFull, InvalidField, PolicyRefused, QuorateError, WorldError
from quorate.execute.containers.archive import FIELD

TRANSPORT = "docker://"
STALL_S = 60.0
"""A registry that sends nothing for this long has stalled."""
POLL_S = 0.25
INSTALL = "run sudo apt install skopeo, or conda install -c conda-forge skopeo; or pass a file from docker save"
_SEE_DETAILS = "run skopeo copy docker://{name} dir:NEW_DIRECTORY to see the cause"
_FAILURES: tuple[tuple[str, type[QuorateError], str, str], ...] = (
    ("no space left|quota exceeded", DiskFull, "the disk filled up while {name} was pulled", "free space in {cache}"),
    (
        "digest did not match|does not match.* digest|size mismatch",
        InvalidField,
        "the registry sent data that does not match the digests of {name}",
        "try again, or tell the registry's operator",
    ),
    (
        "http response to https client|x509:",
        PolicyRefused,
        "the registry of {name} does not use HTTPS with a trusted certificate",
        "save its CA's certificate as ~/.config/containers/certs.d/{host}/ca.crt, or mark it as insecure in "
        "registries.conf",
    ),
    (
        "image rejected|trust policy|is blocked in",
        PolicyRefused,
        "skopeo's policy.json or registries.conf is missing or does not allow {name}",
        _SEE_DETAILS,
    ),
    ("getting (username|credentials)", PolicyRefused, "skopeo cannot read your login for {name}", _SEE_DETAILS),
    (
        r"unauthorized|denied:|authentication required|invalid username|forbidden|(status|code)\D{1,20}40[13]\b",
        PolicyRefused,
        "the registry denies access to {name}, or does not have it",
        "check the name, and log in to the registry with skopeo login or docker login",
    ),
    (
        r"(manifest|name|blob) unknown|not found|(status|code)\D{1,20}404\b",
        PolicyRefused,
        "the registry does not have {name}",
        "check the name and the tag; if the image was just replaced, try again",
    ),
    ("too ?many ?requests", WorldError, "the registry of {name} limits your requests", "wait, and try again"),
    (
        "dial tcp|timeout|connection reset|unexpected eof",
        WorldError,
        "the connection to the registry of {name} failed",
        "check the name and your network, and try again",
    ),
)
"""Patterns in skopeo's message, each with the error to raise, its message and its fix. The first match counts."""


class Skopeo:
    """Reads from registries, anonymously unless `uses_login`. `cache` is the directory of the pulled images."""

    def __init__(self, cache: Path, *, uses_login: bool) -> None:
        self.uses_login = uses_login
        self._cache = cache

    def read_manifest(self, name: str) -> bytes:
        """Return the manifest or index exactly as the registry sends it. skopeo limits its size."""
        login = [] if self.uses_login else ["--no-creds"]
        return self._run(name, ["inspect", "--raw", *login, TRANSPORT + name], lambda: 0)

    def download(self, name: str, folder: Path, report: Callable[[int], None]) -> None:
        """Save the image's blobs in `folder`, each under its hexadecimal digest. `report` gets the bytes so far."""

        def measure() -> int:
            size = measure_folder(folder)
            report(size)
            return size

        login = [] if self.uses_login else ["--src-no-creds"]
        self._run(name, ["copy", "--quiet", *login, TRANSPORT + name, f"dir:{folder}"], measure)

    def _run(self, name: str, arguments: Sequence[str], measure: Callable[[], int]) -> bytes:
        environment = dict(os.environ)
        if not self.uses_login:  # even with --no-creds, skopeo would use a stored login for a mirror of the registry
            missing = str(self._cache / "no-logins")
            environment |= {"DOCKER_CONFIG": missing, "REGISTRY_AUTH_FILE": missing}
        with _start(name, arguments, environment) as process:
            try:
                output, log = _await_exit(name, process, measure)
            finally:
                process.kill()
        if process.returncode:
            raise self._explain(name, log.decode(errors="replace"))
        return output

    def _explain(self, name: str, log: str) -> QuorateError:
        # A repository that is called `forbidden`, for example, must not decide which error is reported.
        repository = re.split("[:@]", name.partition("/")[2] or name)[0]
        text = re.sub(rf"(?<=/){re.escape(repository)}\b", "", log).lower()
        first, slash, _ = name.partition("/")
        host = first if slash and re.search("[.:]|^localhost$", first) else "HOST"  # a short name has no host
        for pattern, kind, message, fix in _FAILURES:
            if re.search(pattern, text):
                advice = fix.format(name=name, host=host, cache=self._cache)
                return kind(message.format(name=name), field=FIELD, fix=advice)
        return WorldError(f"skopeo could not pull {name}", field=FIELD, fix=_SEE_DETAILS.format(name=name))


def _start(name: str, arguments: Sequence[str], environment: dict[str, str]) -> subprocess.Popen[bytes]:
    pipe = subprocess.PIPE
    try:
        return subprocess.Popen(
            ["skopeo", *arguments], stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe, env=environment
        )
    except (FileNotFoundError, PermissionError):
        message = f"{name} is not a file, and pulling it from a registry needs skopeo, which is not installed"
        raise PolicyRefused(message, field=FIELD, fix=INSTALL) from None


def _await_exit(name: str, process: subprocess.Popen[bytes], measure: Callable[[], int]) -> tuple[bytes, bytes]:
    """Return the output and the log of the process. Raise WorldError if the value of `measure` stops changing."""
    last_size = 0
    deadline = time.monotonic() + STALL_S
    while time.monotonic() < deadline:
        with contextlib.suppress(subprocess.TimeoutExpired):
            return process.communicate(timeout=POLL_S)
        if (size := measure()) != last_size:
            last_size = size
            deadline = time.monotonic() + STALL_S
    message = f"the registry of {name} has sent nothing for {STALL_S:g} seconds"
    raise WorldError(message, field=FIELD, fix="check your network, and try again")


def measure_folder(folder: Path) -> int:
    """Return the total size of the files below `folder`, which another process may rename or remove meanwhile."""
    size = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                size += os.path.getsize(os.path.join(parent, name))
    return size
