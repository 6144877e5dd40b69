"""Gives uv the indexes, proxies and certificates that the user has set up for pip."""

from __future__ import annotations

import configparser
import os
import re
import subprocess
import sys
from functools import cache
from pathlib import Path

from quorate.errors import WorldError

UV_S = 300
VARIABLES = {
    "index-url": "UV_INDEX_URL",
    "extra-index-url": "UV_EXTRA_INDEX_URL",
    "default-index": "UV_DEFAULT_INDEX",
    "index": "UV_INDEX",
    "exclude-newer": "UV_EXCLUDE_NEWER",
    "index-strategy": "UV_INDEX_STRATEGY",
    "trusted-host": "UV_INSECURE_HOST",
    "cert": "SSL_CERT_FILE",
    "client-cert": "SSL_CLIENT_CERT",
    "proxy": "ALL_PROXY",
}
"""Addresses may hold passwords, so they stay out of the command line."""


def pip_options() -> list[str]:
    """uv does not read pip's settings, and asking pip takes half a second. The variables of uv count for more."""
    user = os.environ.get("XDG_CONFIG_HOME") or "~/.config"
    folders = ("/etc/xdg/pip", "/etc", "~/.pip", "~/Library/Application Support/pip", f"{user}/pip", sys.prefix)
    named = os.environ.get("PIP_CONFIG_FILE", "")
    parser = configparser.RawConfigParser(strict=False)
    try:
        parser.read([] if named == os.devnull else [*(os.path.expanduser(f"{one}/pip.conf") for one in folders), named])
    except (configparser.Error, UnicodeError):
        raise WorldError("it cannot be read", field="pip.conf", fix="see `pip config debug`") from None
    items = [item for name in ("global", "install", "download") if name in parser for item in parser.items(name)]
    items += [(name.removeprefix("PIP_"), text) for name, text in os.environ.items() if name.startswith("PIP_")]
    found = {name.lower().replace("_", "-"): text for name, text in items}
    names = [*(name for name, variable in VARIABLES.items() if variable not in os.environ), "find-links", "no-index"]
    return [f"--{name}={value}" for name in names for value in found.get(name, "").split()]


@cache
def public_index() -> str:
    """Return the address that uv and pip use if nothing is set up."""
    from uv import find_uv_bin

    command = [find_uv_bin(), "pip", "compile", "-", "--offline", "--no-config", "--no-header", "--emit-index-url"]
    variables = {name: text for name, text in os.environ.items() if not name.startswith("UV_")}
    done = subprocess.run(
        [*command, f"--python={sys.executable}"], input=b"", env=variables, capture_output=True, timeout=UV_S
    )
    return "".join(re.findall(r"--index-url (\S+)", done.stdout.decode()))


def current_address(index: str) -> str:
    """Old projects name the public index by its former host, which had one more label."""
    shorter = index.replace(".python.", ".")
    return public_index() if shorter != index and is_same_index(shorter, public_index()) else index


def is_same_index(one: str, other: str) -> bool:
    """The scheme and a password do not count."""
    return len({re.sub(r"^\w+://([^/]*@)?", "", address).rstrip("/") for address in (one, other)}) == 1


def is_public_index(address: str) -> bool:
    return is_same_index(current_address(address), public_index())


def uv_settings(options: list[str]) -> tuple[dict[str, str], list[str]]:
    """The options as variables of uv, and as lines of a requirements file."""
    variables: dict[str, str] = {}
    lines = []
    for name, _, value in (option.removeprefix("--").partition("=") for option in options):
        if name in ("extra-index-url", "index", "trusted-host"):
            value = f"{variables.get(VARIABLES[name], '')} {value}".strip()
        if name in VARIABLES:
            variables[VARIABLES[name]] = value
        elif name == "find-links" and ("://" in value or os.path.exists(value)):  # pip ignores one that is missing
            lines.append(f"--find-links {value if '://' in value else Path(value).absolute().as_uri()}")
        elif name == "no-index" and value.lower() not in ("0", "false", "no", "off"):
            lines.append("--no-index")
    return variables, lines
