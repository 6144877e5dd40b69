"""Runs skopeo, which talks to container registries with the user's logins, `registries.conf` and trust policy.

Its messages are never shown, because they can quote a credential helper or a registry, and thereby a password.
"""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from quorate.errors import DiskFull, InvalidField, PolicyRefused, QuorateError, WorldError
from quorate.execute.containers.archive import FIELD
from quorate.files.private import world_error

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
        r"unauthorized|denied:|: denied|resource is denied|authentication required|invalid username|forbidden"
        r"|(status|code)\D{1,20}40[13]\b",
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
    (
        "too ?many ?requests",
        WorldError,
        "the registry of {name} limits your requests",
        "wait and try again; a login with skopeo login may raise the limit",
    ),
    (
        "dial tcp|timeout|connection reset|unexpected eof",
        WorldError,
        "the connection to the registry of {name} failed",
        "check the name and your network, and try again",
    ),
)
"""Patterns in skopeo's message, each with the error to raise, its message and its fix. The first match counts.
They only choose the words of an error: skopeo's wording changes between its versions."""


class Skopeo:
    """Reads from registries, anonymously unless `uses_login`. `cache` is the directory of the pulled images."""

    def __init__(self, cache: Path, *, uses_login: bool) -> None:
        self.uses_login = uses_login
        self._cache = cache

    def resolve(self, name: str) -> bytes:
        """Return what `read_manifest` does, and set `uses_login` if only a request with the user's login succeeds."""
        if self.uses_login:
            return self.read_manifest(name)
        anonymous = self._inspect(name, uses_login=False)
        if anonymous.returncode == 0:
            return anonymous.stdout
        # Registries refuse in many ways: some say that a private image does not exist, or limit anonymous requests.
        content = self._require_success(name, self._inspect(name, uses_login=True))
        # The first request may have failed by chance, which must not make a public image count as private.
        anonymous = self._inspect(name, uses_login=False)
        if anonymous.returncode == 0:
            return anonymous.stdout
        self.uses_login = True
        return content

    def read_manifest(self, name: str) -> bytes:
        """Return the manifest or index exactly as the registry sends it. skopeo limits its size."""
        return self._require_success(name, self._inspect(name, uses_login=self.uses_login))

    def download(self, name: str, folder: Path, report: Callable[[int], None]) -> None:
        """Save the image's blobs in `folder`, each under its hexadecimal digest. `report` gets the bytes so far."""

        def measure() -> int:
            size = measure_folder(folder)
            report(size)
            return size

        login = [] if self.uses_login else ["--src-no-creds"]
        arguments = ["copy", "--quiet", *login, TRANSPORT + name, f"dir:{folder}"]
        self._require_success(name, _run(name, arguments, measure, uses_login=self.uses_login))

    def _inspect(self, name: str, *, uses_login: bool) -> subprocess.CompletedProcess[bytes]:
        login = [] if uses_login else ["--no-creds"]
        return _run(name, ["inspect", "--raw", *login, TRANSPORT + name], lambda: 0, uses_login=uses_login)

    def _require_success(self, name: str, done: subprocess.CompletedProcess[bytes]) -> bytes:
        if done.returncode:
            raise self._explain(name, done.stderr.decode(errors="replace"))
        return done.stdout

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


def _run(
    name: str, arguments: Sequence[str], measure: Callable[[], int], *, uses_login: bool
) -> subprocess.CompletedProcess[bytes]:
    environment = dict(os.environ)
    with contextlib.ExitStack() as stack:
        if not uses_login:
            environment |= stack.enter_context(_hide_logins())
        process = stack.enter_context(_start(name, arguments, environment))
        try:
            output, log = _await_exit(name, process, measure)
        finally:
            process.kill()
    return subprocess.CompletedProcess(arguments, process.returncode, output, log)


@contextlib.contextmanager
def _hide_logins() -> Iterator[dict[str, str]]:
    """Yield the variables that give skopeo a temporary home with the user's settings, but without any login.

    Even with --no-creds, skopeo logs in to a mirror of the registry, and its versions look for logins in different
    files. A private image would then pass for a public one, and be sent to providers without the user's consent.
    """
    home = Path(os.path.abspath(os.path.expanduser("~")))
    with contextlib.ExitStack() as stack:
        try:
            top = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-skopeo-")))
            _link_settings(home / ".config", top / ".config")
            _link_settings(Path(os.environ.get("XDG_CONFIG_HOME") or home / ".config").absolute(), top / "xdg")
            (top / ".local").symlink_to(home / ".local")  # it has the signatures that policy.json may require
        except OSError as error:
            raise world_error(error, Path(tempfile.gettempdir()), "preparing skopeo's settings in") from None
        yield {
            "HOME": str(top),
            "XDG_CONFIG_HOME": str(top / "xdg"),
            "XDG_RUNTIME_DIR": str(top),
            "DOCKER_CONFIG": str(top / "no-logins"),
            "REGISTRY_AUTH_FILE": str(top / "no-logins"),
        }


def _link_settings(source: Path, target: Path) -> None:
    """Link skopeo's settings from one configuration directory into a new one, and turn credential helpers off there."""
    drop_ins = Path("containers/registries.conf.d")
    (target / drop_ins).mkdir(parents=True)
    for setting in source.glob("containers/*"):
        if setting.name not in ("auth.json", drop_ins.name):
            (target / "containers" / setting.name).symlink_to(setting)
    for setting in (source / drop_ins).glob("*"):
        (target / drop_ins / setting.name).symlink_to(setting)
    # skopeo reads these files in the order of their names, and the last value counts.
    (target / drop_ins / "~~no-logins.conf").write_text('credential-helpers = ["containers-auth.json"]\n')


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
