"""The parent of a child process: what the child inherits, frames in both directions, deadlines, and the end."""

import asyncio
import contextlib
import os
import signal
import socket
from pathlib import Path

import pytest
import uvloop
from tests.support.networks.network import children, is_gone, until

from quorate.execute import frames
from quorate.execute.child_process import ENVIRONMENT_DEFAULT, PYTHON, Channel, ChildProcess
from quorate.execute.models import selftest
from quorate.model.units import MIB

on_each_loop = pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
SILENT = (*PYTHON, "-S", "-c", "import os, signal; os.write(0, b'.'); signal.pause()")


@pytest.fixture
def ends():
    one, other = map(Channel, socket.socketpair())
    with contextlib.closing(one), contextlib.closing(other):
        yield one, other


def test_a_child_inherits_nothing_and_is_reaped():
    with open(os.devnull) as ours:
        os.set_inheritable(ours.fileno(), True)
        child = ChildProcess(SILENT)
    place = Path(f"/proc/{child.process.pid}")
    try:
        asyncio.run(child.readable())
        assert sorted(os.listdir(place / "fd")) == ["0", "1", "2"]
        assert (place / "environ").read_text() == "".join(f"{k}={v}\0" for k, v in ENVIRONMENT_DEFAULT.items())
        with pytest.raises(TimeoutError):
            child.request_blocking("anybody?", str, 0.02)
    finally:
        assert child.end() == -signal.SIGKILL
    assert not place.exists()


@on_each_loop
def test_frames_keep_their_order_when_the_socket_is_full(run, ends):
    async def story():
        sent = [os.urandom(3 * MIB), b"", b"small", os.urandom(MIB)]
        for message in sent:
            ends[0].send(message)
        assert ends[0].unsent_bytes
        assert [await ends[1].receive(bytes) for _ in sent] == sent
        assert not ends[0].unsent_bytes

    run(story())


@on_each_loop
def test_the_answer_of_a_child_that_never_read_its_order_arrives(run, ends):
    async def story():
        ends[0].send(bytes(3 * MIB))
        ends[1].send("unfit")
        ends[1].close()
        assert await ends[0].receive(str) == "unfit"
        with pytest.raises(ConnectionError):
            await ends[0].receive(str)

    run(story())


@on_each_loop
def test_closing_wakes_the_reader(run, ends):
    async def story():
        waiting = asyncio.create_task(ends[0].receive(str))
        await asyncio.sleep(0)
        ends[0].close()
        with pytest.raises(OSError, match="descriptor"):
            await waiting

    run(story())


@pytest.mark.parametrize("data", [frames.encode(7), b"\xff" * 4], ids=["wrong_type", "too_large"])
def test_a_wrong_frame_is_refused(data, ends):
    ends[1].socket.sendall(2 * data)
    with pytest.raises(ConnectionError, match="invalid response"):
        asyncio.run(ends[0].receive(str))
    with pytest.raises(ConnectionError, match="invalid response"):
        ends[0].request_blocking("", str, 5)


def test_the_files_that_the_self_test_of_models_watches_exist():
    assert all(any(Path(frames.__file__).parent.glob(pattern)) for pattern in selftest.TESTED_FILES)


def test_a_channel_keeps_its_own_limit_on_frames():
    ours, theirs = socket.socketpair()
    with theirs, contextlib.closing(Channel(ours, frame_bytes_max=100)) as channel:
        theirs.sendall(frames.encode(bytes(90)) + frames.encode(bytes(110)))
        assert channel.request_blocking("", bytes, 5) == bytes(90)
        with pytest.raises(ConnectionError, match="invalid response"):
            channel.request_blocking("", bytes, 5)


def test_a_trusted_child_ends_with_its_children():
    child = ChildProcess(("sh", "-c", "sleep 120 & wait"), is_trusted=True)
    try:
        (grandchild,) = until(lambda: children(child.process.pid), 30)
    finally:
        child.end()
    until(lambda: is_gone(grandchild), 30)
