"""Checks whether a rerun may differ only because the processors compute some instructions differently."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Sequence
from pathlib import Path

import msgspec

from quorate.bundle.format import Instructions
from quorate.bundle.signatures import Signer
from quorate.client.local.local_run import open_own_engine
from quorate.client.local.places import HERE, Place
from quorate.errors import WorldError
from quorate.execute.native import host_requirements
from quorate.execute.native.own_tasks import make_processor_task
from quorate.execute.sandbox.backend import TRACER, choose_own_backend
from quorate.files.replacement import open_replacement
from quorate.files.user_cache import cache_folder

KINDS = {
    "nan": "operations on two NaNs, such as R's NA and NaN",
    "x87": "functions of long double numbers",
    "estimates": "the estimates that -Ofast and fastmath use",
}
NAN_OF_PROCESSORS = "9e0a8a29"
"""The checksum of the NaN test on real processors. x86 specifies these results, so only an emulator differs."""
_VENDORS = {"amd": "AMD", "intel": "Intel"}


async def measure_instructions(place: Place = HERE) -> Instructions:
    """Run the processor test at `place`, and return a checksum for each of the `KINDS`. Raises a QuorateError."""
    if place.cluster and place.cluster.processors:  # A separate test job would wait in the cluster's queue.
        done = place.cluster.processors[-1]
    else:
        async with open_own_engine(place) as engine:
            done = await engine.run(make_processor_task())
    with contextlib.suppress(msgspec.MsgspecError):
        return msgspec.convert(
            dict(zip(KINDS, done.output.decode(errors="replace").split(), strict=False)), Instructions
        )
    raise WorldError(f"the test of this processor ended with {done.failure or done.status}", fix="run quorate doctor")


async def recall_instructions(place: Place) -> Instructions:
    """Return the result of `measure_instructions`, cached until the machine restarts."""
    if place.cluster:  # A compute node may have another processor than this machine.
        return await measure_instructions(place)
    boot = hashlib.sha256(Path("/proc/sys/kernel/random/boot_id").read_bytes()).hexdigest()[:32]
    stored = cache_folder() / "native-tested" / f"instructions-{boot}"
    with contextlib.suppress(OSError, msgspec.MsgspecError):
        return msgspec.json.decode(stored.read_bytes(), type=Instructions)
    measured = await measure_instructions(place)
    with contextlib.suppress(OSError), open_replacement(stored) as file:
        file.write(msgspec.json.encode(measured))
    return measured


def name_used_sandbox(place: Place) -> str:
    """Return the name of the sandbox that ran the scripts at `place`. Of several, prefer the tracer (no namespaces)."""
    used = place.cluster.sandboxes if place.cluster else {choose_own_backend().name}
    return TRACER if TRACER in used else min(used, default="")


def describe_doubt(
    own: Instructions, recorded: Instructions | None, signers: Sequence[Signer], place: Place = HERE
) -> str:
    """Return why the processor could explain a rerun's different result, or an empty string if it could not.

    A bundle of format 1 has no `recorded` checksums, so the processor vendor in its signatures is compared instead.
    """
    is_emulated = own.nan != NAN_OF_PROCESSORS
    vendor = next((one.processor for one in signers if one.action == "made" and one.processor), "")
    if recorded:
        kinds = [name for name in KINDS if getattr(own, name) != getattr(recorded, name)]
    else:
        is_other_vendor = vendor and (place.cluster or vendor != host_requirements.maker())
        kinds = list(KINDS) if is_emulated else ["x87", "estimates"] if is_other_vendor else []
    if not kinds:
        return ""
    author = f"the author's {_VENDORS[vendor]} processor" if vendor else "the author's processor"
    text = f"this {'emulator' if is_emulated else 'processor'} differs from {author} in"
    return (
        f"{text} {'; '.join(KINDS[name] for name in kinds)}. Only a rerun on a processor like the author's can decide"
    )
