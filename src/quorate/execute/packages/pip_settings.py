"""Reads the settings of pip, for the client that locks packages and for the provider that fetches them."""

from __future__ import annotations

import configparser
import os
import sys
from collections.abc import Mapping

from quorate.errors import WorldError

CERTIFICATE_FIX = "set SSL_CERT_FILE to a file with the issuer's certificate"


def read_pip_options() -> dict[str, str]:
    """Return pip's options by their long names, with pip's documented precedence (`pip config list` would take half a
    second). Raises WorldError if a file cannot be parsed, because ignoring it could select another index."""
    sections: dict[str, dict[str, str]] = {"global": {}, "install": {}, "download": {}}
    for path in _list_pip_files():
        parser = configparser.RawConfigParser(strict=False)
        try:
            parser.read(path)
        except (configparser.Error, UnicodeError):
            raise WorldError(
                "pip's configuration file cannot be parsed",
                field="pip.conf",
                fix="find the file with `pip config debug`, and correct it",
            ) from None
        for section in filter(parser.has_section, sections):
            sections[section] |= {_normalise(name): value for name, value in parser.items(section)}
    variables = {_normalise(name[4:]): value for name, value in os.environ.items() if name.startswith("PIP_")}
    bundle = {"cert": os.environ.get("REQUESTS_CA_BUNDLE") or os.environ.get("CURL_CA_BUNDLE") or ""}
    layers = (bundle, *sections.values(), variables)
    options = {name: value for layer in layers for name, value in layer.items() if value}
    return options | {name: os.path.expanduser(options[name]) for name in ("cert", "client-cert") if name in options}


def list_certificates(pip_options: Mapping[str, str], variables: Mapping[str, str]) -> tuple[str, ...]:
    """Return the certificate files and directories that pip or uv trusts. Like uv, ignore a missing bundle."""
    requests_bundle = variables.get("REQUESTS_CA_BUNDLE") or variables.get("CURL_CA_BUNDLE", "")
    bundles = filter(os.path.exists, (requests_bundle, variables.get("SSL_CERT_FILE", "")))
    return tuple(dict.fromkeys(filter(None, (pip_options.get("cert"), *bundles))))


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
