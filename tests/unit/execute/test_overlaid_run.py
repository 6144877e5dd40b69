"""Commands that run on overlays see the whole machine, and change none of its files."""

import os
import signal
import socket
import threading
from pathlib import Path

import pytest

from quorate.errors import DiskFull, UnsupportedMachine
from quorate.execute.sandbox import overlaid_run
from quorate.execute.sandbox.overlaid_run import NOT_FOUND, OverlaidOrder, run_overlaid

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    try:
        with run_overlaid(OverlaidOrder()):
            pass
    except UnsupportedMachine as error:
        pytest.skip(error.message)


def order_scripts(*scripts, **options):
    commands = [[b"bash", b"-c", script.encode()] for script in scripts]
    return OverlaidOrder(commands, {b"PATH": os.environb[b"PATH"]}, folders=[os.path.dirname(os.getcwdb())], **options)


def test_no_path_and_no_link_reaches_an_original(tmp_path):
    names = ("linked", "absolute", "hard", "deleted", "hidden", "replaced")
    for name in names:
        (tmp_path / name).write_text("old")
    os.symlink("../linked", "link")
    os.link("../hard", "second")
    script = f"echo a > link; echo b >> {tmp_path}/absolute; echo c > second; rm ../deleted; cat ../replaced -"
    order = order_scripts(script, "ls ../hidden", stdin=b"!", hidden=[b"../hidden"], replaced={b"../replaced": b"new"})
    with run_overlaid(order) as done:
        written = {os.path.relpath(place): copy.read_text() for place, copy in done.written.items()}
        assert [(end.exit_code, end.printed.read_text()) for end in done.ends] == [(0, "new!"), (2, "")]
    assert written == {"../linked": "a\n", "../absolute": "oldb\n", "second": "c\n", "../replaced": "new"}
    assert [(tmp_path / name).read_text() for name in names] == ["old"] * len(names)
    assert not done.ends[0].log.parent.exists()


def test_a_missing_program_ends_the_commands():
    with run_overlaid(OverlaidOrder([[b"/no/program"], [b"/bin/true"]])) as done:
        assert [end.exit_code for end in done.ends] == [NOT_FOUND]
        assert done.ends[0].log.read_text() == "/no/program: No such file or directory"


def test_a_process_that_is_left_behind_may_print_for_a_moment_but_is_not_awaited():
    with run_overlaid(order_scripts("(sleep 0.3; echo late; sleep 30; echo too late) & echo early")) as done:
        assert done.ends[0].printed.read_text() == "early\nlate\n"


def test_an_interruption_ends_all_processes():
    connections = []

    def interrupt():
        connections.append(server.accept()[0])
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

    with socket.create_server(("127.0.0.1", 0)) as server:
        script = f"touch half; exec 3<> /dev/tcp/127.0.0.1/{server.getsockname()[1]}; setsid sleep 60 & sleep 60"
        threading.Thread(target=interrupt, daemon=True).start()
        with pytest.raises(KeyboardInterrupt), run_overlaid(order_scripts(script)):
            pass
    with connections[0] as connection:
        connection.settimeout(20)
        assert connection.recv(1) == b""  # Every process has closed its copy of the connection.
    assert not Path("half").exists()


def test_the_variables_of_the_user_are_not_on_disk_while_a_command_runs():
    with run_overlaid(order_scripts("true")) as done:
        assert not (done.ends[0].printed.parent / "order").exists()


def test_a_full_temporary_directory_is_named(monkeypatch):
    monkeypatch.setattr(overlaid_run, "measure_free_bytes", lambda _: 4096)
    with pytest.raises(DiskFull, match="too full"), run_overlaid(order_scripts("true")):
        pass
