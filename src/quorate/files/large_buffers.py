"""Lets a process that transfers large files reuse its freed buffers."""

from __future__ import annotations

import sys

from quorate.model.units import MIB

_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3


def reuse_large_buffers() -> None:
    """Make glibc keep up to 64 MiB of freed memory. Other C libraries are not affected.

    Otherwise it returns each freed chunk of 4 MiB to the kernel, which must map and clear every page of the next one.
    glibc chooses the same thresholds by itself once a block of 32 MiB has been freed, so they also suit a user's
    program that imports the client.
    """
    import ctypes  # imported here, because most commands transfer no large file

    if sys.platform == "linux" and (set_option := getattr(ctypes.CDLL(None), "mallopt", None)):
        set_option(_M_MMAP_THRESHOLD, 32 * MIB)
        set_option(_M_TRIM_THRESHOLD, 64 * MIB)
