"""The provider's side of native scripts: the operator's switch, the opened data sets, and what may come back."""

from __future__ import annotations

import asyncio
import logging
import os
import shutil
import tempfile
from pathlib import Path

import msgspec
import pytest
from tests.support.programs.native import STORE, native_task, native_visible, run_native

from quorate.client.drafting.builder import Builder
from quorate.client.keys.sealing import Parties, quoted_core
from quorate.errors import ContradictoryOptions, UnsupportedMachine, WorldError
from quorate.execute.engine import Module
from quorate.execute.kind import Guest
from quorate.execute.kinds import kind_of
from quorate.execute.native.data_sets import OpenedData
from quorate.execute.native.editions import EDITIONS
from quorate.execute.native.engine import OfferedScripts
from quorate.execute.native.program import NO_WHEELS, native_program
from quorate.execute.native.store import NativeStore
from quorate.model.job_parts.dataset import BLOCK_BYTES, DataFile, DataSet
from quorate.model.runs.workspace import NO_WORKSPACE

FILES = {"a/first": b"1" * (BLOCK_BYTES + 5), "empty": b"", "last": b"23" * BLOCK_BYTES}


def task_with_data(asked):
    async def block(place, number):
        asked.append(number)
        return b"".join(FILES.values())[number * BLOCK_BYTES :][:BLOCK_BYTES]

    data = DataSet(bytes(32), tuple(DataFile(path, len(content)) for path, content in FILES.items()), (bytes(32),))
    task = native_task("")
    return msgspec.structs.replace(task, workspace=msgspec.structs.replace(task.workspace, data=(data,)), blocks=block)


@pytest.fixture
def until(caplog):
    """Waits for a condition. Fails at once if an error is logged, because the engine tries again only much later."""

    async def wait(holds):
        async with asyncio.timeout(120):
            while not holds():
                if errors := [record.getMessage() for record in caplog.records if record.levelno >= logging.ERROR]:
                    pytest.fail("; ".join(errors))
                await asyncio.sleep(0.05)

    return wait


async def test_data_is_opened_once_for_runs_in_a_row_and_then_removed(tmp_path, until):
    asked, opened = [], OpenedData(tmp_path)
    for _ in range(2):
        async with opened.folder_of(task_with_data(asked)) as folder:
            assert {path: (folder / path).read_bytes() for path in FILES} == FILES
            assert folder.stat().st_mode & 0o077 == 0
    assert asked == [0, 1, 2, 3]
    await until(lambda: not os.listdir(tmp_path))


async def test_deleted_data_fails_the_run_that_has_it_and_is_written_again_for_the_next(tmp_path):
    opened = OpenedData(tmp_path)
    with pytest.raises(WorldError, match="files were deleted"):
        async with opened.folder_of(task_with_data([])) as folder:
            (folder / "last").unlink()
    async with opened.folder_of(task_with_data([])) as folder:
        assert {path: (folder / path).read_bytes() for path in FILES} == FILES
    opened.close()


async def test_a_start_removes_the_data_of_a_crash_and_not_that_of_another_provider(tmp_path):
    (tmp_path / "left" / "inner").mkdir(parents=True)
    opened = OpenedData(tmp_path)
    async with opened.folder_of(task_with_data([])) as folder:
        OpenedData(tmp_path).sweep()
        assert list(tmp_path.iterdir()) == [folder]
    opened.close()
    assert os.listdir(tmp_path) == []


@pytest.mark.slow
async def test_strangers_scripts_run_only_while_the_operator_has_the_lane_on(tmp_path, until):
    class WithOwnSwitch(NativeStore):
        switch = tmp_path / "on"

    with native_visible():
        engine = OfferedScripts(WithOwnSwitch(STORE.folder), 1, 1000, is_local=False)
        await engine.start()
        try:
            assert engine.capabilities == ()
            with pytest.raises(UnsupportedMachine, match="runtime add native"):
                await engine.run(native_task("print(1)"))
            WithOwnSwitch.switch.touch()
            await until(lambda: {f"native:{edition.entry()}" for edition in EDITIONS} <= set(engine.capabilities))
            assert (await engine.run(native_task("print(1)"))).output == b"1\n"
            WithOwnSwitch.switch.unlink()
            await until(lambda: not engine.capabilities)
        finally:
            await engine.close()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("careless", "fault"),
    [("--share-net", "no_network"), ("--setenv PYTHON_CPU_COUNT 7", "the test of machine gave 7")],
)
async def test_a_jail_that_fails_the_self_test_is_not_offered(careless, fault, monkeypatch):
    with native_visible(), tempfile.TemporaryDirectory(dir="/var/tmp") as folder:  # a warden does not see /tmp
        program = Path(folder, "bwrap")
        program.write_text(f'#!/bin/sh\nfirst="$1 $2"; shift 2; exec {shutil.which("bwrap")} $first {careless} "$@"')
        for path in (program, program.parent):
            path.chmod(0o755)
        monkeypatch.setenv("PATH", folder, prepend=os.pathsep)
        engine = OfferedScripts(STORE, 1, 1000, is_local=True)
        await engine.start()
        fork_server_status = engine.supervisors._server._server.process.poll()
        await engine.close()
    assert engine.capabilities == ()
    assert fault in engine.lack
    assert fork_server_status is not None, "an idle provider keeps no fork server"


def test_a_member_refuses_an_option_that_the_jail_would_ignore():
    program, description = native_program(NO_WHEELS)
    draft = Builder().program(program, description).workspace(NO_WORKSPACE).array([b""]).without("clock").build()
    core = quoted_core(draft, Parties(bytes(32), bytes(32), bytes(32)), 0)
    with pytest.raises(ContradictoryOptions, match="cannot be denied clock"):
        kind_of(program).task(b"job", core, Guest((Module(program.digest, description),), (b"",), {}))


@pytest.mark.slow
def test_a_link_in_the_place_of_the_working_folder_is_not_followed():
    done = run_native("import os; open('new', 'w'); os.rename('/.job', '/other'); os.symlink('other', '/.job')")
    assert (done.status, done.files) == ("success", ())


@pytest.mark.slow
def test_the_root_has_the_library_with_which_pillow_lays_out_text():
    assert run_native("import ctypes; ctypes.CDLL('libfribidi.so.0').fribidi_shape").status == "success"
