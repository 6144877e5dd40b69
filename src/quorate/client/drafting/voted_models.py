"""Turns a model's job into a native job, where onnxruntime is deterministic, so that providers can vote on it. The
model is sent as a dependency, so it is transferred once and the receipt has its digest."""

from __future__ import annotations

from dataclasses import replace
from importlib.resources import files

import msgspec

from quorate.client.draft import Draft
from quorate.client.drafting.defaults import preparation_ms
from quorate.client.results.array_elements import packed, with_workspace
from quorate.errors import ContradictoryOptions, Fix, Options, PolicyRefused
from quorate.execute.functions.catalogue import wheel_lock
from quorate.execute.native.program import native_program
from quorate.model.demands import KNOWN_SEED
from quorate.model.locks.wheel_lock import WheelLock
from quorate.model.runs.tensors import Tensors
from quorate.model.runs.workspace import PACKAGES, RUN_INPUT, RunFile, Workspace
from quorate.model.serialization.codec import decode

SCRIPT = "native_script.py"
WHEELS = ("cbor2", "numpy", "onnxruntime")


def native_draft(draft: Draft) -> Draft:
    """Return the draft as a native job that runs the model. Raises a UserError."""
    vote = draft.vote
    assert vote is not None
    assert draft.model is not None
    if draft.privacy:
        message = (
            "a vote on a model needs the runtime native, which does not support the privacy tier "
            f"{','.join(draft.privacy)}"
        )
        raise ContradictoryOptions(message, field="proof", fix="omit --proof and --replication")
    if vote.is_random and KNOWN_SEED not in draft.demands.allow:
        message = "the model draws random numbers, and to be compared, each of its jobs would have to draw the same"
        alone = Fix("have one provider run it unchecked with ", Options(proof="trust"))
        raise PolicyRefused(message, fix=Fix(alone, ", or accept that with ", Options(allow=[KNOWN_SEED])))
    pinned = wheel_lock("onnx").wheels  # providers that sell a model have these already
    program, lock = native_program(WheelLock(wheels=tuple(wheel for wheel in pinned if wheel.package in WHEELS)))
    more_ms = 0 if vote.has_named_clock else preparation_ms(program, lock)
    return replace(
        draft.with_longer_transfer(more_ms),
        program=msgspec.structs.replace(program, dependencies=(draft.program.digest,)),
        module=lock,
        dependencies=(draft.module,),
        input=_run_input(draft),
        input_media=RUN_INPUT,
        usual_proof=None,
        model=msgspec.structs.replace(draft.model, one_in=0),
        limits=msgspec.structs.replace(draft.limits, memory_bytes=draft.limits.memory_bytes + vote.more_memory_bytes),
        vote=None,
    )


def _run_input(draft: Draft) -> bytes:
    tensors = decode(draft.input, Tensors).tensors
    header = msgspec.json.encode([(tensor.name, tensor.dtype, tensor.shape) for tensor in tensors])
    stdin = b"".join((header, b"\n", *(tensor.data for tensor in tensors)))
    script = RunFile(PACKAGES + SCRIPT, files("quorate.execute.models").joinpath(SCRIPT).read_bytes())
    workspace = Workspace(name=script.path, environment=(), files=(script,), data=())
    return with_workspace(packed(draft.private, [stdin]), workspace, (draft.program.digest.hex(),))
