"""Takes the pictures that a script shows, and leaves them in the working folder as figure-1.png, figure-2.png..."""

import atexit
import os
import posix

from . import FOLDER

bbox: "str | None" = None
"""What a picture shows of its figure, in matplotlib's words. A notebook crops it."""
_shown: list[bytes] = []


def deliver(png: bytes) -> None:
    """Gets each picture. A notebook replaces this function."""
    _shown.append(png)


@atexit.register
def _write() -> None:
    """Only at the end is it known which names the script takes, and until then it must not find these files."""
    number = 0
    while _shown:
        number += 1
        path = os.path.join(FOLDER, f"figure-{number}.png")
        try:
            posix.lstat(path)  # os.lstat would record that the script needs the figures of an earlier run
        except FileNotFoundError:
            with open(path, "wb") as file:
                file.write(_shown.pop(0))
