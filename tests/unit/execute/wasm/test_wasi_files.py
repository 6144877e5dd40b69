"""The files of a guest: what it finds, what comes back, and what it cannot do to the host."""

import gc
import struct
import tracemalloc

import pytest
from tests.support.programs.wasi_guest import ANSWER, BOTH, BUFFER, MEMORY_BYTES, ROOT, VECTOR, CallingGuest

from quorate.execute.engine import Limits
from quorate.execute.wasm.wasi.abi import APPEND, Errno, Right
from quorate.execute.wasm.wasi.descriptors import OPEN_MAX
from quorate.execute.wasm.wasi.file_content import HeldContent
from quorate.execute.wasm.wasi.meter import FIXED_DATE_NS
from quorate.execute.wasm.wasi.paths import CREATE, TRUNCATE
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import FILES_MAX, PATH_DEPTH_MAX
from quorate.model.units import MIB

TIGHT = Limits(memory_bytes=MEMORY_BYTES + MIB, fuel=10**12)


def library(meter):
    return [("/usr/lib/words", HeldContent(b"shared")), ("trips.csv", HeldContent(b"1,2"))]


def test_only_new_and_changed_files_come_back():
    guest = CallingGuest(dict.fromkeys(("read", "same", "longer", "gone", "a/moved"), b"old"), [library])
    assert guest.read(guest.open("read")) == b"old"
    guest.save("same", b"old")
    guest.write(guest.open("longer", 0, BOTH, APPEND), b"er")
    guest.call("path_unlink_file", ROOT, "gone")
    guest.call("path_rename", ROOT, "a", ROOT, "b")
    for path in ("b.é", "tmp/scratch", "dev/null"):
        guest.save(path, b"new")
    assert list(guest.files().items()) == [("b.é", b"new"), ("b/moved", b"old"), ("longer", b"older")]


def test_a_write_goes_on_where_the_last_one_ended():
    guest = CallingGuest({"a": b"......"})
    number = guest.open("a", 0, BOTH)
    for part in (b"ab", b"cd"):
        guest.write(number, part)
    assert guest.files() == {"a": b"abcd.."}


def test_a_change_in_the_middle_of_a_large_file_keeps_the_rest():
    old = bytes(range(251)) * 10_000
    guest = CallingGuest({"large": old})
    number = guest.open("large", 0, BOTH)
    assert guest.read(number, 2 * MIB + 5) == old[: 2 * MIB + 5]
    guest.write(number, b"!")
    assert guest.files() == {"large": old[: 2 * MIB + 5] + b"!" + old[2 * MIB + 6 :]}


def test_no_files_come_back_from_a_run_that_was_cut_off():
    failed, cut = CallingGuest(), CallingGuest()
    for guest in (failed, cut):
        guest.save("report", b"half")
    failed.call("proc_exit", 1)
    cut.fuel = 1
    cut.call("sched_yield")
    assert (len(failed.end().files), len(cut.end().files)) == (1, 0)


def test_a_listing_is_sorted_has_only_the_users_files_and_survives_removals():
    guest = CallingGuest({"b": b"", "c/d": b""}, [library])
    guest.save("a", b"")
    assert guest.names(ROOT) == [".", "..", "a", "b", "c", "trips.csv"]
    guest.call("path_unlink_file", ROOT, "a")
    assert guest.names(ROOT, 3) == ["b", "c", "trips.csv"]
    assert "a" not in guest.names(ROOT)
    assert guest.names(guest.open("tmp")) == [".", ".."]


@pytest.mark.parametrize("path", ["usr/lib/words", "trips.csv"])
def test_mounted_files_cannot_be_changed(path):
    guest = CallingGuest({"mine": b""}, [library])
    answers = {
        guest.try_open(path, 0, BOTH),
        guest.try_open(path, TRUNCATE),
        guest.try_open("usr/lib/new", CREATE),
        guest.call("path_unlink_file", ROOT, path),
        guest.call("path_rename", ROOT, path, ROOT, "other"),
        guest.call("path_rename", ROOT, "mine", ROOT, path),
        guest.call("path_rename", ROOT, "tmp", ROOT, "other"),
        guest.call("path_link", ROOT, 0, path, ROOT, "other"),
    }
    assert answers == {Errno.ROFS}
    assert guest.call("fd_filestat_set_size", guest.open(path), 0) == Errno.NOTCAPABLE


def test_of_a_mounted_file_only_the_wanted_bytes_are_read():
    class Terabyte:
        size = 10**12

        def read(self, offset, size):
            return str(offset).encode().ljust(size)

    guest = CallingGuest(mounts=[lambda meter: [("huge", Terabyte())]], limits=TIGHT)
    number = guest.open("huge")
    guest.ask("fd_seek", number, -13, 2)
    assert guest.read(number) == b"999999999987 "


@pytest.mark.parametrize(
    ("path", "errno"),
    [
        ("/etc/passwd", Errno.NOTCAPABLE),
        ("etc/passwd", Errno.NOENT),
        ("a/../../x", Errno.NOTCAPABLE),
        ("up/x", Errno.NOTCAPABLE),
        ("loop", Errno.LOOP),
        ("a/b/", Errno.NOTDIR),
        ("tmp", Errno.ISDIR),
        ("", Errno.NOENT),
        ("x\0", Errno.INVAL),
        ("\udcff", Errno.ILSEQ),
        pytest.param("x" * 256, Errno.NAMETOOLONG, id="long name"),
        pytest.param("./" * 3000, Errno.NAMETOOLONG, id="long path"),
    ],
)
def test_bad_paths(path, errno):
    guest = CallingGuest({"a/b": b""})
    guest.call("path_symlink", "..", ROOT, "up")
    guest.call("path_symlink", "loop", ROOT, "loop")
    assert guest.try_open(path, CREATE) == errno


def test_a_symbolic_link_works_and_the_log_says_that_it_stays_behind():
    guest = CallingGuest({"a/b": b"text"})
    guest.call("path_symlink", "../a/b", ROOT, "a/link")
    assert guest.read(guest.open("a/link")) == b"text"
    ended = guest.end()
    assert (ended.status, ended.files) == (RunStatus.SUCCESS, ())
    assert b"'a/link' do not come back" in ended.log


def test_rights_that_were_given_up_do_not_come_back():
    guest = CallingGuest({"a": b""})
    assert guest.call("fd_fdstat_set_rights", ROOT, Right.OPEN, Right.READ) == Errno.OK
    assert guest.try_open("b", CREATE) == guest.try_open("a", TRUNCATE) == Errno.NOTCAPABLE
    assert guest.write(guest.open("a", 0, BOTH), b"x") == Errno.BADF
    assert guest.call("fd_fdstat_set_rights", ROOT, Right.OPEN, BOTH) == Errno.NOTCAPABLE


@pytest.mark.parametrize(("given", "date_s"), [(("clock", "files"), 5), (("files",), FIXED_DATE_NS // 10**9)])
def test_a_file_has_a_date_even_without_a_clock(given, date_s):
    guest = CallingGuest(given=given, started_ms=5_000)
    guest.ask("fd_filestat_get", guest.open("a", CREATE))
    assert [date // 10**9 for date in struct.unpack("<3Q", guest.session.read(ANSWER + 40, 24))] == [date_s] * 3


# ---- bad guests


def test_a_folder_cannot_move_into_itself():
    guest = CallingGuest({"a/b/c": b""})
    assert guest.call("path_rename", ROOT, "a", ROOT, "a/b/a") == Errno.INVAL
    assert guest.call("path_rename", ROOT, "a", guest.open("a/b"), "a") == Errno.INVAL
    assert guest.files() == {}


def test_there_is_nothing_behind_the_end():
    guest = CallingGuest({"a": b"secret"})
    number = guest.open("a", 0, BOTH)
    for size in (2, 4):
        guest.call("fd_filestat_set_size", number, size)
    assert (guest.read(number), guest.read(number)) == (b"se\0\0", b"")
    assert guest.ask("fd_pread", number, VECTOR, 1, 2**64 - 1) == 0


@pytest.mark.slow
def test_a_guest_that_opens_ten_thousand_files_is_told_the_limit():
    guest = CallingGuest({"a": b""})
    answers = [guest.try_open("a") for _ in range(10_000)]
    assert answers == [Errno.OK] * (OPEN_MAX - 4) + [Errno.MFILE] * (10_004 - OPEN_MAX)
    guest.call("fd_close", 77)
    assert guest.open("a") == 77
    guest.call("proc_exit", 1)
    assert b"more than 1,024 open files" in guest.end().log


def test_a_hole_of_four_gigabytes_ends_the_run_with_size_and_limit():
    guest = CallingGuest()
    number = guest.open("a", CREATE, BOTH)
    guest.ask("fd_seek", number, 4 * 10**9, 0)
    guest.write(number, b"x")
    ended = guest.end()
    assert ended.status is RunStatus.MEMORY_LIMIT
    assert b"would take 4,000,0" in ended.log
    assert b"67,108,864" in ended.log


def _hidden(guest, name):
    number = guest.open(name, CREATE, BOTH)
    guest.call("path_unlink_file", ROOT, name)
    guest.write(number, bytes(20_000))


def _shrunk(guest, name):
    number = guest.open(name, CREATE, BOTH)
    for size in (60_000, 31_000):
        guest.call("fd_filestat_set_size", number, size)


def _nested(guest, name):
    guest.call("path_create_directory", ROOT, name)
    guest.try_open(name)
    guest.call("fd_renumber", 4, ROOT)


def _listed(guest, name):
    guest.call("fd_readdir", guest.open("."), BUFFER, 1, 0, ANSWER)
    guest.call("path_create_directory", ROOT, name)


FILLERS = {
    "bytes": lambda guest, name: guest.write(guest.open("a", CREATE, BOTH, APPEND), bytes(20_000)),
    "files": lambda guest, name: (guest.try_open(name, CREATE | TRUNCATE), guest.call("fd_close", 4)),
    "links": lambda guest, name: guest.call("path_symlink", "x" * 4000, ROOT, name),
    "removed files": _hidden,
    "shrunk files": _shrunk,
    "nested folders": _nested,
    "listings": _listed,
}


@pytest.mark.parametrize("way", FILLERS)
@pytest.mark.slow
def test_a_guest_that_fills_its_files_takes_no_more_of_the_host_than_its_limit(way):
    guest = CallingGuest(limits=TIGHT)
    gc.disable()
    tracemalloc.start()
    try:
        for count in range(3_000):
            if guest.session.ending is None:
                FILLERS[way](guest, str(count))
        ended = guest.end()
        left, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
        gc.enable()
    assert ended.status is RunStatus.MEMORY_LIMIT
    assert peak < 1.4 * MIB
    assert left < 0.3 * MIB


def test_a_removed_file_gives_its_memory_back_and_its_bytes_cost_fuel():
    guest = CallingGuest(limits=TIGHT)
    for _ in range(10):
        guest.save("a", bytes(900_000))
        guest.call("path_unlink_file", ROOT, "a")
    assert guest.memory.peak_bytes > guest.memory.held_bytes + 900_000
    assert guest.session.meter.fuel_used > 9_000_000
    assert guest.files() == {}


@pytest.mark.parametrize(("output_bytes", "status"), [(205, RunStatus.SUCCESS), (204, RunStatus.OUTPUT_LIMIT)])
def test_output_paths_and_each_name_of_a_file_count_towards_the_output_limit(output_bytes, status):
    guest = CallingGuest(limits=Limits(output_bytes=output_bytes))
    guest.write(1, b"out")
    guest.save("a", bytes(100))
    guest.call("path_link", ROOT, 0, "a", ROOT, "b")
    ended = guest.end()
    assert ended.status is status
    assert len(ended.files) == 2 if status is RunStatus.SUCCESS else b"205 bytes, and may have 204" in ended.log


def test_a_path_that_no_result_can_carry_is_named_even_in_a_full_log():
    guest = CallingGuest(limits=Limits(log_bytes=300))
    guest.write(2, b"x" * 400)
    for depth in range(PATH_DEPTH_MAX):
        guest.call("path_create_directory", ROOT, "d/" * depth + "d")
    guest.save("d/" * PATH_DEPTH_MAX + "file", b"")
    ended = guest.end()
    assert (ended.status, ended.files, len(ended.log)) == (RunStatus.FILE_LIMIT, (), 300)
    assert ended.log.splitlines()[-1].startswith(b"quorate: the new file 'd/d/")


@pytest.mark.slow
def test_too_many_new_files():
    guest = CallingGuest({f"a/{count}": b"" for count in range(FILES_MAX)})
    guest.call("path_rename", ROOT, "a", ROOT, "b")
    guest.save("one more", b"")
    ended = guest.end()
    assert ended.status is RunStatus.FILE_LIMIT
    assert b"more than 20,000 new files" in ended.log
