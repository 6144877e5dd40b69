"""A host starts a run only on the files that were sent, and only for the newest command."""

import errno
import fcntl
import os
from pathlib import Path

import msgspec
import pytest
from tests.support.programs.scripts import write

from quorate.cli.hosts import agent, messages
from quorate.cli.hosts import connection as transfers
from quorate.cli.hosts.messages import Listing, Pieces
from quorate.cli.ssh.installer import StepFailed
from quorate.errors import WorldError


def send(connection, *names, **others):
    places = {name: Path(name) for name in names}
    connection.send(Listing(messages.describe_files(places, {}), **others), places)


@pytest.fixture
def tree(hosted, connection):
    """Return the host's copy of a project with two files."""
    write({"fit.py": "code", "data/eggs.csv": "1,2,3"})
    send(connection, "fit.py", "data/eggs.csv")
    return hosted.folder / "tree"


@pytest.fixture
def running(hosted, tree):
    hosted.start(b"", "key")
    with (hosted.folder / "lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def test_other_users_of_the_host_cannot_read_a_project(hosted, tree):
    assert hosted.folder.stat().st_mode & 0o077 == 0
    assert (tree / "fit.py").stat().st_mode & 0o077 == 0


def test_a_file_that_was_damaged_on_its_way_starts_no_run(hosted, tree, drivers):
    (tree / "fit.py").write_text("cod")
    with pytest.raises(WorldError, match=r"fit\.py has changed while it was sent"):
        hosted.start(b"", "key")
    assert not drivers


def test_a_run_gets_the_times_modes_links_and_empty_directories(hosted, connection, tree):
    os.chmod("fit.py", 0o700)
    os.utime("data/eggs.csv", (5, 5))
    send(connection, "fit.py", "data/eggs.csv", folders=["plots"], links={"main.py": "fit.py"})
    hosted.start(b"", "key")
    assert (tree / "fit.py").stat().st_mode & 0o100
    assert (tree / "data/eggs.csv").stat().st_mtime == 5
    assert (tree / "plots").is_dir()
    assert (tree / "main.py").readlink() == Path("fit.py")


def test_nothing_of_an_earlier_run_reaches_the_next_one(hosted, connection, tree):
    hosted.start(b"", "key")
    (tree / "old.txt").touch()
    hosted.record_results([])
    hosted.cancel(has_slurm=False)
    send(connection, "fit.py")
    assert os.listdir(tree) == ["fit.py"]
    assert hosted.status().state == "absent"
    hosted.start(b"", "next")
    assert hosted.status().state == "lost"
    assert connection.list_results() == {}


def test_a_link_on_the_host_is_replaced_and_not_followed(connection, tree, tmp_path):
    (tree / "fit.py").unlink()
    (tree / "fit.py").symlink_to(tmp_path / "outside")
    send(connection, "fit.py")
    assert not (tmp_path / "outside").exists()


def test_a_file_can_become_a_directory(hosted, connection, tree):
    send(connection, folders=["fit.py"])
    hosted.start(b"", "key")
    assert (tree / "fit.py").is_dir()


def test_only_changed_files_are_requested(hosted, tree):
    write({"fit.py": "edit"})
    files = messages.describe_files({name: Path(name) for name in ("fit.py", "data/eggs.csv")}, {})
    assert list(hosted.begin(msgspec.msgpack.encode(Listing(files))).files) == ["fit.py"]


def test_an_older_command_can_neither_write_nor_start(hosted, connection):
    send(connection)
    agent.HostedRun("on-1").begin(msgspec.msgpack.encode(Listing()))
    with pytest.raises(WorldError, match="another command"):
        hosted.put(msgspec.msgpack.encode(Pieces([])))
    with pytest.raises(WorldError, match="another command"):
        hosted.start(b"", "key")


def test_the_files_of_a_running_project_are_not_replaced(connection, tree, running):
    with pytest.raises(WorldError, match="another command"):
        send(connection)
    assert (tree / "fit.py").exists()


def test_a_run_that_does_not_stop_is_not_called_cancelled(hosted, running, monkeypatch):
    monkeypatch.setattr(agent, "CANCEL_S", 0)
    with pytest.raises(WorldError, match="still being stopped"):
        hosted.cancel(has_slurm=False)
    assert (hosted.folder / "cancel").exists()


@pytest.mark.parametrize(
    ("files", "age_s", "state"),
    [
        ({}, 0, "lost"),
        ({"exit": "3"}, 0, "ended"),
        ({"exit": "3", "cancel": ""}, 0, "cancelled"),
        ({"exit": "0", "cancel": ""}, 0, "ended"),
        ({"alive": "another login node"}, 0, "running"),
        ({"alive": "another login node"}, agent.SILENT_S + 1, "lost"),
        ({"alive": "another login node", "exit": "0"}, 0, "ended"),
    ],
    ids=str,
)
def test_the_state_of_a_run_without_a_local_process(hosted, tree, files, age_s, state):
    hosted.start(b"", "key")
    for name, text in files.items():
        (hosted.folder / name).write_text(text)
    alive = hosted.folder / "alive"
    os.utime(alive, (0, alive.stat().st_mtime - age_s))
    assert hosted.status().state == state


def test_a_late_cancellation_keeps_the_exit_code(hosted, tree):
    hosted.start(b"", "key")
    (hosted.folder / "exit").write_text("3")
    assert hosted.cancel(has_slurm=False).exit_code == 3


def test_results_are_changed_or_saved_files_and_never_links(hosted, connection, tree):
    hosted.start(b"", "key")
    (tree / "new.txt").touch()
    (tree / "link").symlink_to(hosted.folder / "key")
    hosted.record_results([tree / "data/eggs.csv"])
    assert set(connection.list_results()) == {"new.txt", "data/eggs.csv"}


@pytest.mark.parametrize("content", ["", "42", "1234567"])
def test_a_result_arrives_whole_in_any_number_of_pieces(hosted, connection, tree, content, monkeypatch):
    monkeypatch.setattr(transfers, "PIECE_BYTES", 2)
    hosted.start(b"", "key")
    (tree / "mean.txt").write_text(content)
    hosted.record_results([])
    write({"mean.txt": "an earlier attempt"})
    connection.fetch(connection.list_results(), Path())
    assert Path("mean.txt").read_text() == content


def test_a_result_that_has_changed_on_the_host_is_refused(hosted, connection, tree):
    hosted.start(b"", "key")
    (tree / "mean.txt").write_text("42")
    hosted.record_results([])
    (tree / "mean.txt").write_text("43")
    with pytest.raises(WorldError, match="has changed there"):
        connection.fetch(connection.list_results(), Path())


@pytest.mark.parametrize("field", ["size_bytes", "modified_ns", "changed_ns"])
def test_a_known_digest_counts_only_for_an_untouched_file(field):
    write({"fit.py": "code"})
    places = {"fit.py": Path("fit.py")}
    entries = messages.describe_files(places, {})
    stale = msgspec.structs.replace(entries["fit.py"], sha256="stale", **{field: 0})
    assert messages.describe_files(places, {"fit.py": stale}) == entries


@pytest.mark.parametrize(
    ("code", "fix", "state"), [(errno.ENOENT, "a cleaner", "absent"), (errno.EDQUOT, "free some space", "lost")]
)
def test_a_run_is_forgotten_if_its_files_are_gone_but_not_on_a_full_disk(hosted, tree, code, fix, state, monkeypatch):
    def fail(run):
        raise OSError(code, os.strerror(code))

    hosted.start(b"", "key")
    monkeypatch.setattr(agent.HostedRun, "results", fail)
    monkeypatch.setattr(agent, "serve_requests", lambda answer: answer({"step": "results", "arguments": {}}, []))
    with pytest.raises(StepFailed) as failed:
        agent.main("on-1")
    assert fix in failed.value.fix
    assert hosted.status().state == state
