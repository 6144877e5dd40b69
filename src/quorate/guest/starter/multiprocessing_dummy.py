"""`multiprocessing.dummy`: the names of `multiprocessing`, for threads."""

import queue
import sys
import threading
from types import SimpleNamespace

from . import pools, processes

Pool, Process, current_process = pools.ThreadPool, threading.Thread, threading.current_thread
Queue = JoinableQueue = queue.Queue


def Manager() -> object:  # noqa: N802
    return SimpleNamespace(**vars(sys.modules[__name__]), list=list, dict=dict, Namespace=SimpleNamespace)


def __getattr__(name: str) -> object:
    return getattr(processes, name)
