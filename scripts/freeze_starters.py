"""Freeze today's starters for a release, so that its bundles can be rerun for ever: `freeze_starters.py 0.4.0`."""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path

from quorate.bundle.wasm_starter import split_starter
from quorate.client.drafting.python.starter import Start, starter_file
from quorate.errors import OtherVersion
from quorate.execute.native import edition_starter
from quorate.execute.native.program import entry
from quorate.execute.runtimes import known_starters

RELEASES = Path(__file__).resolve().parent.parent / "tests" / "releases"


def freeze_starters(release: str, releases: Path = RELEASES) -> None:
    """Exits with a message, and writes nothing, if the release cannot be frozen."""
    record = releases / release / "starters.json"
    if record.exists():
        sys.exit(f"the starters of {release} are frozen already")
    try:
        starter_id, _ = split_starter(starter_file(Start("main.py", ()), {}, {}, ()).content)
    except OtherVersion:
        sys.exit("the stored starter is not today's; fix: run `make vectors`")
    if not edition_starter.FROZEN_SOURCES.exists():
        edition_starter.FROZEN_SOURCES.write_text(json.dumps(edition_starter.edition_sources(), indent=1) + "\n")
    if (unreleased := known_starters.FOLDER / "unreleased.json").exists():
        unreleased.rename(unreleased.with_name(f"{release}.json"))
    record.parent.mkdir(exist_ok=True)
    record.write_text(json.dumps({"native": entry(edition=2), "webassembly": starter_id}, indent=1) + "\n")


if __name__ == "__main__":
    if len(sys.argv) != 2 or not re.fullmatch(r"\d+\.\d+\.\d+", sys.argv[1]):
        sys.exit("usage: freeze_starters.py RELEASE, such as 0.4.0")
    freeze_starters(sys.argv[1])
