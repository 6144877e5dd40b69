"""Lets a native script call a sent file `/NAME`, as earlier releases allowed."""

import os

from . import FOLDER, working_folder


def begin(names: "list[str]") -> None:
    for name in names:
        if os.path.lexists(name) and not os.path.lexists(f"/{name}"):
            os.symlink(f"{FOLDER}/{name}", f"/{name}")
            working_folder.of_system.add(f"/{name}")
