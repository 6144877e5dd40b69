"""The tags of the wheels that the runtime native can run."""

from __future__ import annotations

import functools

from packaging import tags


@functools.cache
def supported_tags() -> tuple[tags.Tag, ...]:
    """The tags of the wheels that run in the root, the best first."""
    glibcs = [*(f"_2_{minor}" for minor in range(34, 4, -1)), "2014", "2010", "1"]
    platforms = [*(f"manylinux{glibc}_x86_64" for glibc in glibcs), "linux_x86_64"]
    return (*tags.cpython_tags((3, 13), ["cp313"], platforms), *tags.compatible_tags((3, 13), "cp313", platforms))
