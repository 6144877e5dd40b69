"""A conda channel in a folder that has only its list of packages. That is enough to solve against."""

from __future__ import annotations

import hashlib
import json
from datetime import UTC, datetime
from pathlib import Path


def record(name: str, version: str, *depends: str, build: str = "0", day: str = "", **fields: object) -> dict:
    """Describe a file whose content is its own name. Like the oldest files of conda-forge, it may have no date."""
    content = f"{name}-{version}-{build}.tar.bz2".encode()
    entry = {"name": name, "version": version, "build": build, "build_number": 0, "depends": list(depends)}
    entry |= {"subdir": "linux-64", "size": len(content)}
    entry |= {"md5": hashlib.md5(content).hexdigest(), "sha256": hashlib.sha256(content).hexdigest()}
    if day:
        entry["timestamp"] = int(datetime.fromisoformat(day).replace(tzinfo=UTC).timestamp() * 1000)
    return {key: value for key, value in (entry | fields).items() if value is not None}


def write_channel(folder: Path, records: list[dict], **info: object) -> str:
    """Return the address of the channel."""
    files = {f"{one['name']}-{one['version']}-{one['build']}.tar.bz2": one for one in records}
    for subdir, packages in (("linux-64", files), ("noarch", {})):
        (folder / subdir).mkdir(parents=True)
        listing = {"info": {"subdir": subdir, **info}, "packages": packages, "packages.conda": {}}
        (folder / subdir / "repodata.json").write_text(json.dumps(listing))
    return folder.as_uri()
