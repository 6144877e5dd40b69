"""Runs a model with onnxruntime, on the calling thread. No other module of a node or client may import that package.

From version 1.29 on, importing it starts a telemetry thread, and writes a device id and a database into the home
directory. Only an environment variable that is set before the import prevents this.
"""

from __future__ import annotations

import os
import re
from typing import Any

from quorate.errors import NotAModel, UnsupportedOperator, WrongTensor
from quorate.execute.models.graph_checks import EXPORT_AGAIN, outline_of_model, parsed_model
from quorate.execute.models.numpy_arrays import NamedArrays

os.environ["ORT_DISABLE_TELEMETRY"] = "1"

import onnxruntime

VERSION = f"onnxruntime {onnxruntime.__version__}"
_SILENT = 4  # the log level for fatal errors only
_NO_KERNEL = re.compile(r"Could not find an implementation for (\w+)|No Op registered for (\w+)")
_NEW_OPSET = re.compile(r"Opset (\d+) is under development.* domain (\S+) is till opset (\d+)")
_NEW_FORMAT = re.compile(r"IR version: (\d+), max supported IR version: (\d+)")
_NO_MEMORY = re.compile("bad_alloc|Failed to allocate|bad_array_new_length|Integer overflow|size overflow")
_SOURCE_PLACE = re.compile(r"\[ONNXRuntimeError\] : \d+ : \w+ : |/\S+\.(?:cc|h):\d+ (?:[^(]*\(.*?\)(?: const)? )?")


class ModelSession:
    """An ONNX model that is loaded into onnxruntime in this process.

    It has no resource limits, so load an untrusted model only in a sandboxed process.

    Args:
        model: The content of the ONNX file.

    Raises:
        NotAModel: The file is not a valid model.
        ExternalWeights: The model stores weights in other files.
        UnsupportedOperator: The model uses an operator that is not supported.
        MemoryError: The model does not fit into memory.
    """

    def __init__(self, model: bytes) -> None:
        self.outline = outline_of_model(parsed_model(model))
        try:
            self._session = onnxruntime.InferenceSession(
                model, _options(), providers=["CPUExecutionProvider"], enable_fallback=False
            )
        except Exception as error:  # onnxruntime's errors share no base class
            raise _refusal(error) from None

    def run(self, inputs: NamedArrays) -> dict[str, Any]:
        """Run the model, and return all outputs by name, in the model's order.

        Args:
            inputs: The input arrays, by name.

        Raises:
            WrongTensor: An input has the wrong name, shape or type.
            MemoryError: The run does not fit into memory.
        """
        names = [port.name for port in self.outline.outputs]
        try:
            return dict(zip(names, self._session.run(names, dict(inputs)), strict=True))
        except Exception as error:
            raise WrongTensor(f"the model fails on this input: {_error_text(error)}", field="input") from None


def _options() -> Any:
    onnxruntime.set_default_logger_severity(_SILENT)
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    options.execution_mode = onnxruntime.ExecutionMode.ORT_SEQUENTIAL
    options.log_severity_level = _SILENT
    options.enable_cpu_mem_arena = False  # an arena grows by doubling, so it would hit the memory limit early
    options.add_session_config_entry("session.load_model_format", "ONNX")  # the format that was checked
    return options


def _refusal(error: Exception) -> NotAModel | UnsupportedOperator:
    detail = _error_text(error)
    if found := _NO_KERNEL.search(str(error)):
        message = f"{VERSION} lacks the operator {found[1] or found[2]!r} in this version, or for these numbers"
        return UnsupportedOperator(message, field="model", fix=EXPORT_AGAIN)
    if found := _NEW_OPSET.search(str(error)):
        fix = f"export it with opset {found[3]} or lower"
        return NotAModel(f"the model's opset {found[1]} of {found[2]} is too new for {VERSION}", field="model", fix=fix)
    if found := _NEW_FORMAT.search(str(error)):
        fix = f"save it with ir_version {found[2]} or lower"
        return NotAModel(f"the model's IR version {found[1]} is too new for {VERSION}", field="model", fix=fix)
    return NotAModel(f"{VERSION} cannot load the model: {detail}", field="model", fix="export it again")


def _error_text(error: Exception) -> str:
    """Return the message on one line, without source locations. Raise MemoryError for an out-of-memory error."""
    if isinstance(error, MemoryError) or _NO_MEMORY.search(str(error)):
        raise MemoryError from None
    return " ".join(_SOURCE_PLACE.sub("", str(error)[:2000]).split())[:300]
