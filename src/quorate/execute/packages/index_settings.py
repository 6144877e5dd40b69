"""Reads where the operator gets wheels from: the settings of pip, with the indexes of uv in front."""

from __future__ import annotations

import configparser
import contextlib
import os
import sys
from pathlib import Path
from typing import NamedTuple

from quorate.execute.packages import pip


class IndexSettings(NamedTuple):
    """The fields have the meanings of pip's options. `links` is `--find-links`."""

    indexes: tuple[str, ...]
    links: tuple[str, ...]
    trusted_hosts: tuple[str, ...]
    proxy: str
    certificate: str
    client_certificate: str


async def read_index_settings(scratch: Path) -> IndexSettings:
    """Return the settings with which `pip.download` would run. uv may write to the folder `scratch`."""
    options = _read_pip_options()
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
    bundle = os.environ.get("REQUESTS_CA_BUNDLE") or os.environ.get("CURL_CA_BUNDLE") or ""
    return IndexSettings(
        indexes=() if has_no_index else tuple(filter(None, indexes)),
        links=tuple(links),
        trusted_hosts=tuple(options.get("trusted-host", "").split()),
        proxy=options.get("proxy", ""),
        certificate=os.path.expanduser(options.get("cert", bundle)),
        client_certificate=os.path.expanduser(options.get("client-cert", "")),
    )


def _read_pip_options() -> dict[str, str]:
    """Apply the order of precedence that pip documents. `pip config list` would cost a start of pip for each wheel."""
    sections: dict[str, dict[str, str]] = {"global": {}, "download": {}}
    for path in _list_pip_files():
        parser = configparser.RawConfigParser()
        with contextlib.suppress(configparser.Error, UnicodeError):
            parser.read(path)
        for section in filter(parser.has_section, sections):
            sections[section] |= {_normalise(name): value for name, value in parser.items(section)}
    variables = {_normalise(name[4:]): value for name, value in os.environ.items() if name.startswith("PIP_")}
    return {name: value for options in (*sections.values(), variables) for name, value in options.items() if value}


def _list_pip_files() -> list[str]:
    named = os.environ.get("PIP_CONFIG_FILE", "")
    if named == os.devnull:
        return []
    shared = [f"{folder}/pip/pip.conf" for folder in (os.environ.get("XDG_CONFIG_DIRS") or "/etc/xdg").split(":")]
    own = ["~/.pip/pip.conf", f"{os.environ.get('XDG_CONFIG_HOME') or '~/.config'}/pip/pip.conf"]
    if sys.platform == "darwin":
        shared.append("/Library/Application Support/pip/pip.conf")
        own.append("~/Library/Application Support/pip/pip.conf")
    own = [] if os.path.exists(named) else [os.path.expanduser(path) for path in own]
    return [*shared, "/etc/pip.conf", *own, f"{sys.prefix}/pip.conf", named]


def _normalise(name: str) -> str:
    return name.lower().replace("_", "-").removeprefix("--")
