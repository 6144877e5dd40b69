"""Host and guest have their own code for the format of chunks."""

import pytest
from tests.support.fakes.apps import wasi_release

from quorate.execute.engine import RunEnd
from quorate.execute.runtimes import chunk_format
from quorate.execute.runtimes.published import runtime_named
from quorate.guest import chunks
from quorate.guest.values import pack
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunFile
from quorate.products.services.runtime.messages import find_release_problem

CHUNK = chunks.pack_chunk([b"one", b""], output_bytes=200, fuel=1 << 40, run_ms=5)


def test_the_host_reads_a_chunk_but_no_part_of_one() -> None:
    assert chunk_format.chunk_in(CHUNK) == ([b"one", b""], 200, 1 << 40)
    assert not any(chunk_format.chunk_in(CHUNK[:size]) for size in range(len(CHUNK)))


@pytest.mark.parametrize(
    "stdin",
    [
        CHUNK + b"i",
        b"S" + CHUNK[1:],
        chunks.pack_chunk([]),
        chunks.pack_chunk([b""], fuel=-1),
        b"C" + pack(([1], 0, 0, 0)),
    ],
)
def test_other_input_is_no_chunk(stdin: bytes) -> None:
    assert chunk_format.chunk_in(stdin) is None


@pytest.mark.parametrize("code", [1, 128, 2**32 - 1])
def test_the_host_writes_ends_as_a_guest_does(code: int) -> None:
    ends = chunks.ChunkEnds(0)
    ends.add("nonzero_exit", code, b"out", b"log", {"\xe4.txt": b"new"})
    end = RunEnd(RunStatus.NONZERO_EXIT, 0, b"out", b"log", code, files=(RunFile("\xe4.txt", b"new"),))
    assert chunk_format.packed_list([chunk_format.packed_end(end)]) == ends.packed()
    assert chunk_format.ENDS == chunks.ENDS


def test_no_service_runs_in_a_runtime_for_chunks_or_in_a_preloaded_one() -> None:
    """Members of earlier releases do not know it, and all must give one verdict."""
    for known in runtime_named("python").variants:
        release, _ = wasi_release(kind="python", entry="app:app", runtime=known.program.digest)
        assert bool(find_release_problem(release)) == bool(known.runs_chunks or known.preloading)
