"""Private files, locks and paths, as they must behave on every system.

The tests of this directory need only the client and pytest, so they also run on Windows and macOS with `--noconftest`.
"""

import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from quorate.errors import PolicyRefused, UnreadableFile, WorldError
from quorate.files import operating_system
from quorate.files.keys import read_secret, write_secret
from quorate.files.operating_system import await_input, build_detached_options, open_locked, relative_path
from quorate.files.private import ProcessLock, lock_folder, make_private_folder, replace_file

CREATE = os.O_RDWR | os.O_CREAT


def open_to_everyone(path):
    if sys.platform != "win32":
        path.chmod(0o777)
        return
    import win32security

    access = win32security.ConvertStringSecurityDescriptorToSecurityDescriptor("D:(A;OICI;FA;;;WD)", 1)
    win32security.SetFileSecurity(str(path), win32security.DACL_SECURITY_INFORMATION, access)


def test_a_key_keeps_every_byte_and_is_never_overwritten(tmp_path):
    write_secret(key := tmp_path / "new" / "a.key", bytes(range(256)))
    with pytest.raises(PolicyRefused):
        write_secret(key, b"other")
    assert read_secret(key) == bytes(range(256))
    assert os.listdir(key.parent) == ["a.key"]


def test_a_key_is_private_even_in_a_directory_for_everyone(tmp_path):
    open_to_everyone(tmp_path)
    write_secret(tmp_path / "a.key", b"first")
    replace_file(tmp_path / "b.key", b"second\n")
    assert [read_secret(tmp_path / name) for name in ("a.key", "b.key")] == [b"first", b"second\n"]


def test_a_key_that_others_can_read_is_refused(tmp_path):
    write_secret(key := tmp_path / "a.key", b"secret")
    open_to_everyone(key)
    with pytest.raises(UnreadableFile, match=r"accessible to other users.*(chmod|icacls)"):
        read_secret(key)


def test_a_file_is_no_private_directory(tmp_path):
    (tmp_path / "file").touch()
    make_private_folder(tmp_path / "a" / "b")
    make_private_folder(tmp_path / "a" / "b")
    with pytest.raises((FileNotFoundError, NotADirectoryError)):
        make_private_folder(tmp_path / "file" / "b")


@pytest.mark.parametrize(("first", "second"), [(False, False), (False, True), (True, False)])
def test_an_exclusive_lock_excludes_any_other_until_it_is_closed(tmp_path, first, second):
    with open(open_locked(tmp_path / "lock", CREATE, is_shared=first), "rb"), pytest.raises(BlockingIOError):
        open_locked(tmp_path / "lock", CREATE, is_shared=second)
    os.close(open_locked(tmp_path / "lock", CREATE, is_shared=second))


def test_holders_of_a_shared_lock_append_to_the_file_and_may_remove_it(tmp_path):
    def hold():
        return open(open_locked(tmp_path / "log", CREATE | os.O_APPEND, is_shared=True), "ab", buffering=0)

    with hold() as first, hold() as second:
        for file, line in ((first, b"a\n"), (second, b"b\n"), (first, b"c\n")):
            file.write(line)
        assert (tmp_path / "log").read_bytes() == b"a\nb\nc\n"
        (tmp_path / "log").unlink()
    assert not os.listdir(tmp_path)


def test_a_detached_process_keeps_the_lock_until_it_is_killed(tmp_path):
    with open(open_locked(tmp_path / "lock", CREATE), "rb") as lock:
        command = [sys.executable, "-I", "-S", "-c", "import time; time.sleep(600)"]
        child = subprocess.Popen(command, stdout=subprocess.DEVNULL, **build_detached_options(lock))
    try:
        with pytest.raises(BlockingIOError):
            open_locked(tmp_path / "lock", CREATE)
    finally:
        child.kill()
        child.wait()
    os.close(open_locked(tmp_path / "lock", CREATE, waits=True))


def test_a_process_lock_has_one_holder(tmp_path):
    lock = ProcessLock(tmp_path / "lock")
    with pytest.raises(WorldError, match="in use"):
        ProcessLock(tmp_path / "lock")
    lock.release()
    ProcessLock(tmp_path / "lock").release()


def test_a_locked_directory_gets_no_file(tmp_path):
    with lock_folder(tmp_path / "own"):
        assert not os.listdir(tmp_path / "own")


def test_a_pipe_is_ready_once_it_has_data_or_has_ended():
    reading, writing = os.pipe()
    assert not await_input(reading, 0)
    os.write(writing, b"x")
    assert await_input(reading, 60)
    os.read(reading, 1)
    os.close(writing)
    assert await_input(reading, 60)
    os.close(reading)


def test_the_null_device_is_no_terminal():
    with open(os.devnull, "rb") as nothing:
        assert not operating_system.is_terminal(nothing.fileno())


def test_a_file_is_replaced_although_a_reader_has_it_open_for_a_moment(tmp_path, monkeypatch):
    replace_file(path := tmp_path / "state", b"old")
    with path.open("rb") as reader:
        monkeypatch.setattr(time, "sleep", lambda seconds: reader.close())
        replace_file(path, b"new")
    assert path.read_bytes() == b"new"


def test_relative_paths_have_slashes(tmp_path):
    assert relative_path(tmp_path / "a" / "b.csv", tmp_path / "c") == "../a/b.csv"
    far = Path("Y:/data/b.csv" if sys.platform == "win32" else "/data/b.csv")
    assert os.path.abspath(tmp_path / relative_path(far, tmp_path)) == str(far)
