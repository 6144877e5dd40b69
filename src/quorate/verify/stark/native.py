"""Runs the native prover that `make prover` builds from the same sources as the shipped WebAssembly prover.

It produces the same proofs faster, and is never used for verification.
"""

from __future__ import annotations

import contextlib
import signal
import subprocess
import sys
from pathlib import Path
from typing import Final

from quorate.verify.stark.limits import ProverLimits, run_with_watchdog
from quorate.verify.stark.wire import WireRefusal, decode_printable, decode_response, encode_request

PROGRAM: Final = Path(sys.executable).with_name("quorate-prover")
_ABOUT: Final = ProverLimits(time_ms=10_000)  # for the request "about", which returns the digest of the sources


def is_built_from(sources: bytes, program: Path = PROGRAM) -> bool:
    """Return whether the native prover exists, runs on this processor, and was built from sources with this digest."""
    try:
        return program.exists() and decode_response(run_native_prover(encode_request(["about"]), _ABOUT, program))[
            :1
        ] == [sources]
    except (OSError, WireRefusal):
        return False


def run_native_prover(request: bytes, limits: ProverLimits, program: Path = PROGRAM) -> bytes:
    """Send an encoded request to a new native prover process, and return its encoded response.

    Secrets go through a pipe, where no other user can see them. Raises WireRefusal, RunTimeout or Interrupted.
    """
    import resource  # imported late, because clients also import this file on systems without `resource`

    pipe = subprocess.PIPE
    error_output = list[bytes]()
    with subprocess.Popen([program], stdin=pipe, stdout=pipe, stderr=pipe) as process:
        # The process may have exited, or may already have a lower limit.
        with contextlib.suppress(ProcessLookupError, PermissionError, ValueError):
            resource.prlimit(process.pid, resource.RLIMIT_CORE, (0, 0))  # a core dump would contain the secrets
            resource.prlimit(process.pid, resource.RLIMIT_DATA, (limits.memory_bytes, limits.memory_bytes))

        def work() -> bytes:
            response, stderr = process.communicate(request)
            error_output.append(stderr)
            return response

        response = run_with_watchdog(work, process.kill, limits)
    if process.returncode and b"memory allocation of" in error_output[0]:
        raise WireRefusal("memory", "the prover exceeded its memory limit")
    if process.returncode == -signal.SIGKILL:
        raise WireRefusal("fault", "the prover was killed, perhaps because this machine has too little memory")
    if process.returncode:
        raise WireRefusal(
            "fault", decode_printable(error_output[0]) or f"the prover exited with code {process.returncode}"
        )
    return response
