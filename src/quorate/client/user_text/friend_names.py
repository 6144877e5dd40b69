"""Checks the name of a friend (a node that may run jobs here for free or on credit), before it is used in a path."""

import re

from quorate.errors import InvalidField

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}")


def node_named(node: str) -> str:
    if not _NAME.fullmatch(node):
        raise InvalidField(
            f"{node[:40]!a} is not a valid name or id of a node",
            field="node",
            fix="pass a name or an id from quorate network members",
        )
    return node
