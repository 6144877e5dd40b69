"""A virtual machine can read only the files of its job, and write only its results."""

import os
from types import SimpleNamespace

import pytest

from quorate.errors import UnsupportedMachine, WorldError
from quorate.execute.engine import Execution, Limits, Task
from quorate.execute.machine import qemu
from quorate.execute.machine.engine import MachineScripts
from quorate.execute.machine.messages import Ended, Failed, NeedInput, NeedPackage, Note, Order, ResultPiece
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.trap import RunStatus


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_RUNTIMES", str(tmp_path / "runtimes"))
    (tmp_path / "scan.tif").write_bytes(b"123")


async def serve(*messages, size_bytes=3, result_folder="out"):
    """Serve a machine that sends `messages`, and return what it has received after its order."""
    waiting = [*messages, Ended(Execution(status=RunStatus.SUCCESS))]
    received = []

    async def send(data):
        assert data
        received.append(data)

    async def receive():
        return waiting.pop(0)

    task = Task(
        id=b"1",
        module=b"",
        digest=bytes(32),
        limits=Limits(output_bytes=10),
        local_files=(LocalFile("scan.tif", "scan.tif", size_bytes, 0),),
        result_folder=result_folder,
    )
    await MachineScripts(print)._serve(SimpleNamespace(send=send, receive=receive), Order(task, (), 0, 1))
    return received[1:]


async def test_the_pieces_of_a_result_are_joined_up_to_the_limit(tmp_path):
    await serve(ResultPiece("a", b"1234"), ResultPiece("a", b"56789"))
    assert (tmp_path / "out/a").read_bytes() == b"123456789"


@pytest.mark.parametrize(
    "messages",
    [
        [NeedInput(-1)],
        [NeedInput(1)],
        [NeedPackage(0)],
        [ResultPiece("../a", b"")],
        [ResultPiece("a", b"12345")] * 2,
        [ResultPiece("empty", b"")] * 3,
    ],
)
async def test_a_request_beyond_the_job_ends_the_run(messages):
    with pytest.raises(WorldError, match="invalid message"):
        await serve(*messages)


async def test_a_job_without_a_directory_for_results_writes_nothing():
    with pytest.raises(WorldError, match="invalid message"):
        await serve(ResultPiece("a", b""), result_folder="")
    assert not os.path.exists("a")


async def test_an_input_is_sent_with_its_drafted_size_or_not_at_all():
    assert await serve(NeedInput(0), size_bytes=2) == [b"12"]
    with pytest.raises(WorldError, match="was changed"):
        await serve(NeedInput(0), size_bytes=4)


async def test_a_machine_cannot_control_the_terminal(capsys):
    with pytest.raises(UnsupportedMachine) as failed:
        await serve(Note("\x1b[2J"), Failed("\x1b[2J", "\x1b[2J"))
    assert "\x1b" not in capsys.readouterr().out
    assert "\x1b" not in str(failed.value)


@pytest.mark.parametrize(
    ("command", "words"), [("./absent", "needs"), ("echo version 7.1", "too old"), ("echo ?", "too old")]
)
def test_a_missing_or_old_qemu_is_refused(command, words, monkeypatch, tmp_path):
    monkeypatch.setenv(qemu.VARIABLE, command)
    with pytest.raises(UnsupportedMachine, match=words):
        qemu.find_qemu(tmp_path)
