"""Tells the script of several cores, since `cpu_count() - 1` is a usual size of a pool. Libraries keep the true
number: they would start threads that cannot take turns."""

import os
import sys

from . import PACKAGES
from .for_threading import LACKS_THREADS

CORES = 4


def begin(_: None) -> None:
    if LACKS_THREADS:
        vars(os).update({name: cpu_count for name in ("cpu_count", "process_cpu_count") if hasattr(os, name)})
        vars(os).setdefault("sched_getaffinity", lambda pid: set(range(cpu_count(2))))


def cpu_count(depth: int = 1) -> int:
    caller = sys._getframe(depth).f_globals
    return 1 if caller.get("__name__") == "os" or caller.get("__file__", "").startswith(("/usr/", PACKAGES)) else CORES
