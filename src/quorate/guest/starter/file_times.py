"""Gives the files the times of change that they have on the user's machine."""

import os

from .working_folder import place


def begin(times_ns: dict[str, int]) -> None:
    # A real file system stamps ctime by itself, and so at least keeps the order.
    for path in sorted(times_ns, key=times_ns.__getitem__):
        if os.path.exists(place(path)):
            os.utime(place(path), ns=(times_ns[path], times_ns[path]))
