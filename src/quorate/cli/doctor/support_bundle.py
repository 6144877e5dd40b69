"""`quorate doctor --bundle`: collects diagnostics for a maintainer in one JSON file that the sender can read first.

It collects only what is named here, and opens no store, blob or user file. Logs should contain no secrets, but the text
of an unforeseen error may quote anything, so `scrubbed` also removes whatever looks like one.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections.abc import Sequence
from importlib import metadata
from pathlib import Path
from typing import Any

import msgspec

from quorate import __version__
from quorate.api import endpoints
from quorate.api.endpoints import operations
from quorate.cli.terminal import foreground
from quorate.client.transport.api_client import ApiClient
from quorate.errors import QuorateError
from quorate.home.config import BUCKET_KEY, load_config
from quorate.home.processes import SUPERVISOR_LOG

LOG_BYTES = 64 << 10  # how much of the end of a log is read
ANSWER_S = 20  # the timeout for querying a node
CUT = "[cut]"
SHOWN_SETTINGS = ("roles", "name", "links", "region", "device_class", "contract_engine")
"""The settings whose values are reported. Other settings, except integers, appear only as set or unset."""
_LIBRARIES = ("wasmtime", "eclipse-zenoh", "cryptography", "msgspec", "uvicorn", "uvloop")
_SOURCE = re.compile(r'File "[^"]*?/(\w+/\w+\.py)"')  # a path in a traceback, to keep only its last two parts
_SUSPECT = re.compile(
    r"""(?<!\w)b?(['"]).*\1"""  # from the first quotation mark of a line to the last
    r"|\bq[a-z]1_\S+|(?<=Bearer )\S+|(?<=://)\S+(?=@)"  # tokens, and the user and password of a URL
    r"|[\w+/=-]{40,}|(?=[\w+/=-]*\d)[\w+/=-]{20,}"  # keys, digests and invitations
)


def bundle_of(home: Path, found: dict[str, Any]) -> bytes:
    """Return the support report as JSON: versions, the doctor's findings (`found`), and the data of each process."""
    folders = sorted(path.parent for path in home.glob("*/config.json"))
    # The user chooses the key of an S3 bucket, so no pattern would match it. It is removed by its exact value.
    known = [line.strip() for folder in folders for line in _read_tail(folder / BUCKET_KEY) if line.strip()]

    def clean(item: Any) -> Any:
        if isinstance(item, dict):
            return {key: each if key == "metrics" else clean(each) for key, each in item.items()}
        if isinstance(item, list | tuple):
            return [clean(each) for each in item]
        return scrubbed(item.replace(str(home), "~"), known) if isinstance(item, str) else item

    async def processes() -> list[dict[str, Any]]:
        return await asyncio.gather(*map(_collect_process_data, folders))

    content = {
        "doctor": {key: item for key, item in found.items() if key != "features"},
        "processes": dict(zip((folder.name for folder in folders), foreground.run(processes), strict=True)),
        "supervisor": _read_tail(home / SUPERVISOR_LOG),
    }
    versions = {"quorate": __version__} | {name: metadata.version(name) for name in _LIBRARIES}
    return msgspec.json.format(msgspec.json.encode({"versions": versions, **clean(msgspec.to_builtins(content))}))


def scrubbed(text: str, known: Sequence[str] = ()) -> str:
    """Replace the `known` secrets and anything that looks like a secret with `CUT`, and shorten traceback paths."""
    for secret in known:
        text = text.replace(secret, CUT)
    return _SUSPECT.sub(CUT, _SOURCE.sub(r"File \1", text))


async def _collect_process_data(folder: Path) -> dict[str, Any]:
    found: dict[str, Any] = {"log": _read_tail(folder / "log.txt")}
    try:
        settings = msgspec.structs.asdict(load_config(folder / "config.json")).items()
        found["settings"] = {
            name: item if name in SHOWN_SETTINGS or isinstance(item, int) else bool(item) for name, item in settings
        }
        async with asyncio.timeout(ANSWER_S), contextlib.AsyncExitStack() as stack:
            api = ApiClient(folder / "door.sock")
            stack.push_async_callback(api.close)
            state = await api.ask(endpoints.node_state, None)
            found["state"] = msgspec.structs.replace(state, node=state.node[:8], network=state.network[:8])
            lines = (await api.ask(operations.metrics, None)).splitlines()
            found["metrics"] = [line for line in lines if not line.startswith(("#", "quorate_service_"))]
    except (QuorateError, TimeoutError) as error:
        found["error"] = f"{type(error).__name__}: {error}"
    return found


def _read_tail(path: Path) -> list[str]:
    """Return the last whole lines of a file, or [] on error. Do not follow a symlink, which might lead to a key."""
    try:
        with os.fdopen(os.open(path, os.O_RDONLY | os.O_NOFOLLOW), "rb") as file:
            start = file.seek(max(0, file.seek(0, os.SEEK_END) - LOG_BYTES))
            return file.read(LOG_BYTES).decode(errors="replace").splitlines()[bool(start) :]
    except OSError:
        return []
