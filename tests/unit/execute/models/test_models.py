"""Models in their jailed workers: results, limits, hostile models, and what onnxruntime does behind our back."""

from __future__ import annotations

import ast
import asyncio
import contextlib
import os
import random
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.long_mode import FRESH, sample
from tests.support.models import onnx_models as made
from tests.support.models.onnx_models import CLASSIFIER, FLOAT, ROW, WEIGHTS, node, np, port
from tests.support.repository import SOURCE

from quorate.crypto.digests import blob_digest
from quorate.errors import ExternalWeights, MalformedBytes, NotAModel, UnsupportedOperator, UserError
from quorate.execute import worker_jail
from quorate.execute.engine import Limits
from quorate.execute.models import selftest
from quorate.execute.models.graph_checks import DOMAINS, RANDOM
from quorate.execute.models.numpy_arrays import packed_arrays, unpacked_arrays
from quorate.execute.models.onnxruntime_session import ModelSession
from quorate.execute.models.task import ModelTask
from quorate.execute.models.workers import ModelWorker
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.warm_workers.engine import WithWarmWorkers
from quorate.model.runs.tensors import NUMBER_BYTES
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

SETTINGS = PoolSettings(slots=2, warm=0)


@pytest.fixture
async def engine() -> AsyncIterator[WithWarmWorkers]:
    async with contextlib.AsyncExitStack() as stack:
        engine = WithWarmWorkers(WorkerPool(SETTINGS), SETTINGS, ModelWorker)
        stack.push_async_callback(engine.close)
        yield engine


def task(model: bytes, x: Any, requester: bytes = b"ada", **limits: int) -> ModelTask:
    given = x if isinstance(x, bytes) else packed_arrays({"x": x})
    digest, bounds = blob_digest(model), Limits(**{"run_ms": 300_000, "fuel": 10**12, **limits})
    return ModelTask(id=b"t", module=model, digest=digest, stdin=given, limits=bounds, requester=requester)


def pids(engine: WithWarmWorkers) -> list[int]:
    return [worker.process.pid for worker in engine.workers.idle]


async def test_a_model_runs_behind_every_wall_and_stays_warm_for_its_requester_only(engine: WithWarmWorkers) -> None:
    assert pids(engine) == []
    ran = await engine.run(task(CLASSIFIER, ROW))
    assert np.allclose(unpacked_arrays(ran.output)["topic"], ROW @ WEIGHTS)
    assert (ran.layers, ran.counts_fuel) == (tuple(worker_jail.layers()), False)
    assert ran.cpu_ms > 0
    (first,) = pids(engine)
    assert os.listdir(f"/proc/{first}/task") == [str(first)]
    for bad in (ROW.astype("float64"), ROW[0], b"garbage"):
        ended = await engine.run(task(CLASSIFIER, bad))
        assert (ended.status, ended.output) == ("nonzero_exit", b"")
        assert ended.log.startswith(b"quorate: the program cannot use its input: ")
    assert pids(engine) == [first]
    await engine.run(task(CLASSIFIER, ROW, b"bob"))
    assert len(set(pids(engine))) == 2


async def test_workers_are_no_more_than_the_slots_and_a_dead_one_is_replaced(engine: WithWarmWorkers) -> None:
    for requester in (b"a", b"b", b"c"):
        await engine.run(task(CLASSIFIER, ROW, requester))
    assert [worker.key.requester for worker in engine.workers.idle] == [b"b", b"c"]
    engine.workers.idle[1].end()
    assert (await engine.run(task(CLASSIFIER, ROW, b"c"))).status == "success"


async def test_output_and_memory_are_limited(engine: WithWarmWorkers) -> None:
    async def status(count: int) -> str:
        return (await engine.run(task(made.ZEROS, [count], memory_bytes=64 * MIB, output_bytes=MIB))).status

    ends = [await status(count) for count in (MIB // 8, MIB // 2, 32 * MIB)]
    assert ends == ["success", "output_limit", "memory_limit"]
    assert pids(engine) == []


async def test_an_endless_loop_is_ended_by_its_clock(engine: WithWarmWorkers) -> None:
    assert (await engine.run(task(made.ENDLESS, ROW, run_ms=200))).status == "wall_clock"
    assert pids(engine) == []


async def test_a_model_gets_only_the_processor_time_that_its_fuel_pays_for(engine: WithWarmWorkers) -> None:
    endless = await engine.run(task(made.ENDLESS, ROW, fuel=10**9, run_ms=20_000))
    assert (endless.status, pids(engine)) == ("out_of_fuel", [])
    quick = await engine.run(task(CLASSIFIER, ROW, fuel=1))
    assert (quick.status, quick.output) == ("out_of_fuel", b"")
    assert pids(engine) == [], "loading computes all that is constant, and the next job would get it for nothing"


async def test_an_endless_loop_can_be_cancelled(engine: WithWarmWorkers) -> None:
    running = asyncio.create_task(engine.run(task(made.ENDLESS, ROW)))
    while not (seen := engine.glimpse(b"t")) or not seen.cpu_ms:
        await asyncio.sleep(0.02)
    assert engine.is_running(b"t")
    process = engine._busy[b"t"].process
    assert await engine.cancel(b"t")
    assert process.returncode is not None
    assert (await running).status == "cancelled"


async def test_a_provider_refuses_a_model_that_the_client_has_not_checked(engine: WithWarmWorkers) -> None:
    with pytest.raises(ExternalWeights):
        await engine.run(task(HIDDEN_WEIGHTS, ROW))
    assert pids(engine) == []


_ONE = [port("x", FLOAT, None)], [port("y", FLOAT, None)]
_BRANCH = made.helper.make_graph([node("Constant", [], ["y"], value=made.far_weights("/etc/passwd"))], "b", [], _ONE[1])
HIDDEN_WEIGHTS = made.model(
    [node("If", ["yes"], ["y"], then_branch=_BRANCH, else_branch=_BRANCH)], *_ONE, {"yes": True}
)


@pytest.mark.parametrize(
    ("model", "error", "words"),
    [
        (b"", NotAModel, "not an ONNX model"),
        (b"\0asm\1\0\0\0", NotAModel, "not an ONNX model"),
        (CLASSIFIER[:100], NotAModel, "truncated"),
        (made.HUGE_CONSTANT, NotAModel, "cannot load the model"),
        (made.one_step("Identity", made.onnx.TensorProto.STRING), NotAModel, "'x' is not an array of plain numbers"),
        (made.one_step("Teleport"), UnsupportedOperator, "'Teleport'"),
        (made.one_step("Det", made.onnx.TensorProto.FLOAT16, domain="ai.onnx.ml"), UnsupportedOperator, "'Det'"),
        (made.one_step("Gelu", domain="com.microsoft"), UnsupportedOperator, "'com.microsoft.Gelu'"),
        (made.model([node("Add", ["x", "w"], ["y"])], *_ONE, [made.far_weights("../key")]), ExternalWeights, "'w'"),
        (HIDDEN_WEIGHTS, ExternalWeights, "another file"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_bad_model_is_refused_by_name(model: bytes, error: type[UserError], words: str) -> None:
    with pytest.raises(error, match=words):
        ModelSession(model)


def _with_function(domain: str, name: str) -> bytes:
    model = made.onnx.load_from_string(made.one_step(name, domain=domain))
    body, opsets = [node("Identity", ["a"], ["b"])], [made.helper.make_opsetid("", 17)]
    model.functions.append(made.helper.make_function(domain, name, ["a"], ["b"], body, opsets))
    return bytes(model.SerializeToString())


def test_a_function_of_the_model_hides_no_operator() -> None:
    """onnxruntime prefers its own operator to a function of the same name."""
    assert ModelSession(_with_function("mine", "Gelu")).run({"x": ROW})["y"].tolist() == ROW.tolist()
    assert ModelSession(_with_function("", "RandomNormalLike")).outline.is_random
    schemas = sys.modules["onnxruntime"].capi._pybind_state.get_all_operator_schema()
    for domain in {schema.domain for schema in schemas} - set(DOMAINS):
        with pytest.raises(UnsupportedOperator, match="not in the ONNX standard"):
            ModelSession(_with_function(domain, "Gelu"))


def test_every_operator_with_a_seed_is_known() -> None:
    schemas = sys.modules["onnxruntime"].capi._pybind_state.get_all_operator_schema()
    assert {one.name for one in schemas if one.domain in DOMAINS and "seed" in one.attributes} == {*RANDOM, "Dropout"}


_BRANCHES = (
    "then_branch = a () => (float[N] z) {z = Dropout(x, half, %s)}, else_branch = b () => (float[N] z) {z = Abs(x)}"
)


@pytest.mark.parametrize(
    ("body", "is_random"),
    [
        ("y = Dropout(x, half)", False),
        ("y = Dropout(x, half, off)", False),
        ("y = Dropout(x, zero, on)", False),
        ("c = Constant<value = bool {0}>() d = Identity(c) y = Dropout(x, half, d)", False),
        ("y = mine.Thin(x, half, off)", False),
        (f"y = If<{_BRANCHES % 'off'}>(on)", False),
        ("y = Dropout<seed = 1>(x, half, on)", True),
        ("y = Dropout(x, , on)", True),
        ("y = Dropout(x, half, given)", True),
        ("c = Not(off) y = Dropout(x, half, c)", True),
        ("c = Constant<value_int = 1>() d = Cast<to = 9>(c) y = Dropout(x, half, d)", True),
        ("z = mine.Thin(x, half, off) y = mine.Thin(z, half, on)", True),
        (f"y = If<{_BRANCHES % 'on'}>(on)", True),
    ],
)
def test_a_model_with_dropout_is_random_if_its_runs_differ(body: str, is_random: bool) -> None:
    model = made.onnx.parser.parse_model(f"""<ir_version: 9, opset_import: ["": 17, "mine": 1]>
        g (float[N] x, bool given, bool off = {{0}}) => (float[N] y)
        <float half = {{0.5}}, float zero = {{0}}, bool on = {{1}}> {{ {body} }}
        <domain: "mine", opset_import: ["": 17]> Thin (a, ratio, mode) => (b) {{ b = Dropout(a, ratio, mode) }}""")
    session = ModelSession(model.SerializeToString())
    runs = {session.run({"x": np.ones(256, "float32"), "given": np.array(True)})["y"].tobytes() for _ in range(2)}
    assert session.outline.is_random == (len(runs) == 2) == is_random


def test_a_model_that_is_too_new_is_told_a_version_that_loads() -> None:
    model = made.onnx.load_from_string(CLASSIFIER)
    for part, field in ((model, "ir_version"), (model.opset_import[0], "version")):
        setattr(part, field, 99)
        with pytest.raises(NotAModel, match=r"99 .*is too new") as refusal:
            ModelSession(model.SerializeToString())
        setattr(part, field, int(refusal.value.fix.removesuffix(" or lower").split()[-1]))
        ModelSession(model.SerializeToString())


@pytest.mark.parametrize("dtype", [*NUMBER_BYTES, ">f4"])
def test_arrays_keep_their_numbers_shape_and_order(dtype: str) -> None:
    arrays = {"z": np.arange(6).astype(dtype).reshape(2, 3).T, "a": np.ones((), dtype), "none": np.ones((0, 2), dtype)}
    again = unpacked_arrays(packed_arrays(arrays))
    assert list(again) == list(arrays)
    assert all(np.array_equal(again[name], array) for name, array in arrays.items())


def changed(data: bytes, dice: random.Random) -> bytes:
    damaged = bytearray(data)
    for _ in range(dice.randint(1, 3)):
        damaged[dice.randrange(len(damaged))] = dice.randrange(256)
    return bytes(damaged)


def test_changed_bytes_give_a_typed_error_or_a_result() -> None:
    dice, tensors = random.Random(FRESH), packed_arrays({"x": ROW[:, :1], "none": ROW[:0]})
    for _ in range(sample(100, large=2000)):
        with contextlib.suppress(MalformedBytes):
            unpacked_arrays(changed(tensors, dice))
    dice = random.Random(1)  # a crash of onnxruntime would end this process, which no jail guards
    for _ in range(sample(100, large=2000)):
        with contextlib.suppress(UserError, MemoryError):
            ModelSession(changed(CLASSIFIER, dice)).run({"x": ROW})


def test_the_self_test_is_noted_only_if_it_passes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    note = tmp_path / "cache" / "note"
    assert selftest.diagnose_models(SETTINGS, note) == ""
    monkeypatch.setattr(selftest, "SQUARE", made.one_step("Relu"))
    assert selftest.diagnose_models(SETTINGS, note) == ""
    note.write_text("of another start of the machine")
    assert "wrong result" in selftest.diagnose_models(SETTINGS, note)
    assert note.read_text() == "of another start of the machine"


async def test_providers_that_start_together_test_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    probed, real = [], selftest._run_test
    monkeypatch.setattr(selftest, "_run_test", lambda settings: probed.append(1) or real(settings))
    lacks = await asyncio.gather(
        *(selftest.diagnose_models_once(SETTINGS, tmp_path / "cache" / "note") for _ in range(4))
    )
    assert (lacks, probed) == ([""] * 4, [1])
    assert await selftest.diagnose_models_once(SETTINGS, Path(os.devnull, "no folder", "note")) == ""


def test_one_file_imports_onnxruntime() -> None:
    def imports(path: Path) -> set[str]:
        parts = list(ast.walk(ast.parse(path.read_text())))
        names = [one.name for part in parts if isinstance(part, ast.Import) for one in part.names]
        names += [part.module or "" for part in parts if isinstance(part, ast.ImportFrom)]
        return {name.partition(".")[0] for name in names}

    mentions = [path for path in SOURCE.rglob("*.py") if "onnxruntime" in path.read_text()]
    assert {path.name for path in mentions if "onnxruntime" in imports(path)} == {
        "native_script.py",
        "onnxruntime_session.py",
    }


TRACES = """
import os, sys
{run}
links = [os.path.realpath(f"/proc/self/fd/{{number}}") for number in os.listdir("/proc/self/fd") if int(number) > 2]
print(len(os.listdir("/proc/self/task")), sum("socket:" in link or os.path.isfile(link) for link in links), flush=True)
os._exit(0)
"""
OURS = """
from quorate.execute.models.onnxruntime_session import ModelSession
import numpy
ModelSession(sys.stdin.buffer.read()).run({"x": numpy.ones((1, 8), "float32")})
"""


def traces_of(run: str, home: Path) -> tuple[int, int, list[Path]]:
    """Threads, open files and sockets, and new files of a process outside any jail."""
    environment = {"HOME": str(home), "TMPDIR": str(home), "OPENBLAS_NUM_THREADS": "1"}
    command = [sys.executable, "-B", "-c", TRACES.format(run=run)]
    said = subprocess.run(command, input=CLASSIFIER, env=environment, cwd=home, capture_output=True, check=True).stdout
    threads, opened = map(int, said.split())
    return threads, opened, list(home.rglob("*"))


def test_onnxruntime_starts_no_thread_opens_no_socket_and_writes_no_file(tmp_path: Path) -> None:
    assert traces_of(OURS, tmp_path) == (1, 0, [])
