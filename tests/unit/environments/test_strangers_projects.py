"""A project that a stranger wrote can neither run code on the client, nor read its secrets, nor keep it busy."""

from __future__ import annotations

import io
import json
import os
import tarfile
from pathlib import Path

import pytest
from tests.support.fakes.loopback_index import loopback_index
from tests.support.programs.locking import Locked, isolated_project  # noqa: F401
from tests.support.programs.scripts import write
from tests.support.programs.wheels import needing

from quorate.environments.downloads import Downloads
from quorate.environments.projects.lock_files import read_lock_file
from quorate.environments.projects.logins import hide_logins, without_login
from quorate.environments.projects.project import project_of_file
from quorate.environments.version_options import UnmetPin
from quorate.environments.wheels.uv import Uv, UvQuestion
from quorate.errors import InvalidField, MissingPackage, WorldError
from quorate.execute.packages.pip import run_pip

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("isolated_project")]
INDEX = "http://127.0.0.1:9"
PIP_NO_BINARY = '[pip]\nno-binary = ["srcpkg"]'


@pytest.fixture
def trace(tmp_path):
    """Publishes a source archive, and returns the file that its build would create."""
    path = tmp_path / "built"
    files = {
        "pyproject.toml": '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]',
        "backend.py": f"open({str(path)!r}, 'w').close()",
    }
    with tarfile.open("wheels/srcpkg-1.0.tar.gz", "w:gz") as archive:
        for name, text in files.items():
            member = tarfile.TarInfo(f"srcpkg-1.0/{name}")
            member.size = len(text)
            archive.addfile(member, io.BytesIO(text.encode()))
    return path


def ask(requirement: str, folder: str = "."):
    return Uv(Path(folder).absolute()).answer(UvQuestion([requirement], [], [], {}, []))


@pytest.mark.parametrize(
    "files",
    [
        {"pyproject.toml": '[tool.uv]\nno-binary-package = ["srcpkg"]'},
        {"pyproject.toml": '[tool.uv.pip]\nno-binary = ["srcpkg"]'},
        {"uv.toml": PIP_NO_BINARY},
        {"../uv.toml": '[pip]\nonly-binary = [":none:"]'},
    ],
)
def test_no_setting_of_a_project_makes_uv_build(trace, files) -> None:
    write(files)
    assert "no usable wheels" in ask("srcpkg").refusal
    assert not trace.exists()


@pytest.mark.parametrize("more", ["", "\nno-build-isolation = true"])
def test_no_build_can_start_even_if_uv_wants_one(trace, monkeypatch, more) -> None:
    write({"own/uv/uv.toml": PIP_NO_BINARY + more})
    monkeypatch.setenv("XDG_CONFIG_HOME", os.path.abspath("own"))
    with pytest.raises(MissingPackage, match="ask it to build a package"):
        ask("srcpkg")
    assert not trace.exists()


@pytest.mark.parametrize("line", ["srcpkg\n--no-binary srcpkg", "srcpkg\r--no-binary srcpkg", "-e ."])
def test_a_requirement_cannot_be_an_option(line) -> None:
    with pytest.raises(InvalidField, match="line break, or begins like an option"):
        ask(line)


def test_a_list_in_the_settings_of_pip_starts_no_build(trace, monkeypatch) -> None:
    write({"more.txt": "--no-binary srcpkg"})
    monkeypatch.setenv("PIP_CONSTRAINT", "more.txt")
    assert "No matching distribution" in run_pip("download", "--only-binary=:all:", "srcpkg").stderr
    assert not trace.exists()


@pytest.mark.parametrize(
    "files",
    [
        {"inner/uv.toml": 'no-index = true\nfind-links = ["../wheels"]'},
        {"pyproject.toml": '[tool.uv.pip]\nno-index = true\nfind-links = ["wheels"]', "inner/job.py": ""},
        {
            "pyproject.toml": '[tool.uv]\nno-index = true\nfind-links = ["wheels"]\nworkspace = {members = ["in*"]}',
            "inner/pyproject.toml": "[tool.uv.sources]",
        },
    ],
)
def test_the_sources_in_the_settings_of_a_project_count(monkeypatch, files) -> None:
    monkeypatch.delenv("PIP_FIND_LINKS")
    write(files)
    assert ask("fast", "inner").packages["fast"][0].wheel.version == "2.0"


@pytest.mark.parametrize(
    ("name", "text", "expanded"),
    [
        ("requirements.txt", "-i URL", 1),
        ("Pipfile", '[[source]]\nurl = "URL"', 2),
        ("pyproject.toml", '[[tool.pdm.source]]\nurl = "URL"', 1),
        ("pyproject.toml", '[[tool.poetry.source]]\nurl = "URL"', 0),
        ("pyproject.toml", '[tool.poetry.dependencies]\nfast = {url = "URL"}', 0),
        ("Pipfile.lock", json.dumps({"_meta": {"sources": [{"url": "URL"}]}, "default": {"fast": {}}}), 2),
        ("uv.lock", '[[package]]\nname = "fast"\nsource = {registry = "URL"}', 0),
        ("uv.lock", '[[package]]\nname = "fast"\nsource = {url = "URL"}', 0),
        ("poetry.lock", '[[package]]\nname = "fast"\nsource = {type = "legacy", url = "URL"}', 0),
    ],
)
def test_variables_are_expanded_only_as_the_tool_of_a_file_does(monkeypatch, name, text, expanded) -> None:
    monkeypatch.setenv("SECRET", "hidden")
    write({name: (text := text.replace("URL", INDEX + "/$SECRET/${SECRET}"))})
    if name.endswith(".lock"):
        (entry,) = read_lock_file(Path(name), text).entries
        address = entry.address or entry.index_address
    else:
        project = project_of_file(Path(name))
        (address,) = project.options or project.lines["fast"]
    assert (address.count("hidden"), INDEX in address, "${" in address) == (expanded, True, False)


@pytest.mark.parametrize("password", ["top/secret", "top@secret", "top/x@secret", "12/secret", "top#secret"])
def test_no_message_shows_a_password(password) -> None:
    address = f"http://me:{password}@127.0.0.1:9/simple"
    assert hide_logins(f"at {address} it failed") == f"at {INDEX}/simple it failed"
    assert without_login(f"{INDEX}/me@home") == f"{INDEX}/me@home"


def test_a_password_with_a_slash_is_refused_without_being_shown(monkeypatch) -> None:
    address = "http://me:top/secret@127.0.0.1:9/simple"
    with pytest.raises(WorldError, match="%2F") as caught:
        Downloads({}, [], None).fetch_page(address)
    monkeypatch.setenv("UV_INDEX_URL", address)
    with pytest.raises((MissingPackage, WorldError)) as from_uv:
        Locked(needing("fast"))
    assert not any(part in f"{caught.value} {from_uv.value}" for part in ("top", "secret"))


def test_a_very_long_requirement_is_refused() -> None:
    write({"requirements.txt": "a" * 200_000})
    with pytest.raises(UnmetPin, match="a line has more than 4,096 characters"):
        Locked("import fast")


@pytest.mark.parametrize(
    ("text", "reason"),
    [('{"default": [1]}', "a table or a list has the wrong type"), ("[[package]]", "an entry is missing 'name'")],
)
def test_a_malformed_lock_is_described_in_plain_words(text, reason) -> None:
    with pytest.raises(UnmetPin, match=reason):
        read_lock_file(Path("uv.lock"), text)


@pytest.mark.parametrize("name", ["uv.lock", "poetry.lock", "pdm.lock", "Pipfile.lock", "pylock.toml"])
def test_an_empty_lock_stops_the_job_instead_of_choosing_the_newest_versions(name) -> None:
    write({name: "\n"})
    with pytest.raises(UnmetPin, match="the file is empty"):
        Locked("import fast")


def test_a_damaged_lock_of_pipenv_is_described_as_json() -> None:
    with pytest.raises(UnmetPin, match="Expecting value: line 1 column 1"):
        read_lock_file(Path("Pipfile.lock"), "<<<<<<< HEAD\n{}")


def test_uv_sends_no_variable_to_the_address_in_a_lock(monkeypatch) -> None:
    monkeypatch.setenv("SECRET", "hidden")
    with loopback_index() as index:
        address = index.address + "/rare-1-py3-none-any${SECRET}.whl"
        write({"uv.lock": f'[[package]]\nname = "rare"\nversion = "1"\nsource = {{url = "{address}"}}'})
        with pytest.raises((MissingPackage, WorldError)) as caught:
            Locked("import rare")
    assert "SECRET" in f"{index.downloads} {caught.value}"
    assert "hidden" not in f"{index.downloads} {caught.value}"
