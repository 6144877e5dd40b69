"""The messages between a provider and a supervisor. A supervisor gets one order, and ends after its answer."""

from __future__ import annotations

from typing import TypeAlias

from quorate.execute.engine import Execution, Glimpse
from quorate.execute.frames import Frame, RefusedTask
from quorate.execute.sandbox.command import NO_HANDLES, JailCommand, JailHandles


class UnpackImage(Frame, frozen=True):
    archive: bytes
    room_bytes: int
    is_pinned: bool = False


class RunCommand(Frame, frozen=True):
    """The path `bubblewrap` is absolute, or relative to the base folder. `cpu_per_mille` is the share of each core.
    The descriptors of `handles` are sent before the order, and get other numbers on the way."""

    command: JailCommand
    bubblewrap: str
    cpu_per_mille: int
    handles: JailHandles = NO_HANDLES


class ImageUnpacked(Frame, frozen=True):
    disk_bytes: int
    working_folder: str


class JailNews(Frame, frozen=True):
    glimpse: Glimpse
    was_held: bool


class CommandEnded(Frame, frozen=True):
    execution: Execution


class SupervisorBroke(Frame, frozen=True):
    """This machine failed. `reason` names nothing of the job."""

    reason: str


ToSupervisor: TypeAlias = UnpackImage | RunCommand
FromSupervisor: TypeAlias = ImageUnpacked | JailNews | CommandEnded | RefusedTask | SupervisorBroke
