"""Reads where the operator gets wheels from: the settings of pip, with the indexes of uv in front."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

from quorate.execute.packages import pip
from quorate.execute.packages.connections import ConnectionSettings, connection_settings
from quorate.execute.packages.pip_settings import read_pip_options


class IndexSettings(NamedTuple):
    """The fields have the meanings of pip's options. `links` is `--find-links`."""

    indexes: tuple[str, ...]
    links: tuple[str, ...]
    connection: ConnectionSettings


async def read_index_settings(scratch: Path) -> IndexSettings:
    """uv may write to the folder `scratch`. Raises WorldError if the settings of pip cannot be read."""
    options = read_pip_options()
    main = options.get("index-url") or await pip.default_index(scratch)
    indexes = [main, *options.get("extra-index-url", "").split()]
    links = options.get("find-links", "").split()
    for line in await pip.indexes_of_uv(scratch):
        option, _, value = line.partition(" ")
        if option == "--index-url":
            indexes = [value]
        elif option == "--extra-index-url":
            indexes.append(value)
        elif option == "--find-links":
            links.append(value)
    has_no_index = options.get("no-index", "").lower() in ("1", "y", "yes", "t", "true", "on")
    return IndexSettings(
        indexes=() if has_no_index else tuple(filter(None, indexes)),
        links=tuple(links),
        connection=connection_settings(options, os.environ),
    )
