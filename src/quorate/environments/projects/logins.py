"""Removes the user name and password from URLs."""

from __future__ import annotations

import re

_LOGIN = re.compile(r"//(?:[^/\s]*@|(?!\[)[^/\s:]*:(?!\d*/)[^\s@]{0,1024}@(?:[^/\s]*@)?)")
_ANY_LOGIN = re.compile(r"//[^/\s:]*:\S{0,1024}@")


def without_login(address: str) -> str:
    """Return the URL without its user name and password, which may contain an unescaped `/`.

    An `@` in the path after a host and port is kept, so that the URL still works.
    """
    return _LOGIN.sub("//", address)


def hide_logins(text: str) -> str:
    """Remove all logins from the text of a message, even a password like `12/34` that resembles a port and path."""
    return without_login(_ANY_LOGIN.sub("//", text))
