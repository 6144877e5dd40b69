"""Functions in real jailed workers: the three that come with Quorate, and those of a stranger's package."""

from __future__ import annotations

import asyncio
import io
import random
import re
import runpy
import struct
from collections.abc import AsyncIterator
from importlib.util import find_spec
from pathlib import Path

import pytest
from tests.support.job_drafts import draft_of
from tests.support.repository import ROOT

from quorate.cli.options.job_options import JobOptions
from quorate.client.drafting.sold_functions import voted_on
from quorate.client.local.local_run import arun_here
from quorate.errors import BrokenFunction, ContradictoryOptions, InvalidField, NoSuchFunction, UnsupportedMachine
from quorate.execute.engine import Execution, Limits
from quorate.execute.functions.task import FunctionTask, function_program
from quorate.execute.functions.worker import FunctionTemplate, FunctionWorker, probe_function
from quorate.execute.kinds import kind_of
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.warm_workers.engine import WithWarmWorkers
from quorate.model.offer import build_engine, prices_of
from quorate.model.runs.output import ElementOutcome
from quorate.model.runs.workspace import RunFile, Workspace
from quorate.node.roles.provider.functions import FunctionStore, SoldFunctions, model_named
from quorate_functions.classify import MODEL

pytestmark = pytest.mark.slow

SETTINGS = PoolSettings(slots=2, warm=0)
PACKAGE = """
import json, mmap, os, random, socket, threading, time

class Gullible:
    exact = True
    def load(self):
        self.seen = []
    def call(self, data, arguments, files):
        return eval(data) if arguments == ("do",) else self.seen.append(data) or b" ".join(self.seen)

class Threads(Gullible):
    def load(self):
        threading.Thread(target=time.sleep, args=(60,), daemon=True).start()

class Raises(Gullible):
    def load(self):
        import absent_library

class Crashes(Gullible):
    def load(self):
        os.abort()

class Weighted(Gullible):
    quorate_api = 2
    files = (__file__ + ".weights",)
    answer = b"w"
    def load(self):
        self.weights, self.shared = open(self.files[0], "rb"), mmap.mmap(-1, 1)
    def example(self):
        return b"self.weights.read(1)", ["do"], {}
    def check(self, data, arguments, files, output):
        return int(output) == 7
    def billed_ms(self, data, output):
        return 60_000 * len(output)

class Late(Gullible):
    quorate_api = 2
    def example(self):
        return b"__import__('wave')", ["do"], {}

class Piped(Gullible):
    quorate_api = 2
    def load(self):
        self.pipe = os.pipe()

class Old(Gullible):
    files = ["a name of its own"]
    example = billed_ms = lambda *given: 1 / 0
    check = lambda *given: True
    def load(self):
        random.seed(5)
        self.dice, self.weights = random.Random(), open(__file__ + ".weights", "rb").read()

class Undeclared(Gullible):
    quorate_api = 2
    load = Old.load

class Future(Gullible):
    quorate_api = 3

class Killed(Gullible):
    def load(self):
        os.kill(os.getpid(), 9)

class Vague:
    pass
"""
needs_models = pytest.mark.skipif(not find_spec("onnxruntime"), reason="install the extra `models`")


@pytest.fixture(autouse=True)
def package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The files that pip leaves of a package with entry points."""
    about = tmp_path / "site" / "strange-1.0.dist-info"
    about.mkdir(parents=True)
    (about / "METADATA").write_text("Metadata-Version: 2.1\nName: strange\nVersion: 1.0\n")
    points = (f"{name.lower()} = strange:{name}\n" for name in re.findall(r"class (\w+)", PACKAGE))
    (about / "entry_points.txt").write_text("[quorate.functions]\n" + "".join(points))
    (about.parent / "strange.py").write_text(PACKAGE)
    (about.parent / "strange.py.weights").write_text("w1")
    monkeypatch.syspath_prepend(about.parent)
    return about.parent / "strange.py"


@pytest.fixture
async def engine() -> AsyncIterator[WithWarmWorkers]:
    engine = WithWarmWorkers(WorkerPool(SETTINGS), SETTINGS, FunctionWorker)
    yield engine
    await engine.close()


def task(name: str, *arguments: str, data: bytes = b"", files: dict[str, bytes] = {}, **more: object) -> FunctionTask:  # noqa: B006
    workspace = Workspace(name, (), tuple(RunFile(*file) for file in sorted(files.items())), ())
    usual = {"requester": b"ada", "limits": Limits(fuel=10**12, run_ms=300_000), "workspace": workspace}
    digest = function_program(name).digest
    return FunctionTask(id=b"t", module=b"", digest=digest, entry=name, args=arguments, stdin=data, **usual | more)


def said(ran: Execution) -> str:
    return (ran.output or ran.log).decode()


async def test_search_finds_what_the_query_says(engine: WithWarmWorkers) -> None:
    files = {"a": b"Spring\nThe River rose.\nflood", "b": b"river", "c": b"floods of the river, river", "d": b"\xff\0"}
    found = await engine.run(task("search", "river AND flood*", files=files))
    assert said(found) == "c:1: floods of the river, river\na:2: The River rose.\n"
    assert {"seccomp", "rlimits"} <= set(found.layers)
    assert said(await engine.run(task("search", "b NOT c", data=b"a\nb c\nb"))) == "input:3: b\n"
    for query in ("river AND", "(" * 5_000 + "river" + ")" * 5_000):
        refused = await engine.run(task("search", query, files=files))
        assert (refused.status, "the query is wrong or too deep" in said(refused)) == ("nonzero_exit", True)


@needs_models
async def test_matmul_multiplies_as_numpy_does(engine: WithWarmWorkers) -> None:
    import numpy

    matrix, written = numpy.random.default_rng(1).random((200, 200)), io.BytesIO()
    numpy.save(written, matrix)
    square = await engine.run(task("matmul", "m", "m", files={"m": written.getvalue()}))
    assert numpy.allclose(numpy.load(io.BytesIO(square.output)), matrix @ matrix)
    assert said(await engine.run(task("matmul", data=b"[[[1, 2], [3, 4]], [[1], [1]]]"))) == "[[3.0], [7.0]]\n"
    assert "2 columns meets one with 1 rows" in said(await engine.run(task("matmul", "[[1, 2]]", "[[1]]")))
    assert (await engine.run(task("matmul", data=b"[" * 100_000))).status == "native_stack_overflow"


@needs_models
async def test_classify_knows_the_language_of_sentences_that_it_has_not_learned(engine: WithWarmWorkers) -> None:
    sentences = {
        "dutch": "Mijn zus heeft gisteren een nieuwe fiets gekocht",
        "english": "My sister bought a new bicycle yesterday",
        "french": "Ma soeur a acheté un nouveau vélo hier",
        "german": "Meine Schwester hat gestern ein neues Fahrrad gekauft",
        "italian": "Mia sorella ha comprato una bicicletta nuova ieri",
        "spanish": "Mi hermana compró ayer una bicicleta nueva",
        "unknown": "42",
    }
    lines = said(await engine.run(task("classify", *sentences.values()))).splitlines()
    assert [line.split()[0] for line in lines] == list(sentences)
    assert runpy.run_path(str(ROOT / "scripts" / "train_classifier.py"))["trained"]() == MODEL.read_bytes()


@pytest.mark.parametrize(
    ("deed", "trap"),
    [
        ("json.loads('[' * 10**6)", "native_stack_overflow"),
        ("bytearray(1 << 30)", "memory_limit"),
        ("all(iter(lambda: 1, 0))", "out_of_fuel"),
        ("open('/etc/passwd').read()", "not_given"),
        ("socket.socket()", "not_given"),
        pytest.param("os.fork()", "not_given"),
        ("threading.Thread().start()", "not_given"),
        pytest.param("{}[0]", "uncaught_exception"),
        pytest.param("os.abort()", "worker_death"),
    ],
)
async def test_a_hostile_call_ends_in_a_named_trap_and_takes_its_worker_along(
    engine: WithWarmWorkers, deed: str, trap: str
) -> None:
    limits = Limits(fuel=10**9 if trap == "out_of_fuel" else 10**12, run_ms=300_000)
    assert (await engine.run(task("gullible", "do", data=deed.encode(), limits=limits))).status == trap
    assert not engine.workers.idle


async def test_the_node_goes_on_while_a_call_hangs_and_the_meter_follows_the_wall(engine: WithWarmWorkers) -> None:
    running = asyncio.create_task(engine.run(task("gullible", "do", data=b"time.sleep(999)")))
    while not engine.is_running(b"t"):
        await asyncio.sleep(0.01)
    assert await engine.cancel(b"t")
    assert (await running).status == "cancelled"
    slept = await engine.run(task("gullible", "do", data=b"time.sleep(0.3) or b''"))
    assert slept.metered_ms >= 300 > slept.cpu_ms
    late = await engine.run(task("gullible", "do", data=b"time.sleep(999)", limits=Limits(run_ms=50)))
    assert late.status == "wall_clock"


async def test_the_next_buyer_finds_nothing_of_the_last_one(engine: WithWarmWorkers) -> None:
    await engine.run(task("gullible", data=b"secret"))
    assert said(await engine.run(task("gullible", data=b"again"))) == "secret again"
    (first,) = engine.workers.idle
    assert said(await engine.run(task("gullible", data=b"mine", requester=b"bob"))) == "mine"
    assert first.process.poll() is not None


@pytest.mark.parametrize(
    ("name", "error", "words"),
    [
        ("absent", NoSuchFunction, "no installed package has absent among the functions .*; limit: .*gullible"),
        ("../x", InvalidField, "lower-case letters"),
        ("threads", BrokenFunction, "has 2 threads after load, and the jail takes 1"),
        ("future", BrokenFunction, "has quorate_api = 3, which this release does not support; fix: "),
        ("killed", BrokenFunction, "was killed while it loaded; fix: check that enough memory is free"),
        ("raises", BrokenFunction, "failed while it loaded: ModuleNotFoundError.*absent_library"),
        ("crashes", BrokenFunction, "crashed while it loaded; fix: fix the package strange 1.0"),
        (
            "late",
            BrokenFunction,
            "failed its self-test in the jail.*wave.*import everything that `call` needs in `load`",
        ),
        ("vague", BrokenFunction, "lacks `exact` or `call`"),
    ],
)
def test_a_function_that_cannot_run_is_not_sold(name: str, error: type[Exception], words: str, tmp_path: Path) -> None:
    with pytest.raises(error, match=words):
        FunctionStore(tmp_path).add(name, prices_of(1))
    assert FunctionStore(tmp_path).listed() == ()


async def test_a_running_provider_follows_its_shelf(tmp_path: Path) -> None:
    shelf, offered = FunctionStore(tmp_path), asyncio.Queue[tuple[object, ...]]()
    watching = asyncio.create_task(SoldFunctions(shelf, SETTINGS).watch(offered.put_nowait))
    added = shelf.add("gullible", prices_of(minute=30))
    assert await offered.get() == (added,)
    assert (shelf.remove("gullible"), shelf.remove("gullible")) == (True, False)
    assert await offered.get() == ()
    watching.cancel()
    with pytest.raises(InvalidField, match=r"^per_minute_micro: -1"):
        shelf.add("gullible", prices_of(minute=-1))


async def done(engine: WithWarmWorkers, name: str, deed: str, /, **more: object) -> str:
    return said(await engine.run(task(name, "do", data=deed.encode(), **more)))


async def test_buyers_share_one_load_and_neither_its_memory_nor_its_place_in_a_file(engine: WithWarmWorkers) -> None:
    deed = "b'%d %s %d %d' % (os.getppid(), self.weights.read(), self.shared[0], self.shared.write(b'x'))"
    first = await done(engine, "weighted", deed)
    assert first.endswith(" w1 0 1")
    assert await done(engine, "weighted", deed, requester=b"bob") == first


async def test_a_function_with_an_open_pipe_is_loaded_for_each_buyer(engine: WithWarmWorkers) -> None:
    assert await done(engine, "piped", "b'%d' % os.write(self.pipe[1], b'secret')") == "6"
    assert (
        await done(engine, "piped", "os.write(self.pipe[1], b'a') and os.read(self.pipe[0], 9)", requester=b"b") == "a"
    )


async def test_changed_weights_are_another_build_and_must_pass_the_example(
    engine: WithWarmWorkers, package: Path
) -> None:
    weights = Path(f"{package}.weights")
    agreed = build_engine(probe_function("weighted", SETTINGS, engine.workers.templates).build)
    assert await done(engine, "weighted", "b'warm'", engine=agreed) == "warm"
    weights.write_text("w2")
    with pytest.raises(BrokenFunction, match="files of weighted have changed"):
        await done(engine, "weighted", "self.weights.read()", engine=agreed)
    assert await done(engine, "weighted", "self.weights.read()") == "w2"
    weights.write_text("x2")
    with pytest.raises(BrokenFunction, match="answers its example with b'x', not b'w'"):
        probe_function("weighted", SETTINGS, engine.workers.templates)


async def test_weights_that_change_during_a_call_give_no_result(
    engine: WithWarmWorkers, package: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    called, weights = FunctionWorker._called, Path(f"{package}.weights")
    monkeypatch.setattr(FunctionWorker, "_called", lambda *given: weights.write_text("w22") and called(*given))
    with pytest.raises(BrokenFunction, match="files of weighted have changed"):
        await done(engine, "weighted", "self.weights.read()")


async def test_a_class_without_quorate_api_keeps_its_names_and_is_loaded_for_each_buyer(
    engine: WithWarmWorkers, package: Path
) -> None:
    tested = probe_function("old", SETTINGS, engine.workers.templates)
    deed, seen = "b'%s %a %a' % (self.weights, random.random(), self.dice.random())", set()
    for weights in ("w2", "w3"):
        Path(f"{package}.weights").write_text(weights)
        answer = await done(engine, "old", deed, requester=weights.encode(), expected=b"a lie")
        assert answer.startswith(f"{weights} {random.Random(5).random()} ")
        seen.add(answer.split()[2])
    assert len(seen) == 2
    assert probe_function("old", SETTINGS, engine.workers.templates) is tested


@pytest.mark.parametrize("name", ["old", "undeclared"])
async def test_a_function_that_is_added_again_is_loaded_again(
    engine: WithWarmWorkers, package: Path, name: str
) -> None:
    store = FunctionStore(package.parent)
    sold = SoldFunctions(store, SETTINGS, engine.workers.templates)
    for weights in ("w2", "w3"):
        Path(f"{package}.weights").write_text(weights)
        store.add(name, prices_of(1))
        await sold.survey()
        assert await done(engine, name, "self.weights") == weights
    await sold.survey()
    assert engine.workers.idle[0].is_usable()


def test_search_has_a_self_test_and_the_build_with_which_release_0_2_votes() -> None:
    loaded = probe_function("search", SETTINGS)
    assert loaded.answer
    assert loaded.build.hex() == "4e5b91ffa1798757711d0d12a05b0122a32fce0dd6554fa9a7485d028db9be7f"


def test_a_killed_template_names_a_fix(engine: WithWarmWorkers) -> None:
    template = engine.workers.templates.loaded("weighted", lambda: FunctionTemplate("weighted", SETTINGS))
    template.kill()
    with pytest.raises(UnsupportedMachine, match="has ended; fix: check that enough memory is free"):
        template.fork()


def test_an_operators_own_package_wins_a_name_of_the_catalogue(package: Path) -> None:
    assert model_named("resnet18")
    points = "[quorate.functions]\nresnet18 = strange:Weighted\n"
    (package.parent / "strange-1.0.dist-info" / "entry_points.txt").write_text(points)
    assert model_named("resnet18") is None
    assert probe_function("resnet18", SETTINGS).answer == b"w"


async def test_a_function_confirms_an_output_or_computes_it_and_names_its_bill(engine: WithWarmWorkers) -> None:
    for expected, output in {b"7": b"7", b"8": b"own", b"no number": b"own", None: b"own"}.items():
        ran = await engine.run(task("weighted", "do", data=b"b'own'", expected=expected))
        assert (ran.output, ran.is_confirmed, ran.metered_ms) == (output, output == expected, 60_000 * len(output))


async def test_a_refusal_has_the_same_words_after_each_load(engine: WithWarmWorkers) -> None:
    deed = "[].index((object(), set('abcdefgh')))"
    first = await done(engine, "gullible", deed)
    assert "cannot use its input" in first
    assert await done(engine, "weighted", deed) == first


async def test_a_changed_package_does_not_vote_as_the_agreed_build(engine: WithWarmWorkers, package: Path) -> None:
    agreed = build_engine(probe_function("gullible", SETTINGS).build)
    assert said(await engine.run(task("gullible", data=b"a", engine=agreed))) == "a"
    package.write_text(PACKAGE + "# changed")
    with pytest.raises(BrokenFunction, match="files of gullible have changed"):
        await engine.run(task("gullible", engine=agreed, requester=b"bob"))


def npy(*numbers: float) -> bytes:
    return b"\x93NUMPY\x01\x00v\x00{'descr': '<f8', 'shape': (2,), }\n" + struct.pack("<2d", *numbers)


@pytest.mark.parametrize(
    ("given", "known", "is_same"),
    [
        (b"[[0.30000000000000004, 1e-17]]", b"[[0.3, -2.5e-17]]", True),
        (b"[[0.3, 7.0]]", b"[[0.3, 7.1]]", False),
        (b"german 0.99 a", b"german 1.00 a", True),
        (b"dutch 0.99 a", b"german 0.99 a", False),
        (b"a:100001", b"a:100000", False),
        (npy(1, 2.0001), npy(1, 2), True),
        (npy(1, 2.1), npy(1, 2), False),
        (npy(1, float("nan")), npy(1, 2), False),
        (npy(1, 2)[:-1], npy(1, 2), False),
    ],
)
def test_a_spot_check_forgives_last_digits_only(given: bytes, known: bytes, is_same: bool) -> None:
    program, runs = function_program("f"), [ElementOutcome("success", 0, output, ()) for output in (given, known)]
    assert (not kind_of(program).difference(program, *runs)) == is_same
    assert kind_of(program).difference(voted_on(program), *runs)


async def test_a_word_that_is_no_file_names_a_function(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("notes").write_text("a secret river")
    draft = draft_of(JobOptions(input=Path("notes")), ("search", "river"))
    assert (draft.private, draft.arguments) == (True, ())
    assert (await arun_here(draft)).elements[0].written == b"input:1: a secret river\n"
    with pytest.raises(ContradictoryOptions, match=r"^env: this option does not apply to a provider's function"):
        draft_of(JobOptions(input=Path("notes"), env=("A=b",)), ("search",))
