"""The input that follows a segment, the link in its vote, and the jobs that cannot be segments."""

from __future__ import annotations

import dataclasses
from hashlib import sha256
from pathlib import Path
from tempfile import NamedTemporaryFile

import pytest
from msgspec.structs import replace

from quorate.client.chains.rules import list_date_notes
from quorate.client.draft import Draft
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.drafting.segment_drafts import draft_first_segment, draft_next_segment
from quorate.client.local.local_run import core_here, run_here
from quorate.crypto.data_sealing import uses_of
from quorate.crypto.segment_links import tag_input
from quorate.errors import ContradictoryOptions, InvalidField, MalformedBytes, TooLarge
from quorate.execute.engine import Execution
from quorate.execute.kind import guest_of
from quorate.execute.kinds.wasm import ANSWERS, EXITS
from quorate.execute.segment_dates import choose_dates
from quorate.execute.segment_state import complete_segment
from quorate.model.job_parts.dataset import DataFile, DataSet
from quorate.model.runs.large_files import LARGE_RESULTS_FILE, LargeFile, LargeFiles, read_large_files
from quorate.model.runs.segments import next_input
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile, RunInput, Segment
from quorate.model.serialization.codec import encode
from quorate.model.units import MIB
from quorate.privacy.claims import build_link, build_output

KEY = bytes(32)
ASKS_FOR_NEXT = b"""(module
  (import "wasi_snapshot_preview1" "path_open" (func (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 1) (func (export "_start") i32.const 85 call $exit))"""


def given_with(*files: RunFile, data: tuple[DataSet, ...] = ()) -> RunInput:
    return RunInput(replace(NO_WORKSPACE, files=files, data=data, segment=Segment(1, 85, KEY, (), ())), (), (b"",))


def ended(*files: RunFile, **more: object) -> Execution:
    return Execution(**{"status": RunStatus.NONZERO_EXIT, "exit_code": 85, "files": files, **more})


def data_set(*paths: str) -> DataSet:
    return DataSet(KEY, tuple(DataFile(path, 1) for path in paths), (KEY,))


def draft_of(module: bytes = ASKS_FOR_NEXT, **request: object) -> Draft:
    with NamedTemporaryFile(suffix=".wat" if module is ASKS_FOR_NEXT else ".wasm") as file:
        Path(file.name).write_bytes(module)
        return builder_of(RunRequest(program=file.name, **request)).build()


def test_replaced_files_are_hidden_in_their_data_set_and_an_unused_set_is_dropped() -> None:
    given = given_with(RunFile("in/the/way", b""), RunFile("x", b""), data=(data_set("a", "b"), data_set("c")))
    written = (RunFile(".packages/record", b"1"), RunFile("a", b"2"), RunFile("in", b"3"), RunFile("x/y", b"4"))
    workspace = next_input(given, build_output(ended(*written, removed=("c",))), None).workspace
    assert (workspace.files, workspace.data) == (written[1:], (data_set("", "b"),))
    assert (workspace.segment.number, workspace.segment.carried) == (2, ("a", "in", "x/y"))
    assert uses_of(workspace.data) == uses_of(given.workspace.data[:1])
    with pytest.raises(InvalidField):
        replace(workspace, segment=None)


def test_carried_files_are_in_the_order_of_their_last_change_and_then_of_their_numbers() -> None:
    first = ended(*(RunFile(path, b"1") for path in ("a", "s10", "s9", "z")))
    given = next_input(given_with(), build_output(first), None)
    assert given.workspace.segment.carried == ("a", "s9", "s10", "z")
    large = LargeFiles(files=(LargeFile("s9", 1, sha256(b"2").digest()), LargeFile("z", 1, sha256(b"1").digest())))
    second = ended(RunFile(LARGE_RESULTS_FILE, encode(large)), RunFile("a", b"2"), RunFile("s10", b"1"))
    segment = next_input(given, build_output(second), None).workspace.segment
    assert segment.carried == ("s10", "z", "a", "s9")
    with pytest.raises(InvalidField, match="one digest for each"):
        replace(segment, digests=())


def test_carried_files_are_dated_between_the_inputs_and_the_start() -> None:
    usual_s = {"old": 5, "recent": 99, "future": 500, "d/b": 7}
    dates_ns = choose_dates(("d/b", "a", "d/a"), {path: one * 10**9 for path, one in usual_s.items()}, 100 * 10**9)
    expected_s = {"old": 5, "recent": 95, "future": 96, "d/b": 97, "a": 98, "d/a": 99, "d": 99}
    assert dates_ns == {path: one * 10**9 for path, one in expected_s.items()}
    assert choose_dates(("a",), {"b": 0}, 0) == {"a": 0, "b": 0}


@pytest.mark.parametrize(
    ("new", "is_noted"),
    [
        (("2.pt", "log.txt"), False),
        (("best.pt", "last.pt"), True),
        (("slot_a", "slot_b"), True),
        (("step9/model", "step10/model"), True),
    ],
)
def test_only_alike_files_of_one_segment_get_a_note_on_their_order(new: tuple[str, ...], is_noted: bool) -> None:
    draft = draft_next_segment(draft_first_segment(draft_of(), 85, KEY), build_output(ended(RunFile("1.pt", b""))))
    output = build_output(ended(*(RunFile(path, b"") for path in sorted(("1.pt", *new)))))
    assert list(list_date_notes(draft, draft_next_segment(draft, output))) == ["order"] * is_noted


def test_only_the_chosen_exit_code_links_to_a_next_input() -> None:
    given = given_with()
    execution = ended(RunFile("state", b"1"))
    link = build_link(given, execution, None)
    assert (link.start, link.next) == (tag_input(given), tag_input(next_input(given, build_output(execution), None)))
    for other in (ended(exit_code=84), ended(status=RunStatus.OUTPUT_LIMIT)):
        assert build_link(given, other, None).next == b""


@pytest.mark.slow
def test_a_state_that_does_not_fit_beside_the_inputs_becomes_large_or_ends_the_chain(tmp_path: Path) -> None:
    given = given_with(RunFile("fixed", bytes(62 * MIB)))
    execution = ended(RunFile("small", b"1"), RunFile("state", bytes(3 * MIB)))
    moved = complete_segment(execution, given, str(tmp_path), is_private=True)
    assert [file.path for file in read_large_files(moved.files)] == ["state"]
    assert complete_segment(execution, given, "", is_private=True) == execution
    assert build_link(given, execution, None).next == b""
    with pytest.raises(TooLarge, match="after segment 1 are too large"):
        next_input(given, build_output(execution), None)


@pytest.mark.slow
def test_a_module_that_touches_no_file_still_returns_the_state() -> None:
    output = build_output(ended(RunFile("state", b"1")))
    assert run_here(draft_next_segment(draft_first_segment(draft_of(), 85, KEY), output)).output == output


def test_a_member_refuses_a_job_that_misstates_its_number() -> None:
    draft = draft_first_segment(draft_of(), 85, KEY)
    assert guest_of(core_here(draft), draft.input, (), {}).workspace.segment.number == 1
    for number in (0, 2):
        with pytest.raises(MalformedBytes, match="number of the segment"):
            guest_of(replace(core_here(draft), segment=number), draft.input, (), {})


def test_what_cannot_be_a_segment_is_refused_by_name() -> None:
    for draft, words in (
        (draft_of(inputs=[b"1", b"2"]), "an array"),
        (draft_of(ANSWERS), "without access to files"),
        (draft_of(EXITS), "without access to files"),
        (dataclasses.replace(draft_of(), privacy=("padded",)), "privacy padded"),
        (dataclasses.replace(draft_of(), continues="ab"), "resumes a preempted"),
    ):
        with pytest.raises(ContradictoryOptions, match=f"{words}.* cannot run in segments"):
            draft_first_segment(draft, 85, KEY)
    for exit_code in (0, 1, 137, 256):
        with pytest.raises(InvalidField, match="cannot ask for another segment"):
            draft_first_segment(draft_of(), exit_code, KEY)
