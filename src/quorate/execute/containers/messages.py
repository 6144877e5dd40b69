"""What a provider and a warden say to each other. A warden gets one order, and ends after its answer."""

from __future__ import annotations

from typing import TypeAlias

from quorate.execute.containers.task import ContainerTask
from quorate.execute.engine import Execution, Glimpse
from quorate.execute.frames import Frame, RefusedTask


class UnpackImage(Frame, frozen=True):
    archive: bytes
    room_bytes: int


class RunContainer(Frame, frozen=True):
    """The task comes without its image, which is the warden's working folder. `cpu_per_mille` is the share of each of
    its cores."""

    task: ContainerTask
    bubblewrap: str
    cpu_per_mille: int


class ImageUnpacked(Frame, frozen=True):
    disk_bytes: int


class ContainerNews(Frame, frozen=True):
    glimpse: Glimpse
    was_held: bool


class ContainerEnded(Frame, frozen=True):
    execution: Execution


class WardenBroke(Frame, frozen=True):
    """This machine failed. `reason` names nothing of the job."""

    reason: str


ToWarden: TypeAlias = UnpackImage | RunContainer
FromWarden: TypeAlias = ImageUnpacked | ContainerNews | ContainerEnded | RefusedTask | WardenBroke
