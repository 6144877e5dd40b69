"""Takes the pictures that a script shows, and leaves them in the working folder as figure-1.png, figure-2.png..."""

import os
import sys

from . import FIGURES, FOLDER

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

VIEWS_MAX = 20
"""Of a window that changes while the script goes on. Its last view comes back too."""
KEEPS_CHANGING = f"a figure keeps changing; its first {VIEWS_MAX} views and its last come back"
bbox: "str | None" = None
"""What a picture shows of its figure, in matplotlib's words. A notebook crops it."""
display: "Any" = None
"""In a notebook, its function `display`."""
inline_backend = ""
"""In a notebook on IPython, the module that matplotlib uses in place of one with windows."""
_OF_EARLIER_STEP = "-"
"""It sorts before all other names."""
_count = 0


def deliver(png: bytes) -> None:
    """Gets each picture. A notebook replaces this function."""
    keep(png, "png")


def keep(content: bytes, suffix: str) -> None:
    global _count
    _count += 1
    name = f"{_count:09}"
    is_worker = sys.modules[__package__].is_worker
    if is_worker and _is_command():  # a shell starts its commands in order
        name = f"command-{os.getpid():09}-{name}"
    elif is_worker:  # workers have no order, so the content gives one
        name = f"worker-{__import__('zlib').crc32(content)}-{os.getpid()}-{name}"
    os.makedirs(FIGURES, exist_ok=True)
    with open(f"{FIGURES}/{name}.{suffix}", "wb") as file:
        file.write(content)


def _is_command() -> bool:
    """Whether no Python stands between this process and the one that runs the steps."""
    pythons, process = 0, "self"
    try:
        while True:
            with open(f"/proc/{process}/stat", "rb") as file:
                process = file.read().rpartition(b")")[2].split()[1].decode()
            if int(process) <= 1:
                return pythons == 1
            pythons += os.path.basename(os.readlink(f"/proc/{process}/exe")).startswith("python")
    except OSError:  # a parent has just ended
        return False


def end_step(number: int) -> None:
    """Put the pictures of this step behind those of the earlier steps."""
    for name in os.listdir(FIGURES):
        if not name.startswith(_OF_EARLIER_STEP):
            os.rename(f"{FIGURES}/{name}", f"{FIGURES}/{_OF_EARLIER_STEP}{number:03}-{name}")


def name_all() -> None:
    """Only at the end is it known which names the script takes, and until then it must not find these files."""
    os.makedirs(FOLDER, exist_ok=True)
    taken, number = os.listdir(FOLDER), 0
    for kept in sorted(os.listdir(FIGURES)):
        number += 1
        suffix = kept.partition(".")[2]
        while f"figure-{number}.{suffix}" in taken:
            number += 1
        os.rename(f"{FIGURES}/{kept}", os.path.join(FOLDER, f"figure-{number}.{suffix}"))


def say(line: str) -> None:
    print("quorate:", line, file=sys.stderr)
