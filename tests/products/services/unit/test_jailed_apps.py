"""WASI programs in real workers: what fails leaves the state alone, and nothing stops the next message."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.fakes.apps import COUNTER, NO_STATE, UnjailedApps, wasi_release, web_call
from tests.support.long_mode import long_mode_only
from tests.support.programs.compilers import need_go
from tests.support.transport.meshes import until

from quorate.errors import WorldError
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.runtimes.published import runtime_named
from quorate.execute.runtimes.store import RuntimeStore
from quorate.execute.wasm.code_cache import ArtefactStore
from quorate.hosting.merkle_dag import HeldPieces, put_folder
from quorate.model.services.service_release import Release
from quorate.model.units import MIB
from quorate.products.services.client.release_builder import packed
from quorate.products.services.runtime import workers
from quorate.products.services.runtime.prepared_releases import AppStore
from quorate.products.services.runtime.runner_interface import AppState
from quorate.products.services.runtime.workers import DIED, JailedApps

pytestmark = pytest.mark.slow


ENDLESS = 10**11


@pytest.fixture(scope="module")
def shelf(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AppStore]:
    made = AppStore(PoolSettings(), RuntimeStore(), ArtefactStore(tmp_path_factory.mktemp("code") / "a", bytes(32)))
    yield made
    made.forker.close()


@pytest.fixture
async def runner(shelf: AppStore) -> AsyncIterator[JailedApps]:
    made = JailedApps(shelf)
    yield made
    await made.close()


async def busy_pid(runner: JailedApps, release: Release, is_read: bool = False, other_than: int = 0) -> int:
    """The worker, once its guest has looped for a while."""
    while True:
        await asyncio.sleep(0.01)
        worker = runner.workers.get((release, is_read))
        pid = worker.pid if worker else 0
        if pid not in (0, other_than) and int(Path(f"/proc/{pid}/stat").read_text().split()[13]) >= 15:
            return pid


async def test_a_failing_message_leaves_the_state_and_the_next_one_runs(runner: JailedApps) -> None:
    failures = {
        "fill": "the state is full",
        "trap": "crashed with unreachable",
        "loop": "does it loop",
        "deep": "stack",
        "exit": "exit code 3",
        "sock": "no sockets",
        "grow": "bytes of memory",
        "mute": "as in CGI",
    }
    release, pieces = wasi_release()
    calls = [web_call(body=body.encode()) for body in ("one", *failures, "send")]
    first, *failed, last = ends = await runner.run(release, NO_STATE, calls, pieces)
    for end, (body, why) in zip(failed, failures.items(), strict=True):
        assert (end.reply.status, end.state, end.events) == (507 if body == "fill" else 500, first.state, ())
        assert why in end.reply.body.decode()
        assert why in end.log.decode()
    assert (last.reply.body, last.events, last.letters) == (two := b"00000002", (("count", two),), (("other", two),))
    assert last.state == AppState(*put_folder(HeldPieces(), {"count": two}))
    assert ends == await UnjailedApps().run(release, NO_STATE, calls, wasi_release()[1])
    status = Path(f"/proc/{runner.workers[release, False].pid}/status").read_text()
    assert "Seccomp:\t2" in status


async def test_a_read_drops_what_it_writes(runner: JailedApps) -> None:
    release, pieces = wasi_release()
    before = dict(pieces)
    writing, plain = await runner.run(release, NO_STATE, [web_call("GET /", b"send"), web_call("GET /")], pieces)
    assert (writing.wrote, writing.state, writing.events, writing.letters) == (True, NO_STATE, (), ())
    assert (plain.wrote, plain.reply.body, pieces) == (False, b"00000000", before)


async def test_a_looping_read_does_not_hold_up_messages_and_closing_ends_it(runner: JailedApps) -> None:
    release, pieces = wasi_release(fuel=ENDLESS)
    read = asyncio.create_task(runner.run(release, NO_STATE, [web_call("GET /", b"loop")], pieces))
    await busy_pid(runner, release, is_read=True)
    assert (await runner.run(release, NO_STATE, [web_call(body=b"a")], pieces))[0].reply.status == 200
    assert not read.done()
    await runner.close()
    with pytest.raises(WorldError):
        await read
    assert (await runner.run(release, NO_STATE, [web_call(body=b"a")], pieces))[0].reply.status == 200


async def test_a_message_whose_worker_dies_twice_is_a_500_with_all_fuel(runner: JailedApps) -> None:
    release, pieces = wasi_release(fuel=ENDLESS)
    calls = [web_call(body=body) for body in (b"a", b"loop", b"a")]
    running, pid = asyncio.create_task(runner.run(release, NO_STATE, calls, pieces)), 0
    for _ in range(2):
        os.kill(pid := await busy_pid(runner, release, other_than=pid), signal.SIGKILL)
    first, dead, last = await running
    assert (dead.reply.status, dead.fuel, dead.state) == (500, ENDLESS, first.state)
    assert last.reply.body == b"00000002"


async def test_the_wall_clock_ends_a_message(shelf: AppStore, monkeypatch: pytest.MonkeyPatch) -> None:
    release, pieces = wasi_release(fuel=ENDLESS)
    runner = JailedApps(shelf)
    await runner.trial(release, pieces)
    monkeypatch.setattr(workers, "wall_s_for", lambda fuel, settings: 0.2 if fuel else settings.start_s)
    (end,) = await runner.run(release, NO_STATE, [web_call(body=b"loop")], pieces)
    await runner.close()
    assert DIED in end.reply.body.decode()


async def test_a_missing_piece_is_a_fault_of_the_machine(runner: JailedApps) -> None:
    release, pieces = wasi_release()
    state = AppState(*put_folder(HeldPieces(), {"count": b"00000041"}))
    with pytest.raises(WorldError, match="is missing on this machine"):
        await runner.run(release, state, [web_call(body=b"a")], pieces)
    put_folder(pieces, {"count": b"00000041"})
    assert (await runner.run(release, state, [web_call(body=b"a")], pieces))[0].reply.body == b"00000042"


async def test_a_release_that_does_not_start_says_why(runner: JailedApps) -> None:
    good, pieces = wasi_release()
    silent = wasi_release('(module (memory (export "memory") 1) (func (export "_start")))', pieces)[0]
    for release, why in (
        (silent, "as in CGI"),
        (wasi_release("(module)", pieces)[0], "_start"),
        (replace(good, files=put_folder(pieces, {"app.wasm": b"text"})[0]), "not a WebAssembly module"),
        (replace(good, entry="other.wasm"), "no such file"),
        (replace(good, fuel=0), "fuel"),
        (replace(good, environment=("A",)), "NAME=value"),
        (replace(good, kind="python"), "runtime"),
    ):
        assert why in await runner.trial(release, pieces)
    assert (await runner.run(silent, NO_STATE, [web_call()], pieces))[0].reply.status == 500
    python = replace(good, kind="python", entry="app:app", runtime=runtime_named("python").program.digest)
    assert "quorate runtime add python" in runner.lacks(python)
    assert "MiB of memory" in runner.lacks(replace(good, memory_bytes=4000 * MIB))
    assert not runner.lacks(good)


async def test_a_large_module_is_compiled_once_and_an_idle_worker_ends(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    release, pieces = wasi_release(COUNTER[:-1] + f'(data (i32.const 1000) "{"x" * 40_000}"))')
    caplog.set_level("INFO", "quorate.node")
    for _ in range(2):
        shelf = AppStore(PoolSettings(idle_s=0.01), RuntimeStore(), ArtefactStore(tmp_path / "code", bytes(32)))
        runner = JailedApps(shelf, is_alone=True)
        assert (await runner.run(release, NO_STATE, [web_call(body=b"a")], pieces))[0].reply.body == b"00000001"
        await until(lambda runner=runner: not runner.workers, 5)
        await runner.close()
    assert caplog.text.count("compiling program") == 1


GO = """package main
import ("fmt"; "net/http"; "net/http/cgi"; "os")
func main() {
    http.HandleFunc("POST /add", func(w http.ResponseWriter, r *http.Request) {
        old, _ := os.ReadFile("lines.txt")
        lines := append(old, r.FormValue("line")...)
        os.WriteFile("lines.txt", lines, 0o644)
        fmt.Fprintf(w, "%s %s", r.Header.Get("Quorate-Message"), lines)
    })
    http.Handle("GET /", http.FileServer(http.Dir("static")))
    cgi.Serve(nil)
}"""


@long_mode_only
async def test_go_serves_by_its_own_library(runner: JailedApps, tmp_path: Path) -> None:
    need_go()
    (tmp_path / "main.go").write_text(GO)
    (tmp_path / "static").mkdir()
    (tmp_path / "static/index.html").write_text("page")
    release, pieces, _ = packed(tmp_path / "main.go")
    calls = [web_call("POST /add", b"line=a", 1), web_call("POST /add", b"line=b", 2), web_call("GET /")]
    ends = await runner.run(release, NO_STATE, calls, pieces)
    assert [end.reply.body for end in ends] == [b"1 a", b"2 ab", b"page"]
