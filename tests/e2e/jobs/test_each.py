"""`quorate run --each` makes one job of each file, and repeats only what is missing."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.networks.network import Network, running
from tests.support.programs.images import busybox_image, require_containers
from tests.support.programs.runtimes import runtimes_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.client.blocking import Quorate
from quorate.client.each import file_drafts, file_results, run_work
from quorate.client.functions.map_journal import MapJournal
from quorate.client.keys.keyring import keyring_of
from quorate.execute.engine import Limits, Task
from quorate.execute.own_files import build_element_task
from quorate.files.undo import locate_undo_folder
from quorate.node.deployment.localnet import Switches

pytestmark = pytest.mark.slow

SHOW = """(module
  (import "wasi_snapshot_preview1" "args_sizes_get" (func $sizes (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "args_get" (func $args (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "random_get" (func $random (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 200)
  (func $print (param $at i32) (param $size i32)
    (i32.store (i32.const 16) (local.get $at)) (i32.store (i32.const 20) (local.get $size))
    (drop (call $write (i32.const 1) (i32.const 16) (i32.const 1) (i32.const 24))))
  (func (export "_start") (local $name i32) (local $size i32) (local $first i32)
    (drop (call $sizes (i32.const 0) (i32.const 4)))
    (drop (call $args (i32.const 100) (i32.const 1000)))
    (local.set $name (i32.load offset=96 (i32.mul (i32.load (i32.const 0)) (i32.const 4))))
    (local.set $size (i32.sub (i32.add (i32.const 999) (i32.load (i32.const 4))) (local.get $name)))
    (if (call $open (i32.const 3) (i32.const 0) (local.get $name) (local.get $size) (i32.const 0)
                    (i64.const 2) (i64.const 0) (i32.const 0) (i32.const 8))
      (then (call $exit (i32.const 9))))
    (i32.store (i32.const 16) (i32.const 5000)) (i32.store (i32.const 20) (i32.const 100))
    (drop (call $read (i32.load (i32.const 8)) (i32.const 16) (i32.const 1) (i32.const 28)))
    (call $print (local.get $name) (i32.add (local.get $size) (i32.const 1)))
    (call $print (i32.const 5000) (i32.load (i32.const 28)))
    (drop (call $random (i32.const 40) (i32.const 8)))
    (call $print (i32.const 40) (i32.const 8))
    (local.set $first (i32.load8_u (i32.const 5000)))
    (if (i32.eq (local.get $first) (i32.const 33)) (then (call $exit (i32.const 3))))
    (if (i32.eq (local.get $first) (i32.const 43)) (then (call $print (i32.const 65536) (i32.const 9000000))))
    (loop (br_if 0 (i32.eq (local.get $first) (i32.const 126))))))"""
"""Prints its last argument, the start of that file and 8 random bytes. A file that begins with ! makes it fail, one
with + makes it print 9 MB, and one with ~ makes it loop."""
NUMBERS = {f"in/{number}.txt": f"number {number}" for number in range(12)}


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    require_containers()
    with runtimes_visible("python-small"), running(4, switches=Switches(containers=True)) as started:
        yield started


@pytest.fixture
def run(network, capfd, monkeypatch, tmp_path):
    """Return a function that runs a command with --json. It checks the exit code, and returns the data or the error."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(file_results, "cache_folder", lambda: tmp_path / ".cache")
    # Each test has a program of its own, because it would otherwise find the jobs of the others.
    write({"show.wat": SHOW.replace("(memory", f'(data (i32.const 9000) "{tmp_path}") (memory', 1)})
    cli = cli_for(capfd, monkeypatch, network.home)

    def typed(line: str, code: int = 0):
        done = cli("run", "--json", *shlex.split(line))
        assert done.code == code, done
        return json.loads(done.out) if done.out else done.err

    return typed


def read_printed(folder: str) -> bytes:
    return Path(folder, "printed-output.txt").read_bytes()


def list_jobs(said: dict) -> dict[str, str]:
    return {one["file"]: one["job"] for one in said["elements"] if one["status"] != "unchanged"}


def test_small_runs_share_a_job_and_give_the_bytes_of_single_runs(run, client, monkeypatch):
    odd = {"in/ä b {}.txt": "odd", "-n.txt": "dash", "in/big.txt": "+"}
    write(NUMBERS | odd)
    said = run("--each '**/*.txt' --seed 1 show.wat")
    views = client.wait_all(list(set(list_jobs(said).values())))
    assert max(view.elements for view in views) > 8
    assert said["paid_micro"] == sum(view.paid_micro for view in views)
    assert read_printed("elements/ä b {}")[:-8] == "in/ä b {}.txt\0odd".encode()
    assert read_printed("elements/-n")[:-8] == b"./-n.txt\0dash"
    assert len(read_printed("elements/big")) > 9_000_000
    assert client.status(list_jobs(said)["in/big.txt"]).elements == 1

    run("--each 'in/*' --seed 1 --here --out here show.wat")
    run("--each 'in/5.txt' --here --out fresh show.wat")
    assert read_printed("fresh/elements/5")[-8:] != read_printed("here/elements/5")[-8:]
    monkeypatch.setattr(run_work, "ARRAY_BYTES", 0)
    alone = run("--each 'in/[5-9].txt' --seed 1 --force --out alone show.wat")
    assert len(set(list_jobs(alone).values())) == 5
    for name in "56789":
        assert read_printed(f"elements/{name}") == read_printed(f"alone/elements/{name}")
        assert read_printed(f"elements/{name}") == read_printed(f"here/elements/{name}")


def test_only_what_has_changed_is_paid_for_again(run):
    write({"a/x.txt": "one", "b/x.txt": "two", "c/y.txt": "!"})
    first = run("--each '?/*' show.wat", 51)
    assert [one["exit_code"] for one in first["elements"]] == [0, 0, 3]
    assert run("--each '?/*' --exit-code --budget 9000000 show.wat", 3)["paid_micro"] == 0
    write({"c/y.txt": "good", "a/x.txt": "one"})
    assert list(list_jobs(run("--each '?/*' show.wat"))) == ["c/y.txt"]
    assert [path.name for path in Path("elements/c/y.txt").iterdir()] == ["printed-output.txt"]
    assert b"good" in read_printed("elements/c/y.txt")
    assert any(b"!" in path.read_bytes() for path in locate_undo_folder().rglob("printed-output.txt"))

    shutil.rmtree("elements/a")
    write({"elements/b/x.txt/printed-output.txt": "edited"})
    assert run("--each '?/*' show.wat", 29)["paid_micro"] == 0  # a later step would read the edited file
    assert (b"one" in read_printed("elements/a/x.txt"), read_printed("elements/b/x.txt")) == (True, b"edited")
    assert list(list_jobs(run("--each '?/*' show.wat", 29))) == ["b/x.txt"]  # its result is still not in its place
    assert set(list_jobs(run("--each '?/*' --env A=1 show.wat", 29)).values()).isdisjoint(list_jobs(first).values())


@pytest.mark.parametrize(("owner", "step"), [(Quorate, "submit"), (file_results, "save_files")])
def test_after_each_interruption_the_same_command_continues(run, monkeypatch, owner, step):
    def submit_and_note(self, draft, key):
        elements.append(draft.elements)
        return submit(self, draft, key)

    def interrupt(*arguments, **options):
        done = original(*arguments, **options)
        if next(interruptions, False):
            raise KeyboardInterrupt
        return done

    write(NUMBERS)
    elements, submit = [], Quorate.submit
    monkeypatch.setattr(Quorate, "submit", submit_and_note)
    interruptions, original = iter([True, True]), getattr(owner, step)
    monkeypatch.setattr(owner, step, interrupt)
    for _ in range(2):
        assert "the same command continues" in str(run("--each 'in/*' show.wat", 130))
    run("--each 'in/*' show.wat")
    assert sum(elements) == len(NUMBERS)
    for name, text in NUMBERS.items():
        assert read_printed(f"elements/{Path(name).stem}")[:-8] == f"{name}\0{text}".encode()


def test_the_budget_is_for_all_files_and_all_repeats(run, monkeypatch):
    write(NUMBERS)
    monkeypatch.setattr(run_work, "ARRAY_FILES_MAX", 1)
    price = run("--each in/0.txt --out trial --env A=1 show.wat")["paid_micro"]
    line = f"--each 'in/*' --budget {8 * price} show.wat"
    said = run(line, 36)
    assert 0 < said["paid_micro"] <= 8 * price
    assert "all runs together" in str(run(line, 36))
    assert run("--each 'in/*' show.wat")["paid_micro"] == len(NUMBERS) * price - said["paid_micro"]


def test_a_run_that_takes_too_long_does_not_take_its_array_along(run):
    write({"a.txt": "first", "b.txt": "two", "c.txt": "~", "d.txt": "d"})
    said = run("--each '*.txt' --here --run-seconds 1 show.wat", exit_code(errors.RunTimeout("")))
    assert [one["status"] for one in said["elements"]] == ["success", "success", "no_result", "success"]


def test_a_container_leaves_no_old_result_and_reads_a_large_file(run):
    Path("box.tar").write_bytes(busybox_image())
    write({"in/a.txt": "first", "in/b.txt": "second"})
    line = """--each 'in/*' --container box.tar -- sh -c 'busybox cp "$1" "$(busybox cat "$1")"' sh {}"""
    run(line)
    write({"in/a.txt": "third"})
    assert list(list_jobs(run(line))) == ["in/a.txt"]
    assert sorted(map(str, Path("elements").glob("*/*"))) == ["elements/a/third", "elements/b/second"]
    assert run(f"--here {line}")["paid_micro"] == 0
    with open("in/large.txt", "wb") as file:
        file.truncate(70_000_000)
    run("""--each in/large.txt --container box.tar -- sh -c 'busybox wc -c < "$1" > size' sh {}""")
    assert Path("elements/large/size").read_text() == "70000000\n"


def test_a_large_file_of_a_module_is_a_data_set(run, monkeypatch):
    monkeypatch.setattr(file_drafts, "HEADER_BYTES", file_drafts.INPUT_BYTES_MAX - 2000)
    monkeypatch.setattr(file_drafts, "read_files", lambda found: tuple(found))  # it must not be read into the input
    write({"a.txt": "x" * 3000})
    run("--each a.txt show.wat")
    assert read_printed("elements/a")[:-8] == b"a.txt\0" + b"x" * 100


@pytest.mark.parametrize("place", ["", "--here"])
def test_a_single_run_that_fails_gets_the_files_that_its_arguments_name(run, place):
    write({"design.json": "content", ".hidden": "a", "id_rsa": "b", "people.csv": "c"})
    write({"quorate.toml": 'withhold = ["people.csv"]'})
    run(f"{place} show.wat -- design.json")
    for name in (".hidden", "id_rsa", "people.csv"):
        run(f"{place} show.wat -- {name}", 51)
    run(f"{place} --exit-code show.wat -- design.json", 9)
    for option in ("--public", "--budget 700"):
        run(f"{option} show.wat -- design.json", 51)
    write({"other.txt": "other"})
    run("--each '*.txt' show.wat -- {} design.json")
    assert read_printed("elements/other")[:-8] == b"design.json\0content"


def test_a_shared_large_file_counts_by_its_content(run):
    for content in ("one", "two"):
        write({"a.txt": "a", "shared.dat": content})
        os.utime("shared.dat", (0, 0))
        assert list(list_jobs(run("--each a.txt --here --data shared.dat show.wat"))) == ["a.txt"]
    Path("shared.dat").touch()
    assert list_jobs(run("--each a.txt --here --data shared.dat show.wat")) == {}


def test_jobs_are_taken_up_while_another_command_runs_the_same_program(run, network):
    write({"a.txt": "a"})
    run("--each a.txt show.wat")
    with contextlib.ExitStack() as stack:
        for path in (keyring_of(network.home).folder / "maps").glob("*.each"):
            stack.enter_context(MapJournal(path).writing())
        assert run("--each a.txt --out other show.wat")["paid_micro"] == 0


def test_a_budget_that_suffices_is_not_split_so_that_a_dear_run_fails(run):
    busy = (
        "(loop (br_if 0 (i32.lt_u (local.tee $size (i32.add (local.get $size) (i32.const 1))) (i32.const 99999999))))"
    )
    source = Path("show.wat").read_text().replace("(then (call $exit (i32.const 3)))", f"(then {busy})")
    write({"show.wat": source, "dear.txt": "!!!", "a.txt": "a", "b.txt": "b"})
    price = run("--each '*.txt' --out trial --env A=1 show.wat")["paid_micro"]
    assert run(f"--each '*.txt' --budget {3 * price // 2} show.wat")["state"] == "completed"
    assert "a higher --budget" in str(run(f"--each dear.txt --env A=2 --budget {price // 2} show.wat", 51))


def test_no_result_is_recorded_for_a_file_that_changes_meanwhile(run, monkeypatch):
    def change_and_read(found):
        write({"a.txt": "b"})
        os.utime("a.txt", (0, 0))
        return read_files(found)

    write({"a.txt": "a"})
    read_files = file_drafts.read_files
    monkeypatch.setattr(file_drafts, "read_files", change_and_read)
    assert "has changed since" in str(run("--each a.txt --here show.wat", 21))
    assert not Path("elements").exists()


def test_a_script_goes_to_providers_only_with_away_and_without_withheld_files(run):
    write({"s.py": "import sys; print(open(sys.argv[1]).read().upper())", "in/a.txt": "a", "in/b.txt": "b"})
    assert "--away SCRIPT" in str(run("--each 'in/*' --replication 1 s.py", 28))
    write({"quorate.toml": 'withhold = ["secret"]', "secret/c.txt": "c"})
    Path("in/c.txt").symlink_to("../secret/c.txt")
    line = "--each 'in/*' --away --runtime python-small s.py"
    assert "withholds in/c.txt" in str(run(line, 37))
    Path("in/c.txt").unlink()
    assert "withholds secret" in str(run(f"--dir secret {line}", 37))
    with contextlib.chdir("secret"):
        assert "withholds c.txt" in str(run("--each '*.txt' ../show.wat", 37))
    assert run(line)["paid_micro"] > 0
    assert (read_printed("elements/a"), read_printed("elements/b")) == (b"A\n", b"B\n")
    assert list_jobs(run(line)) == {}


@pytest.mark.parametrize(
    ("line", "code", "words"),
    [
        ("--each '*.none' show.wat", 21, "no file matches"),
        ("--each '*.txt' --bundle b.zip show.wat", 28, "--bundle cannot"),
        ("--each '*.txt' --key k show.wat", 28, "--key cannot"),
        ("--each '*.txt' --buy auction show.wat", 28, "--buy cannot"),
        ("--each '*.txt' --input a.txt show.wat", 28, "--input cannot"),
        ("--each '*.txt' --dir . show.wat", 28, "overlaps with elements/"),
        ("--each '*.txt' --file a.txt=b.txt show.wat", 29, "would both be a.txt"),
        ("--each '*' show.wat", 26, "too many files"),
    ],
)
def test_what_cannot_run_is_refused(run, monkeypatch, line, code, words):
    monkeypatch.setattr(file_drafts, "FILES_MAX", 2)
    write({"a.txt": "a", "b.txt": "b"})
    assert words in str(run(line, code))
    assert not Path("elements").exists()


def test_a_malformed_element_is_refused_without_quoting_it():
    task = Task(id=b"", module=b"", digest=bytes(32), limits=Limits())
    with pytest.raises(errors.InvalidField, match="no valid arguments and files"):
        build_element_task(task, b"secret")
