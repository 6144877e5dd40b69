"""The compatibility tags of the wheels that the native runtime can run."""

from __future__ import annotations

import functools

from packaging import tags


def abi_tag(python: str = "3.13") -> str:
    """Return the ABI tag of a minor version of CPython. Before 3.8 it ends in `m`, for pymalloc."""
    minor = int(python.partition(".")[2])
    return f"cp3{minor}m" if minor < 8 else f"cp3{minor}"


@functools.cache
def supported_tags(python: str = "3.13") -> tuple[tags.Tag, ...]:
    """Return the tags of the wheels that run in the native runtime with this minor version of CPython, best first."""
    minor = int(python.partition(".")[2])
    glibcs = [*(f"_2_{release}" for release in range(34, 4, -1)), "2014", "2010", "1"]
    platforms = [*(f"manylinux{glibc}_x86_64" for glibc in glibcs), "linux_x86_64"]
    return (
        *tags.cpython_tags((3, minor), [abi_tag(python)], platforms),
        *tags.compatible_tags((3, minor), f"cp3{minor}", platforms),
    )
