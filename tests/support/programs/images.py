"""Container images that tests make on the spot, and a look at the processes of containers from outside."""

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import shutil
import tarfile
from functools import cache
from pathlib import Path

import pytest

from quorate.execute.containers.engine import diagnose_containers
from quorate.execute.containers.packing import layer_of_programs, oci_archive, tar_of

TOOLS = ("sh", "cat", "chmod", "env", "head", "ln", "ls", "mkdir", "mkfifo", "sleep", "sort", "tr", "truncate", "yes")
Entry = tuple[tarfile.TarInfo, bytes]


def entry(name: str, content: bytes = b"", **fields: object) -> Entry:
    header = tarfile.TarInfo(name)
    for field, value in {"size": len(content), "mode": 0o755, **fields}.items():
        setattr(header, field, value)
    return header, content


def link(name: str, target: str) -> Entry:
    return entry(name, type=tarfile.SYMTYPE, linkname=target)


def layer(*entries: Entry) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for header, content in entries:
            tar.addfile(header, io.BytesIO(content))
    return packed.getvalue()


def join_archives(*parts: tuple[bytes, dict[str, object]]) -> bytes:
    """Return one OCI archive whose index lists the manifest of each archive, with further fields."""
    files: dict[str, bytes] = {}
    listed = []
    for archive, fields in parts:
        with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
            files |= {member.name: archive[member.offset_data :][: member.size] for member in tar}
        listed.append(json.loads(files["index.json"])["manifests"][0] | fields)
    return tar_of(files | {"index.json": json.dumps({"schemaVersion": 2, "manifests": listed}).encode()})


@cache
def require_containers() -> None:
    if lack := asyncio.run(diagnose_containers()):
        pytest.skip(lack)
    if shutil.which("busybox") is None:
        pytest.skip("not installed: busybox")


def busybox_image(*programs: str, **settings: object) -> bytes:
    links = layer(*(link(f"bin/{name}", "busybox") for name in TOOLS))
    return oci_archive([layer_of_programs("busybox", *programs), links], settings)


def processes_with(word: str) -> dict[int, str]:
    """The status of each process of this machine that has `word` in its command."""
    found = {}
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if word.encode() in (folder / "cmdline").read_bytes():
                found[int(folder.name)] = (folder / "status").read_text()
    return found
