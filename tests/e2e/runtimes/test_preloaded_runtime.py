"""The preloaded editions of the runtimes give the answers of the released ones for much less fuel."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.programs.runtimes import needs_runtime, runtime_pool
from tests.support.programs.scripts import write

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.execute.engine import Execution, Task
from quorate.execute.runtimes.install import script_task
from quorate.execute.runtimes.published import for_chunks, published
from quorate.execute.starter_packing import STARTER
from quorate.model.runs.workspace import RunFile, RunInput
from quorate.model.serialization.codec import decode

pytestmark = pytest.mark.slow

each_runtime = pytest.mark.parametrize("runtime", ["python-small", "python"])

SALES = Path(__file__).parents[3] / "examples" / "sales"
WORLD = """
import functools, os, sys
def depth(n):
    try:
        return depth(n + 1)
    except RecursionError:
        return n
print(depth(0), type(functools.cache(depth)), list(globals()), __loader__, input())
print(sys.argv, sys.path, sys.flags, os.environ, os.getcwd(), os.listdir(), os.path.exists("missing.txt"))
"""
SCRIPTS: dict[str, dict[str, str]] = {
    "what a script sees": {"job.py": WORLD},
    "random numbers": {"job.py": "import os, random, uuid\nprint(random.random(), os.urandom(4), uuid.uuid4())"},
    "a traceback": {"job.py": "import json\nopen('made.txt', 'w').write('x')\njson.loads('{')"},
    "a syntax error at run time": {"job.py": "exec('1 +')"},
    "a module that hides a preloaded one": {
        "job.py": "import keyword; print(hasattr(keyword, 'A'))",
        "keyword.py": "A = 1",
    },
}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def draft_tasks(runtime: str, files: Mapping[str, str]) -> tuple[Task, Task]:
    """Return the tasks of job.py for the two editions that its draft offers: the preloaded and the released one."""
    released = needs_runtime(runtime)
    write(files)
    others = [name for name in files if name != "job.py"]
    draft = builder_of(RunRequest(program="job.py", files=others, runtime=runtime)).build()
    first, second = (variant.program for variant in draft.variants)
    assert (first, second) == (released.preloaded[-1].program, released.program), "run scripts/known_starter.py"
    assert for_chunks(first.digest) == released.for_chunks
    workspace = decode(draft.input, RunInput).workspace
    task = replace(script_task(released, b""), workspace=workspace, args=("an argument",), stdin=b"a line\n")
    return replace(task, digest=first.digest), task


def answer_of(ran: Execution) -> tuple[object, ...]:
    return ran.status, ran.exit_code, ran.output, ran.log, ran.files


@each_runtime
async def test_scripts_give_the_same_answers_in_both_editions(runtime: str) -> None:
    tasks = {name: draft_tasks(runtime, files) for name, files in SCRIPTS.items()}
    async with runtime_pool() as pool:
        fast = {name: await pool.run(task) for name, (task, _) in tasks.items()}
        for name, (_, task) in tasks.items():
            assert answer_of(fast[name]) == answer_of(await pool.run(task)), name
    assert [ran.exit_code for ran in fast.values()] == [0, 0, 1, 1, 0]


@each_runtime
async def test_the_sales_example_needs_the_same_little_fuel_on_any_worker_and_after_any_job(runtime: str) -> None:
    preloaded, released = draft_tasks(
        runtime, {"job.py": (SALES / "sales.py").read_text(), "sales.csv": (SALES / "sales.csv").read_text()}
    )
    spoiler, _ = draft_tasks(runtime, {"job.py": "import _starter, re; re.compile = _starter.start = None"})
    async with runtime_pool() as pool:
        first = await pool.run(preloaded)
    async with runtime_pool() as pool:
        assert (await pool.run(spoiler)).status == "success"
        second, plain = await pool.run(preloaded), await pool.run(released)
        bare = await pool.run(replace(released, workspace=replace(released.workspace, name="job.py")))
    assert answer_of(first) == answer_of(second) == answer_of(plain)
    assert first.fuel_used == second.fuel_used < bare.fuel_used, "it costs more than the script did without a starter"


async def test_a_script_that_does_not_seem_to_draw_numbers_has_a_fresh_seed_too() -> None:
    files = {"job.py": "import os; print(getattr(os, 'uran' + 'dom')(16).hex())"}
    tasks = [draft_tasks("python-small", files)[0] for _ in range(2)]
    async with runtime_pool() as pool:
        printed = [(await pool.run(task)).output for task in (*tasks, tasks[0])]
    assert printed[1] != printed[0] == printed[2]


def test_a_key_from_before_the_preloaded_editions_still_names_its_job() -> None:
    write({"job.py": "print(1)"})
    draft = builder_of(RunRequest(program="job.py")).build()
    released = tuple((known.program, known.description) for known in reversed(published()))
    assert len(draft.choices) == 2 * len(released)
    assert draft.fingerprint == dataclasses.replace(draft, choices=released).variants[0].fingerprint


async def test_a_starter_that_is_not_the_known_one_runs_as_it_was_sent() -> None:
    task, _ = draft_tasks("python-small", {"job.py": "print('script')"})
    files = tuple(
        RunFile(STARTER, file.content.replace(b"import os", b"import os; print(1)", 1))
        if file.path == STARTER
        else file
        for file in task.workspace.files
    )
    async with runtime_pool() as pool:
        ran = await pool.run(replace(task, workspace=replace(task.workspace, files=files)))
    assert ran.output == b"1\nscript\n"
