"""Finds the `cometbft` program, and runs it as a child process that cannot outlive the node."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from quorate.errors import MissingEngine, WorldError
from quorate.model.units import CLOCK_SKEW_MS_MAX

VERSIONS = {"ed25519": "0.38.25", "ml_dsa_65": "0.40.0"}
"""The version to install, by the kind of the validators' keys."""
_ACCEPTED = {"ed25519": ((0, 38, 25), (0, 39, 0)), "ml_dsa_65": ((0, 39, 0), (0, 41, 0))}
"""The oldest accepted version, and the first that is too new. Older versions have published vulnerabilities that a peer
can exploit. Release 0.40.0 reports its version as 0.39.0."""
_RELEASE = re.compile(r"(\d+)\.(\d+)\.(\d+)(?:\+.*)?")
_CLOCK_PANIC = re.compile(rb"\n(?:panic: |E\[[\d|:.-]+\] CONSENSUS FAILURE).{0,300} is too far in the future")
_PANIC_BYTES_MAX = 512
PACKAGE = "github.com/cometbft/cometbft/cmd/cometbft"
LOG_BYTES_MAX = 1 << 20
STOP_S = 3.0  # the wait between SIGTERM and SIGKILL
_ENVIRONMENT = {"GOMAXPROCS": "1"}
"""The ledger is single-threaded, so more engine threads would only add wake-ups."""
# The node has threads, so it must not run Python code between fork and exec. A fresh Python process therefore requests
# SIGKILL on its parent's death (PR_SET_PDEATHSIG), and then execs the engine.
_LAUNCHER = """import ctypes, os, sys
os.umask(0o077)
if ctypes.CDLL(None).prctl(1, 9, 0, 0, 0) == 0 and os.getppid() == int(sys.argv[1]):
    os.execv(sys.argv[2], sys.argv[2:])
"""


def locate_built_engine(key_kind: str = "ed25519") -> Path:
    """Return the path for an engine that Quorate builds. It is outside the cache directory, because a validator needs
    it at each start, and outside QUORATE_HOME, so that it survives a purge."""
    data = os.environ.get("XDG_DATA_HOME") or os.path.expanduser("~/.local/share")
    return Path(data, "quorate-programs", f"cometbft-{VERSIONS[key_kind]}").absolute()


def find_engine(key_kind: str = "ed25519", path: str = "") -> Path:
    """Return the program in QUORATE_COMETBFT, or else the first of an accepted version at `path`, beside Python, in
    PATH, in Go's install directory, or at `locate_built_engine`. Raises MissingEngine."""
    named = os.environ.get("QUORATE_COMETBFT")
    go = os.environ.get("GOBIN") or f"{os.environ.get('GOPATH') or os.path.expanduser('~/go')}/bin"
    installed = [path, f"{Path(sys.executable).parent}/cometbft", "cometbft", f"{go}/cometbft"]
    places = [named] if named else [*installed, str(locate_built_engine(key_kind))]
    problem = f"{named} is not an executable program" if named else "the program cometbft is not installed"
    oldest, too_new = _ACCEPTED[key_kind]
    for found in filter(None, map(shutil.which, places)):
        version = _version(found)
        release = _RELEASE.fullmatch(version)
        if release and oldest <= tuple(map(int, release.groups())) < too_new:
            return Path(found).absolute()
        problem = f"{found} has version {version or 'unknown'}"
    raise MissingEngine(problem, field="cometbft", fix=f"go install {PACKAGE}@v{VERSIONS[key_kind]}")


def _version(program: str) -> str:
    try:
        result = subprocess.run([program, "version"], capture_output=True, timeout=60, stdin=subprocess.DEVNULL)
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return result.stdout[:40].decode(errors="replace").strip()


class EngineProcess:
    """One run of the engine. `ended` resolves to its exit status."""

    def __init__(self, child: asyncio.subprocess.Process, log: Path) -> None:
        self._child = child
        self._log = log
        self._is_clock_behind = False
        self.ended = asyncio.ensure_future(self._keep_log(log))

    @classmethod
    async def start(cls, program: Path, home: Path, log: Path) -> EngineProcess:
        launcher = (sys.executable, "-I", "-S", "-c", _LAUNCHER, str(os.getpid()))
        child = await asyncio.create_subprocess_exec(
            *(*launcher, str(program), "start", "--home", str(home)),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            cwd=home,
            env=_ENVIRONMENT,  # other variables would override its configuration
            start_new_session=True,
        )
        return cls(child, log)

    async def _keep_log(self, log: Path) -> int:
        """Log the engine's output until it exits. Only two files are kept, since anyone can trigger log lines."""
        assert self._child.stdout is not None
        recent = b"\n"
        while text := await self._child.stdout.read(1 << 16):
            recent = recent[-_PANIC_BYTES_MAX:] + text
            if _CLOCK_PANIC.search(recent):
                # The engine survives this panic, but never votes again, even after the clock is corrected.
                self._is_clock_behind = True
                with contextlib.suppress(ProcessLookupError):
                    self._child.kill()
            with contextlib.suppress(OSError), log.open("ab") as file:
                file.write(text)
                if file.tell() > LOG_BYTES_MAX:
                    log.replace(log.with_suffix(".old"))
        return await self._child.wait()

    def failure(self) -> WorldError:
        """Return the error that explains why the engine exited."""
        if self._is_clock_behind:
            message = "the clock of this machine is behind those of the other validators"
            limit = f"{CLOCK_SKEW_MS_MAX // 1000} s"
            return WorldError(message, field="cometbft", limit=limit, fix="set the clock, for example with NTP")
        return WorldError(
            f"CometBFT exited with status {self.ended.result()}", field="cometbft", fix=f"read {self._log}"
        )

    async def stop(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            self._child.terminate()
            await asyncio.wait([self.ended], timeout=STOP_S)
            self._child.kill()
        await asyncio.shield(self.ended)
