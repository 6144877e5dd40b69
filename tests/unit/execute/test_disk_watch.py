"""The watch on a tree that a guest can change, and the removal of what a killed run has left."""

import os

import pytest

from quorate.execute.sandbox import disk_tree, disk_watch
from quorate.execute.sandbox.disk_watch import ENTRIES_PER_POLL, ENTRY_BYTES_MIN, DiskWatch
from quorate.model.runs.workspace import SCRATCH_DEPTH_MAX
from quorate.model.units import MIB


@pytest.fixture(autouse=True)
def no_processes(monkeypatch):
    monkeypatch.setattr(disk_watch, "list_processes", list)


def measure(tree, size_bytes_max=100 * MIB):
    watch = DiskWatch(tree, size_bytes_max, 0)
    watch.finish()
    return watch


def test_the_limit_holds_to_the_byte_and_a_file_counts_once(tmp_path):
    (tmp_path / "file").write_bytes(os.urandom(MIB))
    os.link(tmp_path / "file", tmp_path / "twin")
    size_bytes = measure(tmp_path).peak_bytes
    assert MIB <= size_bytes < 2 * MIB
    assert not measure(tmp_path, size_bytes).is_exceeded
    assert measure(tmp_path, size_bytes - 1).is_exceeded


def test_a_directory_that_becomes_a_link_is_not_followed(tmp_path):
    tree, outside = tmp_path / "tree", tmp_path / "outside"
    (tree / "folder").mkdir(parents=True)
    (outside / "secret").mkdir(parents=True)
    walk = disk_watch._list_entries(tree)
    next(walk)
    (tree / "folder").rmdir()
    (tree / "folder").symlink_to(outside)
    assert list(walk) == []


def test_a_poll_measures_only_a_part_of_many_files(tmp_path, monkeypatch):
    count = ENTRIES_PER_POLL + 1
    for number in range(count):
        (tmp_path / str(number)).touch()
    watch = DiskWatch(tmp_path, 100 * MIB, 0)
    watch.poll()
    assert watch.peak_bytes == ENTRIES_PER_POLL * ENTRY_BYTES_MIN
    monkeypatch.setattr(disk_watch, "SCRATCH_ENTRIES_MAX", count)
    assert not measure(tmp_path).is_exceeded
    (tmp_path / "one more").touch()
    assert measure(tmp_path).is_exceeded


def test_a_deep_tree_stops_the_run_and_is_removed(tmp_path):
    path = tmp_path
    for _ in range(SCRATCH_DEPTH_MAX):
        path /= "d"
        path.mkdir()
    descriptors = len(os.listdir("/proc/self/fd"))
    assert measure(tmp_path).is_exceeded
    assert len(os.listdir("/proc/self/fd")) <= descriptors
    (tmp_path / "file").touch()
    path.parent.chmod(0)
    disk_tree.empty_folder(tmp_path)
    assert list(tmp_path.iterdir()) == []
