"""Whisper in a provider's worker, beside faster-whisper and beside the publisher's weights in transformers.

Loading is not in the CPU time. Our memory is the peak PSS of all processes of the function; the peer's is its peak RSS.
Word errors ignore case and punctuation. A wait is a silent call.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import os
import statistics
from pathlib import Path
from typing import Any

from _measure import Figure, report, require_equal, seconds_of, sized, workplace
from _network import descendants
from _peers import run_peer

from quorate.execute.engine import Execution, Limits
from quorate.execute.functions.catalogue import CatalogueModel, catalogue
from quorate.execute.functions.catalogue.hub import download
from quorate.execute.functions.model_install import ModelInstaller
from quorate.execute.functions.task import FunctionTask, function_program
from quorate.execute.functions.worker import FunctionWorker
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.warm_workers.engine import WithWarmWorkers
from quorate.execute.warm_workers.templates import ONE_THREAD
from quorate.model.claim import FUEL_PER_CPU_MS

SETTINGS = PoolSettings(slots=1, warm=0, niceness=0)
RUN_MS = 1_200_000
SAMPLE_S = 0.05
METHOD = (
    "{model} on {count} recordings of {seconds:.0f} s in all, one run. Each side has one thread, greedy search and "
    "timestamps, and is told the language."
)


class Provider:
    """Each call comes from another buyer."""

    def __init__(self, model: CatalogueModel) -> None:
        self.model = model
        self.engine = WithWarmWorkers(WorkerPool(SETTINGS), SETTINGS, FunctionWorker)
        self.peak_kib = 0

    async def call(self, sound: bytes, *arguments: str, expected: bytes | None = None) -> Execution:
        name = self.model.name
        limits = Limits(memory_bytes=self.model.call_memory_bytes, fuel=RUN_MS * FUEL_PER_CPU_MS, run_ms=RUN_MS)
        program: dict[str, Any] = {"module": name.encode(), "digest": function_program(name).digest, "entry": name}
        task = FunctionTask(
            id=b"", requester=os.urandom(32), stdin=sound, args=arguments, limits=limits, expected=expected, **program
        )
        running = asyncio.create_task(self.engine.run(task))
        while not (await asyncio.wait([running], timeout=SAMPLE_S))[0]:
            self.peak_kib = max(self.peak_kib, sum(map(pss_kib, descendants(os.getpid()))))
        require_equal((running.result().status, running.result().log), ("success", b""))
        return running.result()


def pss_kib(pid: int) -> int:
    with contextlib.suppress(FileNotFoundError, ProcessLookupError, IndexError):  # it has ended
        return int(Path(f"/proc/{pid}/smaps_rollup").read_text().partition("Pss:")[2].split()[0])
    return 0


def measure(model: CatalogueModel, sounds: list[Path]) -> tuple[list[Execution], list[float], int]:
    """The runs, the waits of the first buyer and of five more, and the peak of memory."""
    import numpy as np

    from quorate_models.whisper_sound import RATE, write_wav

    ModelInstaller(model, lambda _: None).install(None, lambda _: contextlib.nullcontext(lambda _: None))
    provider, silence = Provider(model), write_wav(np.zeros(RATE))
    with asyncio.Runner() as loop:
        try:
            waits_s = [seconds_of(lambda: loop.run(provider.call(silence))) for _ in range(6)]
            runs = [loop.run(provider.call(one.read_bytes(), f"language={one.name.split('-')[0]}")) for one in sounds]
        finally:
            loop.run(provider.engine.close())
    return runs, waits_s, provider.peak_kib


def prepare(model: CatalogueModel, python: Path, recordings: Path) -> list[Path]:
    """Fills the folders `source`, `converted` and `sounds`."""
    for folder in ("source", "sounds"):
        Path(folder).mkdir()
    for file in model.files:
        Path("source", file.path).symlink_to(download(model, file))
    run_peer(python, "speech", "prepare", "source", "converted", recordings, "sounds")
    sounds = sorted(Path("sounds").iterdir())
    while len(sounds) > sized(len(sounds), 2):
        sounds.pop().unlink()
    return sounds


def word_errors(python: Path, truths: list[str], texts: list[str]) -> float:
    Path("pairs.json").write_text(json.dumps([truths, texts]))
    return float(run_peer(python, "speech", "word_errors", "pairs.json"))


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    for flag, variable, meaning in (
        ("--peer-python", "BENCH_PEER_PYTHON", "a Python with faster-whisper, transformers, torch and jiwer"),
        ("--recordings", "BENCH_RECORDINGS", "a folder of LANGUAGE-NAME.wav (or .mp3, ...), each with its .txt"),
    ):
        default = os.environ.get(variable)
        parser.add_argument(flag, type=Path, default=default, required=not default, help=f"{meaning}; or {variable}")
    parser.add_argument("--model", default="whisper-tiny")
    parser.add_argument("--tiny", action="store_true", help="only two recordings")
    return parser.parse_args()


def main() -> None:
    given = options()
    model, python, recordings = catalogue()[given.model], given.peer_python.absolute(), given.recordings.absolute()
    os.environ.update(ONE_THREAD)
    with workplace():
        sounds = prepare(model, python, recordings)
        runs, waits_s, peak_kib = measure(model, sounds)
        minutes, cpu_s = sum(run.metered_ms for run in runs) / 60_000, sum(run.cpu_ms for run in runs) / 1000
        figures = []
        for kind in ("float32", "int8"):
            peer = run_peer(python, "speech", "faster", "converted", kind, "sounds")
            name = f"faster-whisper {peer['version']}, {kind}"
            figures += [
                Figure("CPU for a minute of speech", "s", cpu_s / minutes, name, peer["cpu_s"] / minutes, at_most=1.3),
                Figure("Memory to transcribe", "MiB", peak_kib / 1024, name, peer["peak_kib"] / 1024, at_most=1.5),
            ]
        peer = run_peer(python, "speech", "publisher", "source", "sounds")
        truths = [(recordings / f"{sound.stem}.txt").read_text() for sound in sounds]
        ours = word_errors(python, truths, [run.output.decode() for run in runs])
        theirs = word_errors(python, truths, peer["texts"])
    one_point_more = round(1 + 1 / theirs, 3) if theirs else None
    figures += [
        Figure("Word errors", "%", ours, f"transformers {peer['version']}", theirs, at_most=one_point_more),
        Figure("A later buyer's wait", "ms", 1000 * statistics.median(waits_s[1:]), "a cold start", 1000 * waits_s[0]),
    ]
    report(METHOD.format(model=model.name, count=len(sounds), seconds=60 * minutes), figures)


if __name__ == "__main__":
    main()
