"""One member of a service: Flask with SQLite beside native Python, a message on 1 GB of state beside one on 1 MB, and
waking. Times are processor time of worker and parent together, unless their name says wall. Needs the runtime `python`.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import runpy
import statistics
import tempfile
import time
from pathlib import Path

from _machine import facts

from quorate.execute.pool.placement import PoolSettings
from quorate.execute.runtimes.store import RuntimeStore
from quorate.hosting.merkle_dag import DATA, DATA_BYTES, LIST, HeldPieces, put_listing, span_bytes
from quorate.model.service_release import FolderItem, Release
from quorate.model.units import MIB, Digest
from quorate.model.web import WebHeader, WebRequest
from quorate.products.services.client.release_builder import PackOptions, packed
from quorate.products.services.runtime.cgi import variables_of
from quorate.products.services.runtime.images import AppStore
from quorate.products.services.runtime.runner import AppCall, AppState
from quorate.products.services.runtime.workers import JailedApps

BOOK = Path(__file__).parents[1] / "examples/services/book/app.py"
ROUNDS, CALLS = 7, 20
SIGN = WebRequest("POST", "/sign", (WebHeader("content-type", "application/x-www-form-urlencoded"),), b"line=hello")
SCRIBBLE = """import os, random
def app(environ, start_response):
    if environ["REQUEST_METHOD"] == "POST":
        with open("large", "r+b") as file:
            file.seek(random.randrange(os.path.getsize("large") - 8))
            file.write(os.urandom(8))
    start_response("200 OK", [])
    return []
"""


class PatternPieces(HeldPieces):
    """Holds a gigabyte in little memory: a block of the large file is its place, repeated."""

    def get(self, digest: Digest) -> bytes | None:  # type: ignore[override]
        piece = super().get(digest)
        return DATA + piece[1:] * (DATA_BYTES // 8) if piece and piece[:1] == b"P" else piece

    def large(self, start: int, size: int) -> Digest:
        if size > DATA_BYTES:
            span = span_bytes(size)
            return self.put(LIST + b"".join(self.large(at, span) for at in range(start, start + size, span)))
        digest = self.put(DATA + start.to_bytes(8) * (DATA_BYTES // 8))
        self[digest] = b"P" + start.to_bytes(8)
        return digest


class Member:
    def __init__(self, runner: JailedApps, release: Release, pieces: HeldPieces, *items: FolderItem) -> None:
        self._runner, self._release, self._pieces = runner, release, pieces
        self._state, self._number = AppState(*put_listing(pieces, items)), 0

    async def ms(self, count: int = CALLS) -> tuple[float, float]:
        """Processor time and wall time of one message."""
        cpu_s, wall_s = self._cpu_s(), time.perf_counter()
        for _ in range(count):
            self._number += 1
            call = AppCall(SIGN, "visitor", self._number, 0, self._number.to_bytes(8))
            (end,) = await self._runner.run(self._release, self._state, [call], self._pieces)
            assert end.reply.status == 200, end
            self._state = end.state
        return (self._cpu_s() - cpu_s) / count * 1e3, (time.perf_counter() - wall_s) / count * 1e3

    def _cpu_s(self) -> float:
        counters = (Path(f"/proc/{worker.pid}/schedstat").read_text() for worker in self._runner.workers.values())
        return time.process_time() + sum(int(text.split()[0]) for text in counters) / 1e9


def native_ms(app: object) -> tuple[float, float]:
    assert callable(app)
    environ = {**variables_of(AppCall(SIGN, "visitor", 0, 0, b"")), "wsgi.url_scheme": "http"}
    cpu_s, wall_s = time.process_time(), time.perf_counter()
    for _ in range(CALLS):
        assert b"".join(app({**environ, "wsgi.input": io.BytesIO(SIGN.body)}, lambda *given: None)).startswith(
            b"signed"
        )
    return (time.process_time() - cpu_s) / CALLS * 1e3, (time.perf_counter() - wall_s) / CALLS * 1e3


def median(values: object) -> float:
    return round(statistics.median(values), 2)  # type: ignore[arg-type]


async def flask_figures(runner: JailedApps) -> dict[str, float]:
    member, native = Member(runner, *packed(BOOK)[:2]), runpy.run_path(str(BOOK))["app"]
    await member.ms()
    pairs, wakings = [(await member.ms(), native_ms(native)) for _ in range(ROUNDS)], []
    for _ in range(ROUNDS):
        await runner.close()
        wakings.append(await member.ms(1))
    return {
        "flask_ms": median(ours[0] for ours, _ in pairs),
        "flask_native_ms": median(theirs[0] for _, theirs in pairs),
        "flask_to_native": median(ours[0] / theirs[0] for ours, theirs in pairs),
        "flask_to_native_wall": median(ours[1] / theirs[1] for ours, theirs in pairs),
        "flask_to_native_goal_max": 4,
        "waking_ms": median(cpu for cpu, _ in wakings),
        "waking_wall_ms": median(wall for _, wall in wakings),
        "waking_wall_ms_goal_max": 300,
    }


async def state_figures(runner: JailedApps) -> dict[str, float]:
    Path("app.py").write_text(SCRIBBLE)
    (release, program, _), pieces = packed("app.py", PackOptions(state_bytes=2048 * MIB)), PatternPieces()
    pieces.update(program)
    files = (FolderItem("large", False, size, pieces.large(0, size)) for size in (MIB, 1024 * MIB))
    small, large = (Member(runner, release, pieces, file) for file in files)
    await small.ms()
    pairs = [((await large.ms())[0], (await small.ms())[0]) for _ in range(ROUNDS)]
    return {
        "on_1_mb_ms": median(one for _, one in pairs),
        "on_1_gb_to_1_mb": median(one / other for one, other in pairs),
        "on_1_gb_to_1_mb_goal_max": 1.5,
    }


async def measure() -> dict[str, float]:
    runner = JailedApps(AppStore(PoolSettings(niceness=0), RuntimeStore(), None))
    try:
        return await flask_figures(runner) | await state_figures(runner)
    finally:
        await runner.close()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        print(json.dumps({"figures": asyncio.run(measure()), "machine": facts(Path(folder)), "peers": {}}))
