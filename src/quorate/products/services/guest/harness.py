"""What members call."""

from __future__ import annotations

import importlib
import os
import random
import sys
from typing import Any

from . import failures, wsgi

_app: Any = None


def _named(entry: str) -> Any:
    name, _, expression = entry.partition(":")
    return eval(expression, vars(importlib.import_module(name)))


def prepare(entry: str, environment: tuple[str, ...]) -> None:
    global _app
    os.environ.update(line.split("=", 1) for line in environment)
    os.chdir("/app")
    sys.path[:0] = [os.path.abspath(one) for one in (*os.environ.get("PYTHONPATH", "").split(":"), ".")]
    sys.stdout = sys.stderr
    try:
        _app = _named(entry)
    except BaseException as fault:
        os.write(1, b"\0" + failures.for_owner(fault).encode())


def start(migrate: str) -> None:
    try:
        if migrate:
            _named(migrate)()
        os.write(1, b"Status: 200\n\n")
    except BaseException as fault:
        os.write(1, b"\0" + failures.for_owner(fault).encode())


def serve(head_bytes: int, body_bytes: int, reply_bytes_max: int) -> None:
    data = os.read(0, head_bytes + body_bytes)
    random.seed(os.urandom(32))
    variables = dict(line.split("=", 1) for line in data[:head_bytes].decode("latin-1").split("\0"))
    try:
        os.write(1, wsgi.call(_app, variables, data[head_bytes:], reply_bytes_max))
    except BaseException as fault:
        os.write(1, b"\0" + failures.for_visitor(fault).encode())
