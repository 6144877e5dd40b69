"""Queries NVIDIA's driver (NVML) about a GPU, identified by its UUID. This code has never been run on a real GPU."""

from __future__ import annotations

import contextlib
import importlib
from collections.abc import Iterator
from typing import Any

from quorate.errors import MissingExtra, UnsupportedMachine


def gpu_uuid(index: int) -> str:
    with _nvml() as nvml:
        if index not in range(count := nvml.nvmlDeviceGetCount()):
            raise UnsupportedMachine(
                f"there is no GPU {index} among {count} on this machine", field="gpu", fix="see nvidia-smi -L"
            )
        return str(nvml.nvmlDeviceGetUUID(nvml.nvmlDeviceGetHandleByIndex(index)))


def device_files(uuid: str) -> tuple[str, ...]:
    with _nvml() as nvml:
        minor = nvml.nvmlDeviceGetMinorNumber(nvml.nvmlDeviceGetHandleByUUID(uuid))
    return f"/dev/nvidia{minor}", "/dev/nvidiactl", "/dev/nvidia-uvm"


def require_on_gpu(name: str, pid: int, uuid: str) -> None:
    """Raise UnsupportedMachine unless the process has a context on the GPU. That does not show how much it computes."""
    with _nvml() as nvml:
        running = nvml.nvmlDeviceGetComputeRunningProcesses(nvml.nvmlDeviceGetHandleByUUID(uuid))
    if all(process.pid != pid for process in running):
        fix = "let `open_gpu` use CUDA; in a container, share the host's process ids"
        raise UnsupportedMachine(
            f"{name} did not use the GPU: the driver does not list its process", field="gpu", fix=fix
        )


@contextlib.contextmanager
def _nvml() -> Iterator[Any]:
    try:
        nvml = importlib.import_module("pynvml")
    except ImportError:
        raise MissingExtra("nvidia-ml-py", "gpu") from None
    try:
        nvml.nvmlInit()
        try:
            yield nvml
        finally:
            nvml.nvmlShutdown()
    except nvml.NVMLError as error:
        fix = "install NVIDIA's driver, and see that nvidia-smi -L lists the device"
        raise UnsupportedMachine(f"no NVIDIA driver or device responds: {error}", field="gpu", fix=fix) from None
