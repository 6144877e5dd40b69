"""Names that a stranger's job or archive may choose, and that Windows would take for paths, devices or other files."""

import io
import os
import sys
import zipfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorate.bundle.archives import find_bundle
from quorate.client import job_forms
from quorate.client.records import run_record_check
from quorate.client.records.draft_origin import Origin
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results import save_plan
from quorate.client.results.array_elements import Element
from quorate.client.results.result_files import describe_folded, save_files
from quorate.client.teams.job_copies import write_files
from quorate.errors import BadScript, InvalidField
from quorate.files import disk_names, operating_system
from quorate.products.shares.client.owners.proposal_folder import ProposalFolder

ON_WINDOWS = sys.platform == "win32"
SAFE_NAMES = {
    "d\\..\\..\\up.txt": "d_.._.._up.txt",
    "C:\\users\\up.txt": "C__users_up.txt",
    "\\\\host\\share\\x": "__host_share_x",
    "C:/up.txt": "C_/up.txt",
    "a:b": "a_b",
    "t 12:30?.csv": "t 12_30_.csv",
    "NUL": "_NUL",
    "con.txt": "_con.txt",
    "aux/COM1 .log": "_aux/_COM1 .log",
    "CONOUT$": "_CONOUT$",
    "json.py.": "json.py_",
    "csv.py ": "csv.py_",
    "json.py::$DATA": "json.py__$DATA",
    "sub\\.git\\config": "sub_.git_config",
    ".. /up.txt": ".._/up.txt",
    "GIT~1/config": "GIT_1/config",
    "line\nbreak": "line_break",
}
RUN_BY_WINDOWS = (
    "run.bat",
    "setup.msi",
    "git.EXE",
    "x.pyd",
    "python.js",
    "sub/a.lnk",
    "sub/Desktop.ini",
    "node?modules/x.txt",
)


@pytest.fixture
def here(tmp_path, monkeypatch):
    """An empty working directory, two levels deep. On other systems, the rules of Windows are applied to it."""
    (folder := tmp_path / "x" / "y").mkdir(parents=True)
    monkeypatch.chdir(folder)
    for module in (disk_names, save_plan):
        monkeypatch.setattr(module, "IS_WINDOWS", True)
    return folder


def read_tree(top):
    return {path.relative_to(top).as_posix(): path.read_bytes() for path in top.rglob("*") if path.is_file()}


@pytest.mark.parametrize(("name", "safe"), SAFE_NAMES.items(), ids=range(len(SAFE_NAMES)))
def test_a_result_is_saved_inside_under_a_safe_name_and_reported(here, tmp_path, name, safe):
    saved = save_files({name: b"result"}, Path("out"))
    assert read_tree(tmp_path) == {f"x/y/out/{safe}": b"result"}
    assert "since this disk forbids some names" in describe_folded(saved)
    assert [file.place for file in save_files({name: b"result"}, Path("out"))] == [Path("out", safe)]


def test_a_safe_name_replaces_no_other_result_and_no_file_of_the_user(here):
    Path("b_c").write_bytes(b"mine")
    save_files({"a:b": b"1", "a?b": b"2", "a_b": b"3", "b:c": b"4", "d:/e": b"5", "d_/e": b"6"})
    wanted = {"a_b": b"3", "a_b.1": b"1", "a_b.2": b"2", "b_c": b"mine", "b_c.1": b"4", "d_/e": b"6", "d_.1/e": b"5"}
    assert read_tree(here) == wanted


def test_a_directory_for_results_gets_the_newest_content_under_the_safe_name(here):
    for content in (b"old", b"new"):
        save_files({"t 10:30.csv": content}, Path("out"))
    assert read_tree(here) == {"out/t 10_30.csv": b"new"}


def test_an_upload_with_a_path_of_windows_is_refused(here, tmp_path):
    with pytest.raises(InvalidField, match="Windows cannot have a file named"):
        job_forms._save_upload(SimpleNamespace(filename="..\\up.txt", file=io.BytesIO(b"x")), here)
    assert not read_tree(tmp_path)


def test_files_that_windows_runs_are_withheld(here):
    saved = save_files(dict.fromkeys((*RUN_BY_WINDOWS, "plots/chart.js"), b"x"))
    assert {file.path for file in saved if file.how == "withheld"} == {*RUN_BY_WINDOWS}
    assert [*read_tree(here)] == ["plots/chart.js"]


def test_linux_keeps_the_names_that_its_disk_allows(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    names = ("a:b", "NUL", "a\\b", "end.", "GIT~1", "run.bat")
    save_files(dict.fromkeys(names, b"x"))
    assert {*os.listdir()} == ({"a_b", "_NUL", "a_b.1", "end_", "GIT_1"} if ON_WINDOWS else {*names})


@pytest.mark.parametrize("name", ["d\\..\\..\\up.txt", "NUL", "a:b"], ids=range(3))
def test_the_files_of_a_shared_job_are_refused_by_name(here, tmp_path, name):
    with pytest.raises(InvalidField, match="Windows cannot have a file named"):
        write_files({"a.txt": b"", name: b"x"}, here)
    assert not read_tree(tmp_path)


@pytest.mark.parametrize("name", ["C:/up.txt", "NUL", "a:b", "recipe.json."])
def test_a_bundle_in_an_archive_is_not_unpacked_under_odd_names(here, name):
    with zipfile.ZipFile("download.zip", "w") as archive:
        archive.writestr("README.txt", "a download with a bundle in it")
        for inner in ("recipe.json", "outcome.json", name):
            archive.writestr(f"study/{inner}", "{}")
    with pytest.raises(InvalidField, match="Windows cannot have"), find_bundle(Path("download.zip")):
        pass


def test_a_safe_name_replaces_no_file_without_the_right(here):
    save_files({"a_b": b"mine"}, Path("out"))
    save_files({"a:b": b"result"}, Path("out"), lambda path, place: "no")
    assert read_tree(here) == {"out/a_b": b"mine", "out/a_b.1": b"result"}


@pytest.mark.skipif(ON_WINDOWS, reason="Windows needs a privilege for links, and Wine makes none")
def test_a_safe_name_is_not_saved_through_a_link(here):
    save_files({"e": b"mine"}, Path("mine"))
    Path("out").mkdir()
    Path("out/d_").symlink_to("../mine")
    with pytest.raises(InvalidField, match="is a link or a file"):
        save_files({"d:/e": b"result"}, Path("out"))
    assert Path("mine/e").read_bytes() == b"mine"


def test_a_proposal_has_no_file_of_an_owner_named_like_a_device(here):
    proposal = ProposalFolder.__new__(ProposalFolder)
    proposal.folder = here
    with pytest.raises(InvalidField, match="Windows cannot have"):
        proposal.has("nul.joined")
    with pytest.raises(InvalidField, match="Windows cannot have"):
        proposal.write("nul.joined", b"")


def test_a_file_of_a_shared_job_replaces_no_other(here):
    Path("a.txt").write_bytes(b"first")  # as A.txt would be on a disk that ignores case
    with pytest.raises(FileExistsError):
        write_files({"a.txt": b"second"}, here)


@pytest.mark.parametrize("names", [["nul." + "x" * 251], ["a:" + "x" * 253, "a_" + "x" * 253]], ids=["safe", "twins"])
def test_a_name_of_the_greatest_length_is_saved(here, names):
    save_files({name: name.encode() for name in (*names, "z")})
    assert sorted(read_tree(here).values()) == sorted(name.encode() for name in (*names, "z"))


def test_a_safe_name_in_the_directory_of_the_job_keeps_the_file_of_the_user(here, tmp_path):
    (project := tmp_path / "project").mkdir()
    (project / "a_b.csv").write_bytes(b"mine")
    record = RunRecord(Origin(folder=bytes(project), sent=(), read_ns=2**62, script="main.py"), [])
    save_files({"a:b.csv": b"result"}, project, record.right_to_replace)
    assert read_tree(project) == {"a_b.csv": b"mine", "a_b.1.csv": b"result"}


def test_the_user_can_accept_a_run_that_missed_a_network_share(here, monkeypatch):
    for module in (run_record_check, operating_system):
        monkeypatch.setattr(module, "IS_WINDOWS", True)
    part = Element(0, "success", 0, b"", record=b"missing\0\\\\host\\share\\x\0")
    record = RunRecord(Origin(folder=bytes(here), sent=(), read_ns=1, script="main.py"), [part])
    with pytest.raises(BadScript, match="no network shares"):
        record.require_complete(None)
    record.accept([], skips_missing=True)
    record.require_complete(None)
