"""A segment that only one machine runs returns its files at its limit. Under a vote, none does."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.programs.images import busybox_image, require_containers
from tests.support.programs.native import native_visible
from tests.support.programs.runtimes import runtimes_visible
from tests.support.values import TRUST, made, quorum, rerun

from quorate.client.draft import Draft
from quorate.client.drafting.defaults import put_fuel_first
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.drafting.segment_drafts import draft_first_segment
from quorate.client.local.local_run import build_task, run_here
from quorate.client.local.run_errors import error_of
from quorate.errors import RunTimeout
from quorate.execute.engine import Limits
from quorate.execute.sandbox import result_files, scratch
from quorate.execute.sandbox.command import JailCommand
from quorate.model.claim import FUEL_PER_CPU_MS, SegmentLink, Vote
from quorate.model.dispute import Dispute
from quorate.verify.methods import OWN

pytestmark = pytest.mark.slow
WRITE = "with open('state', 'w') as file:\n    file.write('7')\n"


@pytest.fixture(autouse=True)
def _without_a_network(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "none"))
    with runtimes_visible("python-small"):
        yield


def draft_of(request: RunRequest, **limits: Any) -> Draft:
    draft = builder_of(request).build()
    # A local run raises open limits to those of this machine.
    named = replace(draft.limits, **{"run_ms": 20_000, **limits})
    return dataclasses.replace(draft, proof=TRUST, limits=named, left_open=draft.left_open - {"run_ms", *limits})


def container(script: str, **limits: int) -> Draft:
    require_containers()
    Path("tool.tar").write_bytes(busybox_image())
    return draft_of(RunRequest(program="tool.tar", container=True, arguments=["sh", "-c", script]), **limits)


def script(source: str, runtime: str, **limits: int) -> Draft:
    Path("job.py").write_text(source)
    return draft_of(RunRequest(program="job.py", runtime=runtime), **limits)


def as_segment(draft: Draft) -> Draft:
    return draft_first_segment(draft, 85, bytes(32))


def run(draft: Draft) -> tuple[str, dict[str, bytes]]:
    ran = run_here(draft)
    assert ran.output is None or ran.output.removed == ()
    (element,) = ran.elements
    return element.status, dict(element.files)


def test_a_container_returns_its_files_at_the_time_limit() -> None:
    draft = container("printf 7 > state; printf wait >&2; sleep 20", run_ms=1_000)
    ran = run_here(as_segment(draft))
    assert (ran.elements[0].status, dict(ran.elements[0].files)) == ("out_of_fuel", {"state": b"7"})
    assert ran.logs[0].startswith(b"wait\nquorate: the program was stopped at the limit of its time; ")
    assert "reached its time limit; fix: pass --run-seconds 10" in str(error_of(draft, ran.elements, ran.logs[0]))
    with pytest.raises(RunTimeout):
        run(draft)


def test_a_container_returns_its_files_at_the_limit_of_processor_time() -> None:
    draft = container("printf 7 > state; while :; do :; done", fuel=300 * FUEL_PER_CPU_MS)
    assert run(as_segment(draft)) == ("out_of_fuel", {"state": b"7"})
    assert run(draft) == ("out_of_fuel", {})


def test_a_native_script_returns_its_files_at_the_time_limit() -> None:
    with native_visible():
        draft = script(WRITE + "while True:\n    pass", "native", run_ms=5_000)
        assert run(as_segment(draft)) == ("out_of_fuel", {"state": b"7"})


def test_a_module_returns_its_files_when_its_fuel_runs_out() -> None:
    draft = script(WRITE + "while True:\n    pass", "python-small", fuel=3 * 10**9)
    assert run(as_segment(draft)) == run(draft) == ("out_of_fuel", {"state": b"7"})


def test_a_module_with_only_a_time_limit_returns_its_files() -> None:
    # Copying uses much fuel in little time, so a busy machine does not change the outcome.
    draft = script(WRITE + "block = bytearray(10**5)\nwhile True:\n    bytes(block)", "python-small", run_ms=3_000)
    assert run(as_segment(draft)) == ("out_of_fuel", {"state": b"7"})


def test_only_the_default_fuel_of_an_unchecked_module_segment_is_lowered() -> None:
    draft = script(WRITE, "python-small")
    assert put_fuel_first(as_segment(draft)).limits.fuel == 20_000 * 10**6
    voted = dataclasses.replace(as_segment(draft), proof=quorum(3))
    named = as_segment(script(WRITE, "python-small", fuel=10**12))
    for other in (draft, voted, named, as_segment(container("true"))):
        assert put_fuel_first(other).limits == other.limits


def test_a_link_in_the_path_of_a_script_is_not_followed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tree = tmp_path / "tree"
    (tree / "lab/study").mkdir(parents=True)
    (tmp_path / "own").mkdir()
    (tree / "link").symlink_to(tmp_path)
    monkeypatch.setattr(scratch, "TREE", tree)
    for moved, found in {"/lab/study": "lab/study", "/link/own": ".job", "/../own": ".job", "/": ".job"}.items():
        command = JailCommand(argv=("true",), limits=Limits(), moved_folder=moved)
        assert result_files._find_stopped_folder(command) == tree / found


def test_only_a_run_that_is_compared_with_no_other_returns_files() -> None:
    draft = as_segment(container("true"))
    for proof, returns_files in ((TRUST, True), (OWN, True), (quorum(3), False), (rerun(10), False)):
        task = build_task(dataclasses.replace(draft, proof=proof))
        assert task.limits.returns_files_at_limit == returns_files, proof


def test_a_jury_does_not_refute_a_single_member_for_the_files_that_it_returned() -> None:
    dispute = made(Dispute, status="out_of_fuel", tag=b"1" * 32, members=(b"m" * 32,))
    vote = Vote("out_of_fuel", b"2" * 32, bytes(32), 1024, SegmentLink(bytes(32), b""))
    assert not dispute.is_refuted_by(vote)
    assert dispute.is_refuted_by(replace(vote, status="nonzero_exit"))  # the member has stopped too early
    assert dispute.is_refuted_by(replace(vote, link=None))
    assert replace(dispute, status="success").is_refuted_by(vote)
    assert replace(dispute, members=(b"m" * 32, b"n" * 32)).is_refuted_by(vote)
