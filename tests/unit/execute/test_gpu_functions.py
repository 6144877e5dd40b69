"""Functions with `--gpu`, in real workers. NVML is a mock: none of this has run on a GPU."""

from __future__ import annotations

import contextlib
import re
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest
from tests.unit.execute.test_functions import SETTINGS, said, task

from quorate.cli.market.function import add
from quorate.errors import BrokenFunction, ContradictoryOptions, InvalidField, UnsupportedMachine
from quorate.execute import landlock
from quorate.execute.functions import worker
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.warm_workers.engine import WithWarmWorkers
from quorate.model.offer import GPU_JAIL
from quorate.node.roles.provider.functions import FunctionStore, SoldFunctions

pytestmark = pytest.mark.slow

PACKAGE = """
import fcntl, mmap, os, socket, termios
from concurrent.futures import ThreadPoolExecutor

class Untried:
    quorate_api = 2
    exact = True
    def load(self):
        pass
    def call(self, data, arguments, files):
        return str(eval(data)).encode()

class Plain(Untried):
    def example(self):
        return b"1", (), {}

class Idle(Plain):
    def open_gpu(self):
        pass

class Busy(Plain):
    def open_gpu(self):
        self.driver = ThreadPoolExecutor(1)
        self.driver.submit(int).result()
        open(f"{os.path.dirname(__file__)}/{os.getpid()}.{os.environ['CUDA_VISIBLE_DEVICES']}", "w").close()
"""


@pytest.fixture(autouse=True)
def nvml(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> mock.Mock:
    """One device, which lists the processes that have left a file with its UUID."""
    (about := tmp_path / "heavy-1.0.dist-info").mkdir()
    (about / "METADATA").write_text("Metadata-Version: 2.1\nName: heavy\nVersion: 1.0\n")
    points = (f"{name.lower()} = heavy:{name}\n" for name in re.findall(r"class (\w+)", PACKAGE))
    (about / "entry_points.txt").write_text("[quorate.functions]\n" + "".join(points))
    (tmp_path / "heavy.py").write_text(PACKAGE)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    library = mock.Mock(
        NVMLError=LookupError,
        nvmlDeviceGetCount=lambda: 1,
        nvmlDeviceGetUUID=lambda handle: "GPU-1",
        nvmlDeviceGetHandleByUUID=str,
        nvmlDeviceGetMinorNumber=lambda handle: 0,
        nvmlDeviceGetComputeRunningProcesses=lambda handle: [
            SimpleNamespace(pid=int(path.stem)) for path in tmp_path.glob(f"*.{handle}")
        ],
    )
    monkeypatch.setitem(sys.modules, "pynvml", library)
    return library


def test_what_cannot_be_seen_on_a_gpu_is_refused_by_name(nvml: mock.Mock, tmp_path: Path) -> None:
    for name, index, error, reason in (
        ("embed", 0, InvalidField, "is a catalogue model"),
        ("busy", 1, UnsupportedMachine, "no GPU 1"),
        ("busy", -1, UnsupportedMachine, "no GPU -1"),
        ("untried", 0, BrokenFunction, "no `example`"),
        ("plain", 0, UnsupportedMachine, "no attribute 'open_gpu'"),
        ("idle", 0, UnsupportedMachine, "did not use the GPU"),
    ):
        with pytest.raises(error, match=f"{reason}.*fix: "):
            add(name, gpu=index)
    nvml.nvmlInit.side_effect = LookupError("Driver Not Loaded")
    with pytest.raises(UnsupportedMachine, match="no NVIDIA driver"):
        add("busy", gpu=0)
    assert FunctionStore(tmp_path / "home").listed() == ()


async def test_a_sale_on_a_gpu_never_falls_back_to_the_processor(nvml: mock.Mock, tmp_path: Path) -> None:
    add("busy", gpu=0)
    with pytest.raises(InvalidField, match="pass --gpu again"):
        add("busy", per_call=1)
    async with running() as engine:
        with pytest.raises(ContradictoryOptions, match="no GPU here"):
            await engine.run(task("busy", data=b"1", needs_gpu=True))
        assert (await engine.run(task("busy", data=b"ThreadPoolExecutor().submit(int)"))).status == "not_given"
        sold = SoldFunctions(FunctionStore(tmp_path / "home"), SETTINGS, engine.workers.templates)
        assert [(one.gpu, one.exact) for one in await sold.survey()] == [("GPU-1", False)]
        ran = await engine.run(task("busy", data=b"6 * 7", needs_gpu=True))
        assert (ran.output, ran.layers) == (b"42", GPU_JAIL)
        nvml.nvmlDeviceGetComputeRunningProcesses = lambda handle: []
        assert (await engine.run(task("busy", data=b"6 * 7"))).status == "worker_death"
        assert await sold.survey() == ()


async def test_the_weaker_jail_denies_files_sockets_and_processes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(worker, "device_files", lambda uuid: ("/dev/zero",))
    allowed = ["ThreadPoolExecutor().submit(int).result()", "mmap.mmap(-1, 1)[0]"]
    denied = ["open(os.devnull)", "os.open('/', os.O_PATH)", "socket.socket()", "socket.socketpair()", "os.fork()"]
    denied += ["os.execv('/bin/true', ['true'])", "fcntl.ioctl(0, termios.FIONREAD, bytes(4))"]
    (allowed if landlock.abi() >= 8 else denied).append("os.read(os.open('/dev/zero', os.O_RDWR), 1)[0]")
    async with running() as engine:
        worker.probe_function("busy", SETTINGS, engine.workers.templates, "GPU-1")
        for code in allowed:
            assert said(await engine.run(task("busy", data=code.encode()))) == "0", code
        for code in (*denied, *(f"self.driver.submit(lambda: {code}).result()" for code in denied)):
            assert (await engine.run(task("busy", data=code.encode()))).status == "not_given", code


@contextlib.asynccontextmanager
async def running():
    engine = WithWarmWorkers(WorkerPool(SETTINGS), SETTINGS, worker.FunctionWorker)
    try:
        yield engine
    finally:
        await engine.close()
