"""Replacing a file atomically: failures, modes, links and syncs."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.files.private import open_private_replacement
from quorate.files.replacement import open_replacement


@pytest.fixture
def path(tmp_path: Path) -> Path:
    (tmp_path / "folder").mkdir()
    old = tmp_path / "folder/file"
    old.write_bytes(b"old")
    return old


@pytest.fixture
def _restored_umask() -> Iterator[None]:
    before = os.umask(0o022)
    yield
    os.umask(before)


def read_folder(path: Path) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in path.parent.iterdir()}


def test_the_file_changes_only_when_the_block_ends(path: Path) -> None:
    with open_replacement(path, sync=None) as file:
        file.write(b"new")
        file.flush()
        assert path.read_bytes() == b"old"
    assert read_folder(path) == {"file": b"new"}


@pytest.mark.parametrize("fault", [OSError, KeyboardInterrupt])
def test_a_failure_in_the_block_leaves_the_old_file_and_nothing_else(path: Path, fault: type[BaseException]) -> None:
    def list_parts() -> Iterator[bytes]:
        yield b"new"
        raise fault

    with pytest.raises(fault), open_replacement(path) as file:
        file.writelines(list_parts())
    assert read_folder(path) == {"file": b"old"}


def test_a_failed_sync_leaves_the_old_file_and_nothing_else(path: Path) -> None:
    def refuse(descriptor: int) -> None:
        raise OSError(errno.ENOSPC, "full")

    with pytest.raises(OSError, match="full"), open_replacement(path, sync=refuse) as file:
        file.write(b"new")
    assert read_folder(path) == {"file": b"old"}


def test_a_failed_rename_leaves_nothing(path: Path) -> None:
    with pytest.raises(IsADirectoryError), open_replacement(path.parent, sync=None) as file:
        file.write(b"new")
    assert not list(path.parent.parent.glob(".quorate-*"))


def test_all_bytes_are_synced_before_the_rename(path: Path) -> None:
    seen: list[tuple[int, bytes]] = []

    def note(descriptor: int) -> None:
        seen.append((os.fstat(descriptor).st_size, path.read_bytes()))

    with open_replacement(path, sync=note) as file:
        file.write(b"newer")
    assert seen == [(5, b"old")]


@pytest.mark.usefixtures("_restored_umask")
@pytest.mark.parametrize(("mode", "expected"), [(0o666, 0o640), (0o600, 0o600)])
def test_the_file_has_its_mode_from_the_start(path: Path, mode: int, expected: int) -> None:
    os.umask(0o027)
    with open_replacement(path, mode=mode, sync=None) as file:
        assert stat.S_IMODE(os.fstat(file.fileno()).st_mode) == expected
    assert stat.S_IMODE(path.stat().st_mode) == expected


@pytest.mark.usefixtures("_restored_umask")
@pytest.mark.parametrize("umask", [0, 0o277])
def test_a_private_file_has_its_mode_under_any_umask(path: Path, umask: int) -> None:
    os.umask(umask)
    with open_private_replacement(path) as file:
        assert file.name == f"{path}.new"
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_a_symbolic_link_is_replaced_and_its_target_stays(path: Path) -> None:
    link = path.with_name("link")
    link.symlink_to(path)
    with open_replacement(link, sync=None) as file:
        file.write(b"new")
    assert not link.is_symlink()
    assert read_folder(path) == {"file": b"old", "link": b"new"}


def test_a_link_under_the_name_of_the_draft_is_removed_and_not_followed(path: Path) -> None:
    draft = path.with_name("draft")
    draft.symlink_to(path)
    with open_replacement(path.with_name("other"), sync=None, draft=draft) as file:
        file.write(b"new")
    assert read_folder(path) == {"file": b"old", "other": b"new"}


def test_a_file_may_have_the_longest_name(path: Path) -> None:
    longest = path.with_name("n" * os.pathconf(path.parent, "PC_NAME_MAX"))
    with open_replacement(longest, sync=None) as file:
        file.write(b"new")
    assert longest.read_bytes() == b"new"
