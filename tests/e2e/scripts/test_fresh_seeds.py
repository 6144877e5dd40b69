"""Each job draws other random numbers, on which its providers still agree, unless the user names a seed."""

import re
import runpy
import shlex
from contextlib import nullcontext
from pathlib import Path

import pytest
from tests.support.networks.network import running
from tests.support.programs.native import native_visible
from tests.support.programs.runtimes import runtimes_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

import quorate

pytestmark = pytest.mark.slow
DICE = """(module
  (import "wasi_snapshot_preview1" "random_get" (func $random (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "\\10\\00\\00\\00\\10\\00\\00\\00")
  (func (export "_start")
    (drop (call $random (i32.const 16) (i32.const 16)))
    (i64.store (i32.const 16) (call $letters (i64.load (i32.const 16))))
    (i64.store (i32.const 24) (call $letters (i64.load (i32.const 24))))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8))))
  (func $letters (param i64) (result i64)
    (i64.or (i64.and (local.get 0) (i64.const 0x0f0f0f0f0f0f0f0f)) (i64.const 0x4040404040404040))))"""
NATIVE = {"runtime": "native", "here": True}
PROGRAMS = {
    "dice.wat": DICE,
    "draw.py": "import uuid; print(uuid.uuid4())",
    "key.py": "print(__import__('sec' + 'rets').token_hex())",
}


@quorate.job(runtime="python-small")
def draw():
    import random

    return random.getrandbits(64)


@pytest.fixture(scope="module")
def network():
    with runtimes_visible("python-small"), running(3) as started:
        yield started


@pytest.fixture
def typed(network, capfd, monkeypatch):
    monkeypatch.setenv("QUORATE_HOME", str(network.home))
    write(PROGRAMS)
    cli = cli_for(capfd, monkeypatch, network.home)

    def type_line(line, is_refused=False):
        done = cli(*shlex.split(line))
        assert (done.code != 0) == is_refused, done
        return done

    return type_line


@pytest.mark.parametrize("program", ["dice.wat", "--runtime python-small draw.py"])
def test_only_a_named_seed_or_a_repeated_key_gives_the_same_numbers(typed, program):
    key = f"--key {Path(program.split()[-1]).stem}"
    options = ("", "--public", key, "--seed 1", key, "--seed 1 --here")
    printed = [typed(f"run {option} {program}").out for option in options]
    assert (len(set(printed[:4])), printed[4:]) == (4, printed[2:4])


@pytest.mark.parametrize("program", ["dice.wat", "--runtime python-small draw.py", "--here --runtime native draw.py"])
def test_elements_with_equal_inputs_draw_other_numbers_that_a_named_seed_repeats(typed, program):
    write({"lines": "a\nb\na\na\nb\n"})
    with native_visible() if "native" in program else nullcontext():
        first, again = (typed(f"run --seed 1 --array lines {program}").out for _ in range(2))
    assert (len(set(re.findall(r"[-\w@]{16,36}", first))), again) == (5, first)


def test_each_job_from_the_builder_has_its_own_seed_unless_it_is_named_or_repeated(typed):
    def build():
        return quorate.Job.builder().wasm(Path("dice.wat")).private_input(b"").with_ownership_proof()

    draft, named = build().build(), build().seed(1).build()
    with quorate.connect() as compute:
        jobs = compute.submit_many([draft, draft, named, named, build().seed(2).build()])
        drawn = [compute.wait(job).decrypt() for job in jobs]
        assert (len(set(drawn)), drawn[2]) == (4, drawn[3])
        job = compute.submit(draft, key="built")
        earlier = build().without_seed().build()  # as earlier releases built it
        assert compute.submit(build().build(), key="built") == compute.submit(earlier, key="built") == job
        with pytest.raises(quorate.errors.IdempotencyConflict):
            compute.submit(named, key="built")


def test_each_call_of_a_function_draws_other_numbers(typed):
    assert draw() != draw()
    assert draw.options(seed=1)() == draw.options(seed=1, here=True)()


def run_map(top, body, **options):
    """Return what a map over three numbers gives, with these lines at the top of its file and in its function."""
    write({"walks.py": f"import quorate\n{top}\n@quorate.job(**OPTIONS)\ndef walk(n):\n    {body}\n"})
    return runpy.run_path("walks.py", {"OPTIONS": {"runtime": "python-small", **options}})["walk"].map([1, 2, 3])


@pytest.mark.parametrize(
    ("top", "body", "options"),
    [
        ("import random\nDICE = random.Random(1)", "return [DICE.random() for _ in range(n)]", {}),
        ("import random\nDICE = random.Random(1)", "return DICE.random()", {"parts": 3, "shared_interpreter": True}),
        ("import numpy\nBOX = [numpy.random.default_rng(1)]", "return BOX[0].random()", NATIVE),
        ("import seeded_numpy", "return seeded_numpy.draw()", NATIVE),
        ("import random, seeded", "return seeded.draw(), random.seed(n)", {"here": True}),
    ],
)
def test_a_map_stops_if_a_generator_gives_its_calls_the_same_numbers(typed, monkeypatch, top, body, options):
    write({"seeded.py": "import random\nrandom.seed(1)\ndef draw(): return random.random()"})
    write({"seeded_numpy.py": "import numpy as np\nnp.random.seed(1)\ndef draw(): return np.random.rand()"})
    monkeypatch.syspath_prepend(Path.cwd())
    with native_visible(), pytest.raises(quorate.FunctionFailed, match="seed the generator inside the function"):
        run_map(top, body, **options)


@pytest.mark.parametrize(
    ("top", "body"),
    [
        ("import random\nDICE = random.Random(1)", "DICE.seed(n); return DICE.random()"),
        ("import random\nDICE = random.Random()", "return DICE.random()"),
        ("import random\nTABLE = random.Random(1).sample(range(9), 4)", "return TABLE[n]"),
    ],
)
def test_a_map_may_use_a_generator_that_gives_each_call_its_own_numbers(typed, top, body):
    assert len(set(run_map(top, body, here=True))) == 3


@pytest.mark.parametrize("options", [{}, NATIVE])
def test_a_function_may_warn(typed, capfd, options):
    with native_visible():
        assert run_map("import warnings", "warnings.warn('low sample'); return n", **options) == [1, 2, 3]
    assert "walks.py:5: UserWarning: low sample" in capfd.readouterr().err


@pytest.mark.parametrize("option", ["--public", "--seed 1 --here"])
def test_secrets_from_a_known_seed_are_refused_unless_they_are_allowed(typed, option):
    line = f"run --runtime python-small {option} key.py"
    assert "add --allow known-seed" in " ".join(typed(line, is_refused=True).err.split())
    typed(line.replace("run", "run --allow known-seed", 1))


def test_a_bundle_does_not_publish_the_seed_of_a_secret_unasked(typed):
    typed("run --runtime python-small key.py")
    assert "--allow known-seed" in typed("receipt --bundle key.zip", is_refused=True).err
    assert not Path("key.zip").exists()
    typed("receipt --bundle key.zip --allow known-seed")
    assert "same " in typed("rerun key.zip").out
