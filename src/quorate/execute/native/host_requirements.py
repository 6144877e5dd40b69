"""The check that a machine can run the native lane."""

from __future__ import annotations

import os
import platform
import re
import sys
from functools import cache
from pathlib import Path

VARIABLE = "QUORATE_NATIVE"
LEVEL_3 = ("avx", "avx2", "bmi1", "bmi2", "f16c", "fma", "abm", "movbe", "xsave", "aes", "pclmulqdq")
_MAKERS = {"AuthenticAMD": "amd", "GenuineIntel": "intel"}


def is_hidden() -> bool:
    return os.environ.get(VARIABLE) == "off"


def lack() -> str:
    """Why this machine cannot run the lane, as far as it shows without a run. Empty if nothing is missing."""
    from quorate.execute.runtimes.folder import find_runtimes_folder  # a client that only sends a job needs neither
    from quorate.execute.sandbox.host_requirements import diagnose_jail_support

    if is_hidden():
        return f"{VARIABLE} is off; fix: unset it"
    if sys.platform != "linux" or platform.machine() != "x86_64":
        return "the native runtime needs Linux on x86-64; fix: use the runtime python"
    if missing := [flag for flag in LEVEL_3 if flag not in _of_processor("flags").split()]:
        return f"this processor lacks {missing[0]}; fix: use one of level x86-64-v3, or the runtime python"
    return diagnose_jail_support(find_runtimes_folder(), "QUORATE_RUNTIMES")


def maker() -> str:
    """Empty for an unknown one."""
    return _MAKERS.get(_of_processor("vendor_id"), "")


@cache
def _of_processor(name: str) -> str:
    found = re.search(rf"(?m)^{name}\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return found[1] if found else ""
