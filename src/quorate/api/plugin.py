"""`ApiPlugin`: the endpoints and handlers that an optional product adds to the API."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AsyncExitStack
from types import ModuleType
from typing import NamedTuple

from quorate.api.endpoints.registry import Handlers
from quorate.home.config import NodeConfig
from quorate.node.node import Node


class ApiPlugin(NamedTuple):
    modules: tuple[ModuleType, ...]
    """The modules that declare the product's endpoints and their access checks."""
    add_handlers: Callable[[Node, Handlers], None] | None = None
    """Runs after the core handlers are built, even in a simulated node."""
    start: Callable[[NodeConfig, Handlers, AsyncExitStack], None] | None = None
    """Adds the handlers that need the files or sockets of a real process. The stack is closed with the API."""
