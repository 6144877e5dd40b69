"""Removes the user name and password from addresses."""

from __future__ import annotations

import re

_LOGIN = re.compile(r"//(?:[^/\s]*@|(?!\[)[^/\s:]*:(?!\d*/)[^\s@]{0,1024}@(?:[^/\s]*@)?)")
_ANY_LOGIN = re.compile(r"//[^/\s:]*:\S{0,1024}@")


def without_login(address: str) -> str:
    """The address still leads to its file: an `@` in the path after a host and its port stays. A password may have a
    `/` that its owner has not escaped."""
    return _LOGIN.sub("//", address)


def hide_logins(text: str) -> str:
    """For messages. It also removes a password such as `12/34`, which looks like a port and a path."""
    return without_login(_ANY_LOGIN.sub("//", text))
