"""A job has the same files from every system, under paths with slashes, and keys stay behind."""

import os
import sys
from pathlib import Path

import pytest

from quorate.client.each.file_drafts import find_files
from quorate.execute.runtimes.known_starters import load_starters
from quorate.files.job_paths import job_folders
from quorate.files.operating_system import is_remote_path
from quorate.scripts import excluded_files
from quorate.scripts.excluded_files import Sieve, is_secret
from quorate.scripts.job_files import gather_files, listed
from quorate.scripts.languages.python.starter import describe_current_starter

SENT = ("data/sales.csv", "data/raw/größe.csv", "helpers/tool.py")
WITHHELD = (".env", "data/credentials.json", ".ssh/config", "data/.aws/config", ".venv/pyvenv.cfg", ".git/config")


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for path in map(Path, (*SENT, *WITHHELD)):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"a,b\r\n1,2\x1a\n")


def test_a_directory_is_sent_without_its_keys():
    files = gather_files([], ["."], sieve := Sieve())
    assert [(file.path, file.content) for file in files] == [(path, b"a,b\r\n1,2\x1a\n") for path in sorted(SENT)]
    assert sorted(sieve.left_out) == [".env", ".ssh/", ".venv/", "data/.aws/", "data/credentials.json"]


def test_a_file_keeps_its_path_however_it_is_typed(tmp_path):
    native = os.path.join("data", "sales.csv")
    assert [file.path for file in listed([native, tmp_path / native, "./data/sales.csv"])] == ["data/sales.csv"]


def test_the_runs_of_a_batch_are_named_with_slashes():
    runs = find_files(os.path.join("data", "**", "*.csv"), Path("elements"))
    assert [run.files[0].local.path for run in runs] == sorted(SENT[:2])


def test_the_working_directory_of_a_job_is_a_path_of_linux(tmp_path):
    folders = job_folders(is_nameless=False)
    assert folders.folder == tmp_path.as_posix().removeprefix(tmp_path.drive)
    assert folders.home.startswith("/")


def test_a_key_is_known_under_every_name_that_opens_it():
    others = (".env.", ".SSH/config", "data/CREDENTIALS.JSON ") if sys.platform == "win32" else ()
    assert all(is_secret(Path(name), Path()) for name in (*WITHHELD[:4], *others))
    assert not any(is_secret(Path(name), Path()) for name in SENT)


def test_the_top_of_a_drive_is_an_ordinary_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path.anchor)
    inner = (tmp_path / "data" / "sales.csv").relative_to(tmp_path.anchor)
    assert listed([inner])[0].path == (inner.as_posix() if sys.platform == "win32" else "sales.csv")


@pytest.mark.parametrize(
    "name", [r"\\host\share", "//host/share", r"../\\host\share", r"\??\UNC\host", "data/NUL"], ids=range(5)
)
def test_windows_never_looks_up_a_name_that_leads_to_another_machine_or_a_device(name):
    assert is_remote_path(name) == (sys.platform == "win32")
    assert not any(map(is_remote_path, ("data\\sales.csv", "C:\\data", "../a//b", "null.txt")))


def test_windows_withholds_the_passwords_of_postgres(monkeypatch):
    monkeypatch.setattr(excluded_files, "IS_WINDOWS", True)
    assert excluded_files.has_secret_name("postgresql/PgPass.conf")


def test_a_job_carries_a_starter_that_providers_have_preloaded():
    assert describe_current_starter() in load_starters().values()
