"""Takes the pictures that a script shows, and leaves them in the working folder as figure-1.png, figure-2.png..."""

import os
import sys

from . import FIGURES, FOLDER

VIEWS_MAX = 20
"""Of a window that changes while the script goes on. Its last view comes back too."""
KEEPS_CHANGING = f"a figure keeps changing; its first {VIEWS_MAX} views and its last come back"
bbox: "str | None" = None
"""What a picture shows of its figure, in matplotlib's words. A notebook crops it."""
_count = 0


def deliver(png: bytes) -> None:
    """Gets each picture. A notebook replaces this function."""
    keep(png, "png")


def keep(content: bytes, suffix: str) -> None:
    global _count
    _count += 1
    name = f"{_count:09}"
    if sys.modules[__package__].is_worker:  # workers have no order, so the content gives one
        name = f"worker-{__import__('zlib').crc32(content)}-{os.getpid()}-{name}"
    os.makedirs(FIGURES, exist_ok=True)
    with open(f"{FIGURES}/{name}.{suffix}", "wb") as file:
        file.write(content)


def name_all() -> None:
    """Only at the end is it known which names the script takes, and until then it must not find these files."""
    os.makedirs(FOLDER, exist_ok=True)
    taken, number = os.listdir(FOLDER), 0
    for kept in sorted(os.listdir(FIGURES)):
        number += 1
        while (name := f"figure-{number}.{kept.partition('.')[2]}") in taken:
            number += 1
        os.rename(f"{FIGURES}/{kept}", os.path.join(FOLDER, name))


def say(line: str) -> None:
    print("quorate:", line, file=sys.stderr)
