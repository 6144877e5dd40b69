"""Models: the program is an ONNX graph, and its input and output are `Tensors`. `execute/models/` runs them."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from quorate.errors import ContradictoryOptions, InvalidField
from quorate.execute.engine import PURE, Task
from quorate.execute.kind import Guest, ProgramKind
from quorate.execute.models.task import MODEL, ModelTask
from quorate.model.job import JobCore
from quorate.model.program import Program
from quorate.model.runs.tensors import TENSORS
from quorate.model.sentences.sentence_wording import SHOWN

OPEN = SHOWN["unsealed_model"]  # the warning that nodes can keep the weights of an unsealed model
TIME = "A model is billed by the processor time that its provider reports."


class ModelKind(ProgramKind):
    """An ONNX model. Its self-test is in `execute/models/selftest.py`."""

    word = MODEL
    slot_group = "warm workers"
    suffix = ".onnx"
    profiles = (PURE,)
    runs_in_enclave = True
    any_engine = True
    other_engines = "A model may give other last digits on another processor, or with another version of onnxruntime."
    caveats = (OPEN, TIME)
    differs = "gives last digits that depend on the processor"  # why results vary; completes "a model ..."
    instead_of_votes = "--proof spot; for a vote, quorate run and the client in Python send a model as a native job"

    def require_options(self, core: JobCore) -> None:
        for field, is_set, reason in (
            ("array", core.is_array, "cannot run as an array job: it accepts many inputs as the rows of one array"),
            ("arguments", core.arguments, "accepts no arguments"),
            ("dependencies", core.program.dependencies, "cannot link dependencies"),
            ("tier", core.program.wasm_tier != "none", "has no WebAssembly tier"),
        ):
            if is_set:
                raise ContradictoryOptions(f"a model {reason}", field=field, fix="omit this option")
        for field, media in (("input-type", core.input_media), ("output-type", core.output_media)):
            if media != TENSORS:
                raise InvalidField(
                    f"the media type {media or 'none'} cannot be used for a model", field=field, limit=TENSORS
                )

    def count_sealable(self, program: Program, output_media: str) -> int:
        return len(program.modules)

    def is_repeatable(self, program: Program) -> bool:
        return False

    def compared(self, program: Program) -> str:
        return "all numbers of the output; floats may be off by a thousandth of the largest (float16: a fiftieth)"

    def how_to_offer(self, program: Program, offered: Collection[str]) -> tuple[str, str]:
        return "no provider runs models", "run pip install 'quorate[models]' on the providers, and restart them"

    def task(self, key: bytes, core: JobCore, guest: Guest) -> Task:
        self.require_options(core)  # do not rely on the requester's node to have checked
        return ModelTask(**msgspec.structs.asdict(super().task(key, core, guest)))
