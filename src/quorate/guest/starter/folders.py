"""Makes the folders that the user has, and in which no file of the job lies."""

import os


def begin(paths: "list[str]") -> None:
    for path in paths:
        os.makedirs(path, exist_ok=True)
