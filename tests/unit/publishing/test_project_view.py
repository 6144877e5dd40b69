"""Which files of the user's project a run sees."""

import hashlib
import os
from pathlib import Path

import pytest
from tests.support.programs.projects import keep_records_in
from tests.support.programs.scripts import write

from quorate.client.records.draft_origin import Origin
from quorate.execute.native.step_chain import JobTree
from quorate.files.job_paths import job_folders
from quorate.model.runs.large_files import LocalFile
from quorate.publishing import project_view
from quorate.publishing.project_record import ProjectRecord
from quorate.scripts.request import RunRequest


@pytest.fixture
def record(tmp_path, monkeypatch):
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    keep_records_in(tmp_path / "cache", monkeypatch)
    write({"fit.py": "code"})
    return ProjectRecord()


def show(record, named=(), excluded=()):
    drafted = JobTree({name: Path(name).read_bytes() for name in ("fit.py", *named)}, {}, frozenset())
    origin = Origin(folder=os.getcwdb(), sent=(), read_ns=0, job=job_folders(is_nameless=False))
    request = RunRequest(program="fit.py", files=named)
    return project_view.show_project(drafted, origin, request, ["fit.py"], record, [*map(Path, excluded)])


def save_result(record, name, step):
    write({name: "result"})
    record.add_own_file(name, step, hashlib.sha256(b"result").digest())
    record.stamp_own_file(name)


def test_a_run_sees_the_project_without_keys_tools_and_excluded_files(record):
    unseen = (".env", "id_rsa", ".git/config", "__pycache__/a.pyc", "paper.zip", "paper.large/a")
    write(dict.fromkeys((*unseen, "raw/deep/eggs.txt", "paper.zip.txt"), "1"))
    os.mkdir("plots")
    os.mkfifo("pipe")
    tree = show(record, excluded=["paper.zip", "paper.large"]).tree
    assert set(tree.files) == {"fit.py", "raw/deep/eggs.txt", "paper.zip.txt"}
    assert tree.folders == {".git", "plots", "raw", "raw/deep"}


def test_a_run_does_not_see_its_own_results_unless_they_were_edited_or_named(record):
    for name in ("own.txt", "edited.txt", "named.txt", "plots/a.txt"):
        save_result(record, name, "fit.py")
    save_result(record, "foreign.txt", "clean.py")
    record.state.folders["plots"] = "fit.py"
    write({"edited.txt": "RESULT!", "clean.py": ""})
    view = show(record, named=["named.txt"])
    assert (set(view.tree.files), view.tree.folders) == (
        {"fit.py", "edited.txt", "named.txt", "foreign.txt", "clean.py"},
        set(),
    )
    assert view.hidden == {"own.txt", "plots", "plots/a.txt", "quorate.lock"}


def test_an_earlier_version_of_a_result_is_hidden_too(record):
    save_result(record, "own.txt", "fit.py")
    record.add_own_file("own.txt", "fit.py", hashlib.sha256(b"newer").digest())
    assert show(record).hidden == {"own.txt", "quorate.lock"}


def test_of_a_crowded_directory_a_run_sees_what_it_has_read_before(record, monkeypatch):
    monkeypatch.setattr(project_view, "ENTRIES_MAX", 6)
    write({f"many/{number}.txt": "" for number in range(7)} | {"raw/eggs.txt": ""})
    record.state.inputs["fit.py"] = ["many/3.txt", "many/deleted.txt"]
    assert set(show(record).tree.files) == {"fit.py", "many/3.txt", "raw/eggs.txt"}


def test_a_larger_file_is_not_copied_and_a_linked_directory_is_not_entered(record):
    write({"wide.bin": bytes(project_view.COPY_BYTES_MAX + 1), "../vault/birds.csv": ""})
    os.chmod("wide.bin", 0o644)
    os.symlink("../vault", "vault")
    files = show(record).tree.files
    assert (set(files), type(files["wide.bin"])) == ({"fit.py", "wide.bin"}, LocalFile)


@pytest.mark.parametrize(
    ("script", "cached"),
    [("run.R", "_targets/meta"), ("paper.Rmd", "paper_cache/fit.RData"), ("paper.qmd", "_freeze/fit.json")],
)
def test_a_run_sees_the_cache_of_a_tool_only_if_it_is_named(record, script, cached):
    write({script: "tar_make()", cached: "an old result"})
    assert cached not in show(record, named=(script,)).tree.files
    assert cached in show(record, named=(script, cached)).tree.files


@pytest.mark.parametrize(
    ("code", "shown"),
    [("", None), ('source("packrat/init.R")', None), ('source("renv/activate.R")', b'source("renv/activate.R")\n')],
)
def test_the_comments_of_a_standard_profile_do_not_reach_the_run(record, code, shown):
    write({".Rprofile": f"# an old token\n{code}\n"})
    assert show(record, named=(".Rprofile",)).tree.files.get(".Rprofile") == shown
