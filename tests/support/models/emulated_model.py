"""Runs the self-test of a catalogue model under qemu."""

from __future__ import annotations

import contextlib
import hashlib
from pathlib import Path
from unittest import mock

from tests.support.programs.emulated import PROCESSOR, emulated

from quorate.cli.market.model_download import install_model
from quorate.execute.functions import native_models as in_lane
from quorate.execute.functions.catalogue import CatalogueModel
from quorate.execute.functions.worker import FunctionTemplate
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.warm_workers.native_templates import template_command

SETTINGS = PoolSettings(minimum=("no_new_privs",), niceness=0)
"""qemu-user has neither seccomp nor Landlock, and ignores limits on memory."""
STARTER = """
import os, runpy, sys
os.listdir = lambda path=".", listdir=os.listdir: listdir(path)[path == "/proc/self/task" :]
runpy.run_module(sys.argv.pop(1), run_name="__main__")
"""
"""Like `-m`, but it hides one thread: qemu has one of its own, and the template refuses to load with two."""


async def _with_starter(arguments, *more):
    return await template_command(("-c", STARTER, *arguments[1:]), *more)


class _RecordingTemplate(FunctionTemplate):
    answer = ""

    def _compare(self, output: bytes) -> None:
        self.answer = hashlib.sha256(output).hexdigest()


def emulated_answer(model: CatalogueModel, processor: str = PROCESSOR) -> str:
    """The digest of what its example gives in a fork. The conversion is not emulated."""
    install_model(model, None, 1)
    template = _RecordingTemplate(model.name, SETTINGS)
    with emulated(processor), mock.patch.object(in_lane, "template_command", _with_starter), template.held:
        template.load()
        fork = template.fork()
        assert fork is not None
        with contextlib.closing(fork):
            assert Path(f"/proc/{fork.process.pid}/exe").readlink().name == ".qemu"
    return template.answer
