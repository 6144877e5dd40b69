"""Which values of --container are pulled. A fake skopeo records its arguments, so no registry is contacted."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from quorate.cli.terminal import confirmation
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.errors import DiskFull, InvalidField, PolicyRefused, UnreadableFile, UserError, WorldError
from quorate.files.user_notes import RiskyQuestion

DIGEST = "sha256:" + "ab" * 32


@pytest.fixture(autouse=True)
def fake_skopeo(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("PATH", str(tmp_path))
    Path("skopeo").write_text('#!/bin/sh\necho "$@" >> calls\necho "password hunter2: $FAILURE" >&2\nexit 1\n')
    Path("skopeo").chmod(0o755)
    Path("lab.example.org").mkdir()


def draft(name: str) -> None:
    builder_of(RunRequest(program=name, container=True))


@pytest.mark.parametrize(
    ("name", "error", "words"),
    [
        ("python:3.11", PolicyRefused, "pass docker://python:3.11$"),
        ("lab/bwa:0.7", PolicyRefused, "pass docker://lab/bwa:0.7$"),
        ("registry.example.org/tool", PolicyRefused, "pass docker://registry.example.org/tool$"),
        ("lab.example.org/tool:1", PolicyRefused, "is not a file"),
        ("images.v2/tool:1", PolicyRefused, "is not a file"),
        ("build.d/tool", PolicyRefused, "is not a file"),
        ("images.v2/tool.tar", UnreadableFile, "No such file"),
        ("registry.example.org/tool:1.tar", UnreadableFile, "No such file"),
        ("./x", UnreadableFile, "No such file"),
        ("docker://--help", PolicyRefused, "not a valid name"),
        ("docker://registry.example.org/tool@sha256:12", PolicyRefused, "not a valid name"),
        ("docker://ada:hunter2@registry.example.org/tool:1", PolicyRefused, "contain a password"),
        ("ada:hunter2!@registry.example.org/tool:1", UnreadableFile, "contain a password"),
    ],
)
def test_a_mistyped_path_starts_no_download(name: str, error: type[UserError], words: str) -> None:
    with pytest.raises(error, match=words) as caught:
        draft(name)
    assert "hunter2" not in str(caught.value)
    assert not Path("calls").exists()


@pytest.mark.parametrize(
    ("name", "requested"),
    [
        ("docker://python:3.11", "python:3.11"),
        ("registry.example.org/lab/bwa:0.7", "registry.example.org/lab/bwa:0.7"),
        ("localhost:5000/tool", "localhost:5000/tool"),
        (f"registry.example.org/bwa:0.7@{DIGEST}", f"registry.example.org/bwa@{DIGEST}"),
    ],
)
def test_a_name_goes_to_skopeo_whose_messages_are_not_shown(name: str, requested: str) -> None:
    with pytest.raises(WorldError, match="skopeo could not pull") as caught:
        draft(name)
    assert "hunter2" not in str(caught.value)
    calls = Path("calls").read_text().splitlines()
    assert calls == [f"inspect --raw --no-creds docker://{requested}", f"inspect --raw docker://{requested}"]


def test_a_disk_that_fills_up_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FAILURE", "write dir-put-blob1: no space left on device")
    with pytest.raises(DiskFull, match=r"free space in .*/cache/quorate/pulled"):
        draft("localhost:5000/tool")


def test_a_missing_skopeo_is_reported_with_the_command_that_installs_it() -> None:
    Path("skopeo").unlink()
    with pytest.raises(PolicyRefused, match="apt install skopeo"):
        draft("localhost:5000/tool")


def test_only_a_container_has_an_image_to_share() -> None:
    with pytest.raises(InvalidField, match=r"^share-private-image"):
        builder_of(RunRequest(program="tool.wasm", share_private_image=True))


@pytest.mark.parametrize(("typed", "is_accepted"), [(b"\n", False), (b"y\n", True)])
def test_only_an_explicit_yes_accepts_a_risk(typed: bytes, is_accepted: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    keyboard, terminal = os.openpty()
    monkeypatch.setattr(confirmation, "_find_terminal", lambda: terminal)
    try:
        os.write(keyboard, typed)
        assert confirmation.asker()(RiskyQuestion("Send it?")) == is_accepted
    finally:
        os.close(keyboard)
        os.close(terminal)
