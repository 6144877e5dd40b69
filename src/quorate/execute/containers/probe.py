"""The self-test for containers. Its image has programs of this machine."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.execute.containers.packing import layer_of_programs, oci_archive
from quorate.execute.containers.task import PINNED_PROCESSOR, ContainerTask, container_entry
from quorate.execute.containers.tree import WORK
from quorate.execute.engine import Limits
from quorate.execute.pins.pinning import pins_digest
from quorate.execute.sandbox.probe import SHELL
from quorate.model.program import CONTAINER, PINNED_CONTAINER
from quorate.model.units import MIB
from quorate.model.workspace import NO_WORKSPACE

STARTED_S = 1_700_000_000
IN_IMAGE_FOLDER = f"[ -x sh ] && : > written && [ -e /{WORK}/written ]"
IS_PINNED = f"[ $(date +%s) = {STARTED_S} ] && read -r flags < /proc/self/personality && [ $flags = 00040000 ]"


class ContainerTrial(NamedTuple):
    """The machine has `capability` if the task succeeds."""

    capability: str
    task: ContainerTask


def probe_image() -> bytes:
    return oci_archive([layer_of_programs(SHELL, "/bin/date")], {"config": {"WorkingDir": "/bin"}})


def trials(image: bytes, processor: str) -> list[ContainerTrial]:
    """For what a machine may lack although its walls stand: overlays, and fixed addresses."""
    cases = [(IN_IMAGE_FOLDER, True, b"")]
    if processor == PINNED_PROCESSOR:
        cases += [(IS_PINNED, False, pins_digest()), (f"{IS_PINNED} && {IN_IMAGE_FOLDER}", True, pins_digest())]
    found = []
    for script, in_workdir, pins in cases:
        task = ContainerTask(
            id=b"self-test container",
            module=image,
            digest=blob_digest(image),
            entry=container_entry(processor, in_workdir=in_workdir, pins=pins),
            args=("-c", script),
            limits=Limits(fuel=10**11, memory_bytes=64 * MIB),
            workspace=msgspec.structs.replace(NO_WORKSPACE, name=SHELL),
            started_ms=1000 * STARTED_S,
            is_pinned=bool(pins),
        )
        found.append(ContainerTrial(f"{PINNED_CONTAINER if pins else CONTAINER}:{task.entry}", task))
    return found
