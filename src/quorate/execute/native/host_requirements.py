"""Checks whether a machine can run the native runtime."""

from __future__ import annotations

import os

from quorate.errors import UnsupportedMachine

VARIABLE = "QUORATE_NATIVE"
_MAKERS = {"AuthenticAMD": "amd", "GenuineIntel": "intel"}


def is_hidden() -> bool:
    return os.environ.get(VARIABLE) == "off"


def lack(*, is_own: bool = False) -> UnsupportedMachine | None:
    """Return why this machine cannot run the native runtime, as far as static checks can tell, or None.

    The user's own runs (`is_own`) need no namespaces. The error may be cached, so raise only a copy.
    """
    from quorate.execute.runtimes.folder import find_runtimes_folder  # not needed just to submit a job
    from quorate.execute.sandbox import backend, host_requirements

    if is_hidden():
        return UnsupportedMachine(f"{VARIABLE} is off", fix="unset it")
    if problem := host_requirements.diagnose_platform():
        return UnsupportedMachine(problem, fix="use the runtime python")
    chosen = backend.choose_own_backend() if is_own else None
    if chosen and chosen.name == backend.MACHINE:
        fix = "unset it" if backend.VARIABLE in chosen.reason else "use a machine that allows one of them"
        return UnsupportedMachine(f"{chosen.reason}, and the virtual machine only reruns bundles", fix=fix)
    is_traced = chosen and chosen.name == backend.TRACER
    diagnose = host_requirements.diagnose_folder if is_traced else host_requirements.diagnose_jail_support
    return diagnose(find_runtimes_folder(), "QUORATE_RUNTIMES")


def maker() -> str:
    """Return the vendor of the processor, or an empty string for an unknown one."""
    from quorate.execute.sandbox.host_requirements import describe_processor

    return _MAKERS.get(describe_processor("vendor_id"), "")
