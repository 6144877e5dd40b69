"""Messages between a provider and a supervisor: a process that runs one jail or unpacks one image, and then exits."""

from __future__ import annotations

from typing import TypeAlias

from quorate.execute.engine import Execution, Glimpse
from quorate.execute.frames import Frame, RefusedTask
from quorate.execute.sandbox.backend import JailBackend
from quorate.execute.sandbox.command import NO_HANDLES, JailCommand, JailHandles


class UnpackImage(Frame, frozen=True):
    """The request to unpack a container image into at most `room_bytes` of disk. If the archive is large, `archive` is
    empty, and the file is passed as the descriptor `handles.inputs`."""

    archive: bytes
    room_bytes: int
    is_pinned: bool = False  # prepare the image for the determinism shim
    version: int = 1  # the version of the job's entry, which decides what is added to the image's files
    processor: str = ""  # the processor that the entry names, which selects the image from version 3 on
    handles: JailHandles = NO_HANDLES


class RunCommand(Frame, frozen=True):
    """The request to run a command in a jail.

    `cpu_per_mille` is the share of each core. The descriptors of `handles` are sent before the request, and have other
    numbers in the supervisor.
    """

    command: JailCommand
    backend: JailBackend
    cpu_per_mille: int
    handles: JailHandles = NO_HANDLES


class ImageUnpacked(Frame, frozen=True):
    """The response to `UnpackImage`."""

    disk_bytes: int
    working_folder: str
    scratch_folder: str  # the image's /var/tmp, or ""
    takes_preload: bool  # whether the file that preloads the shim can be added to the image


class JailProgress(Frame, frozen=True, tag="JailNews"):
    """A progress report. `was_held` is true if CPU throttling has noticeably slowed the run."""

    glimpse: Glimpse
    was_held: bool


class CommandEnded(Frame, frozen=True):
    """The response to `RunCommand`."""

    execution: Execution


class SupervisorBroke(Frame, frozen=True):
    """The response after a failure of this machine. `reason` contains no data from the job."""

    reason: str


ToSupervisor: TypeAlias = UnpackImage | RunCommand
FromSupervisor: TypeAlias = ImageUnpacked | JailProgress | CommandEnded | RefusedTask | SupervisorBroke
