"""Runs a script as `quorate run --here` does, in a worker that lives as long as the test process."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import time
from functools import cache
from pathlib import Path

from tests.support.programs.native import STORE, native_visible
from tests.support.programs.runtimes import runtime_pool, runtimes_visible

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.keys.sealing import quoted_core
from quorate.client.local import local_run
from quorate.execute.engine import Module
from quorate.execute.kind import guest_of
from quorate.execute.kinds import kind_of
from quorate.execute.native.engine import NativeScripts
from quorate.execute.pool.placement import PoolSettings


@cache
def _worker(runtime):
    runner, stack = asyncio.Runner(loop_factory=asyncio.new_event_loop), contextlib.AsyncExitStack()
    atexit.register(runner.close)
    atexit.register(lambda: runner.run(stack.aclose()))
    if runtime == "native":
        engine = NativeScripts(STORE, 1)
        stack.push_async_callback(engine.close)
        runner.run(engine.start())
        return runner, engine
    return runner, runner.run(stack.enter_async_context(runtime_pool(PoolSettings(slots=1, memory_bytes_max=2**30))))


def write(files):
    """Makes the files in the current folder."""
    for path, content in files.items():
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_bytes(content if isinstance(content, bytes) else content.encode())


def run_script(program, runtime="python-small", **request):
    """The element and the log of a run in the current folder."""
    return run_request(RunRequest(program=program, runtime=runtime, **request))


def run_request(request, runnable=None):
    runtime = request.runtime
    with native_visible() if runtime == "native" else runtimes_visible(runtime):
        draft = local_run.runnable_here(builder_of(request, runnable).build())
        runner, pool = _worker(runtime)
    core = quoted_core(draft, local_run._NOBODY, time.time_ns() // 1_000_000)
    guest = guest_of(core, draft.input, tuple(Module(*module) for module in draft.modules.items()), {})
    done = runner.run(pool.run(kind_of(draft.program).task(b"here", core, guest)))
    ran = local_run.describe_execution(done, core.run_ms_most)
    return ran.elements[0], ran.logs[0].decode()


def output_of(source, runtime="python-small", **request):
    """What a script prints that ends well and logs nothing. It is written to job.py in the current folder."""
    write({"job.py": source})
    element, log = run_script("job.py", runtime, **request)
    assert (element.status, log) == ("success", "")
    return element.written.decode()
