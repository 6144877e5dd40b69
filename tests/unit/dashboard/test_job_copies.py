"""What a changed copy keeps, and what the page of a job says first."""

from __future__ import annotations

import os
from dataclasses import replace
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from starlette.datastructures import ImmutableMultiDict, UploadFile

from quorate.client.draft import Draft
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.job_forms import Form, draft_of
from quorate.client.keys.sealing import Parties, quoted_core
from quorate.client.teams.job_copies import CopyChanges, OriginalJob, copy_of
from quorate.dashboard import provider_labels, results
from quorate.dashboard.pages.team import changes_in
from quorate.errors import BadScript, InvalidField, MissingPackage
from quorate.execute.runtimes.published import runtime_named


def as_sent(draft: Draft) -> OriginalJob:
    return OriginalJob("ab" * 32, quoted_core(draft, Parties(*[bytes(32)] * 3), 1), draft.input, (draft.module,))


@pytest.fixture
def original(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> OriginalJob:
    monkeypatch.chdir(tmp_path)
    Path("sum.py").write_text("print(open('in.csv').read())\n")
    Path("in.csv").write_text("1")
    request = RunRequest(
        program="sum.py", arguments=["a b"], files=["in.csv"], environment={"A": "1=2"}, seed=7, runtime="python-small"
    )
    return as_sent(builder_of(request).regions("north").replication(3).build())


def test_other_data_keeps_the_terms_and_the_starter(original: OriginalJob) -> None:
    assert copy_of(original, CopyChanges()).input == original.input
    copy = as_sent(copy_of(original, CopyChanges(files={"in.csv": b"2"}, arguments=[])))
    assert (copy.core, copy.settings) == (original.core, original.settings)
    assert (copy.files["in.csv"], copy.arguments) == (b"2", ())


def test_other_code_is_checked_and_gets_the_starter_that_it_needs(original: OriginalJob) -> None:
    copy = as_sent(copy_of(original, CopyChanges(files={"sum.py": b"import os\nprint(os.cpu_count())\n"})))
    assert "processor_count" in copy.settings.parts.keys() - original.settings.parts.keys()
    assert (copy.core, copy.arguments, copy.files["in.csv"]) == (original.core, ("a b",), b"1")
    assert (copy.settings.parts["unseeded_random"], copy.run_input.workspace.environment) == (7, ("A=1=2",))
    with pytest.raises(BadScript, match="line 1"):
        copy_of(original, CopyChanges(files={"sum.py": b"print("}))
    with pytest.raises(InvalidField):
        copy_of(original, CopyChanges(files={"../other.py": b""}))


def test_a_copy_keeps_labels_and_data_sets(original: OriginalJob) -> None:
    labels = msgspec.structs.replace(original.core.labels, data_class="health")
    core = SimpleNamespace(**msgspec.structs.asdict(original.core) | {"labels": labels, "data": ("a use",)})
    copy = copy_of(replace(original, core=core), CopyChanges())
    assert (copy.labels, copy.data) == (labels, ("a use",))


def test_a_copy_keeps_the_scope_of_the_vote_and_the_files_on_disk(original: OriginalJob) -> None:
    core = msgspec.structs.replace(original.core, votes_on_files=True, scratch_bytes=2**30)
    copy = copy_of(replace(original, core=core), CopyChanges())
    assert (copy.votes_on_files, copy.scratch_bytes) == (True, 2**30)


def test_other_code_is_refused_with_a_path_that_would_change(original: OriginalJob) -> None:
    with pytest.raises(InvalidField, match="can change code only"):
        copy_of(original, CopyChanges(files={"sum.py": b"1", "year=2020.csv": b""}))


@pytest.mark.usefixtures("original")
def test_other_code_keeps_times_and_empty_folders_and_may_lack_files() -> None:
    Path("age.py").write_bytes(source := b"import os\nprint(os.path.getmtime('in.csv'), open('gone.csv'))\n")
    Path("plots").mkdir()
    os.utime("in.csv", (5, 5))
    request = RunRequest(program="age.py", files=["in.csv"], folders=["plots"], needed="skip", runtime="python-small")
    first, notes = as_sent(builder_of(request).build()), []
    settings = as_sent(copy_of(first, CopyChanges(files={"age.py": source + b"#"}))).settings
    assert (settings.empty, settings.file_times_ns) == (("plots",), {"in.csv": 5 * 10**9})
    copy_of(first, CopyChanges(files={"in.csv": b"2"}), notes.append)
    assert "in.csv keeps that of the file" in notes[-1]


@pytest.mark.usefixtures("original")
def test_an_upload_gets_no_times_and_no_paths_of_this_machine() -> None:
    def uploaded(source: bytes) -> Draft:
        program = UploadFile(BytesIO(source), filename="age.py")
        return draft_of(Form(ImmutableMultiDict(program=program, runtime="python-small")), notes)

    notes: list[str] = []
    assert not as_sent(uploaded(b"import os\nos.path.getmtime(__file__)")).settings.file_times_ns
    assert "no modification times" in str(notes)
    with pytest.raises(MissingPackage) as refusal:
        uploaded(b"import sum")
    assert "sum.py" not in str(refusal.value)


def test_the_line_breaks_of_a_browser_change_no_script(original: OriginalJob) -> None:
    source = original.files["sum.py"].decode().replace("\n", "\r\n")
    changes = changes_in(Form(ImmutableMultiDict(source=source, arguments="'a b'")), original)
    assert (changes.files, changes.arguments) == ({}, ["a b"])


FRAME = 'Traceback (most recent call last):\n  File "a.py", line 1, in <module>\n    go()\n    ~~^^\n'


@pytest.mark.parametrize(
    ("log", "error"),
    [
        (f"{FRAME}KeyError: 1\n\nDuring handling:\n\n{FRAME}Empty: no rows\n", "Empty: no rows"),
        (f"{FRAME}ValueError: two\nlines\n", "ValueError: two lines"),
        ("usage: a.py N\na.py: error: N is required\n\n", "a.py: error: N is required"),
        ("", ""),
    ],
)
def test_the_error_of_a_log(log: str, error: str) -> None:
    assert results.error_in(log) == error


def test_only_pictures_that_fit_are_shown() -> None:
    files = {"big.png": bytes(results.FIGURES_BYTES_MAX + 1), "a.html": b"<p>", "b.JPG": b"abc"}
    assert results.figures_of(files) == {"b.JPG": "data:image/jpeg;base64,YWJj"}


def test_runtimes_have_names() -> None:
    offered = [*(one.capability for one in runtime_named("python").editions), "wasm:pure", "tier:full"]
    assert provider_labels.runs(offered) == ["python", "WebAssembly"]
