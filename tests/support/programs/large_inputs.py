"""Gives a native task large inputs, which may be small."""

from pathlib import Path

import msgspec

from quorate.execute.engine import Task
from quorate.model.job_parts.dataset import DataFile, DataSet
from quorate.model.runs.large_files import LocalFile


def with_local_files(task: Task, folder: Path, contents: dict[str, bytes]) -> Task:
    files = []
    for path, content in sorted(contents.items()):
        source = folder / path
        source.parent.mkdir(parents=True, exist_ok=True)
        source.write_bytes(content)
        source.chmod(0o600)
        files.append(LocalFile(path, str(source), len(content), source.stat().st_mtime_ns))
    return msgspec.structs.replace(task, local_files=tuple(files))


def with_data_set(task: Task, contents: dict[str, bytes]) -> Task:
    async def read_block(place: int, number: int) -> bytes:
        return b"".join(contents.values())

    files = tuple(DataFile(path, len(content)) for path, content in contents.items())
    workspace = msgspec.structs.replace(task.workspace, data=(DataSet(bytes(32), files, (bytes(32),)),))
    return msgspec.structs.replace(task, workspace=workspace, blocks=read_block)
