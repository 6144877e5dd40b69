"""Converts a model again after an upgrade, because a conversion works with only one version of the model's code. The
work is that of `quorate function add`. It runs in a child process, because a thread could not be stopped in the middle
of a download when the node stops."""

from __future__ import annotations

import contextlib
import sys
from pathlib import Path

from quorate.errors import InvalidField, QuorateError, UnreadableFile
from quorate.execute.child_process import PYTHON, run_trusted_child
from quorate.execute.functions.added.names import find_model
from quorate.execute.functions.added.records import recall_directory, recall_model
from quorate.execute.functions.model_install import ModelInstaller
from quorate.execute.parent_channel import ToParent
from quorate.node.roles.provider.available_memory import require_room

COMMAND = (*PYTHON, "-m", "quorate.node.roles.provider.model_converter")


async def convert_in_child(name: str) -> str:
    """Convert the model `name`, and return why that failed, or an empty text."""
    return await run_trusted_child((*COMMAND, name))


def convert_again(name: str) -> None:
    """Convert the model `name` from the directory that it was added from, or else from Hugging Face's hub."""
    found = find_model(name)
    assert found is not None
    model = recall_model(found)
    require_room(model)
    directory = recall_directory(model)

    def install(source: Path | None) -> None:
        installer = ModelInstaller(model, lambda line: None)
        installer.install(source, lambda total_bytes: contextlib.nullcontext(lambda count: None))

    try:
        install(directory)
    except (UnreadableFile, InvalidField):
        if not (directory and model.repository):
            raise
        install(None)  # the directory is gone or has changed, and the hub has the same files


def main(name: str) -> None:
    node = ToParent(None)
    try:
        convert_again(name)
    except QuorateError as error:
        error.field = ""  # the field would name an option of `function add`, or repeat the model
        node.send(str(error))
    else:
        node.send("")


if __name__ == "__main__":
    main(*sys.argv[1:])
