"""The messages between the host and the *agent*, which here is the init process of the virtual machine.

The host's messages are pickled. The machine runs untrusted code, so its messages are bounded and strictly decoded.
"""

from __future__ import annotations

from typing import NamedTuple, TypeAlias

from quorate.execute.engine import Execution, Task
from quorate.execute.frames import Frame
from quorate.execute.packages.file_store import PinnedPackage
from quorate.model.units import MIB

PIECE_BYTES = MIB


class Order(NamedTuple):
    """A task, and all package files that it may need. Time limits are multiplied by `slowdown`."""

    task: Task
    packages: tuple[PinnedPackage, ...]
    now_s: float  # the Unix time to which the virtual machine sets its clock
    slowdown: int


class Started(Frame, frozen=True):
    """The kernel has booted."""


class Ready(Frame, frozen=True):
    """The agent is waiting for an order and has not touched the disk, so the host can take a snapshot."""


class Note(Frame, frozen=True):
    text: str


class NeedPackage(Frame, frozen=True):
    """A request for the bytes of the order's package at index `place`."""

    place: int


class NeedInput(Frame, frozen=True):
    """A request for the bytes of the task's local file at index `place`."""

    place: int


class ResultPiece(Frame, frozen=True):
    """The next bytes of a large result."""

    path: str
    content: bytes


class Ended(Frame, frozen=True):
    execution: Execution


class Failed(Frame, frozen=True):
    message: str
    fix: str


FromAgent: TypeAlias = Started | Ready | Note | NeedPackage | NeedInput | ResultPiece | Ended | Failed
