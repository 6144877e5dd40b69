"""The native prover of `make prover`. It is built from the sources of the shipped file, and makes the same proofs
faster. It never verifies."""

from __future__ import annotations

import contextlib
import signal
import subprocess
import sys
from pathlib import Path
from typing import Final

from quorate.verify.stark.limits import ProverLimits, watched
from quorate.verify.stark.wire import WireRefusal, fields_in, request_of, text_in

PROGRAM: Final = Path(sys.executable).with_name("quorate-prover")
_ABOUT: Final = ProverLimits(time_ms=10_000)


def is_built_from(sources: bytes, program: Path = PROGRAM) -> bool:
    """False also if there is no such program, or if this processor cannot run it."""
    try:
        return program.exists() and fields_in(native_answer(request_of(["about"]), _ABOUT, program))[:1] == [sources]
    except (OSError, WireRefusal):
        return False


def native_answer(request: bytes, limits: ProverLimits, program: Path = PROGRAM) -> bytes:
    """Raises WireRefusal, RunTimeout or Interrupted. Secrets go through a pipe, where no other user sees them."""
    import resource  # not at the top: a client looks for this program also on a system without the module

    pipe, said = subprocess.PIPE, list[bytes]()
    with subprocess.Popen([program], stdin=pipe, stdout=pipe, stderr=pipe) as process:
        with contextlib.suppress(ProcessLookupError, PermissionError, ValueError):  # it has ended, or has less already
            resource.prlimit(process.pid, resource.RLIMIT_CORE, (0, 0))  # a dump would hold the secrets
            resource.prlimit(process.pid, resource.RLIMIT_DATA, (limits.memory_bytes, limits.memory_bytes))

        def work() -> bytes:
            answer, complaint = process.communicate(request)
            said.append(complaint)
            return answer

        answer = watched(work, process.kill, limits)
    if process.returncode and b"memory allocation of" in said[0]:
        raise WireRefusal("memory", "it has used up its memory")
    if process.returncode == -signal.SIGKILL:
        raise WireRefusal("fault", "it was killed, perhaps because this machine has too little memory")
    if process.returncode:
        raise WireRefusal("fault", text_in(said[0]) or f"it ended with code {process.returncode}")
    return answer
