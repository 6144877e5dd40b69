"""What a frozen surface has and this code lacks."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterable
from pathlib import Path

from tests.releases.frozen.files import RELEASES

NEEDS = re.compile(r"(?P<what>.*) needs \[(?P<names>.*)\]")


def frozen(release: str) -> list[str]:
    return (RELEASES / release / "surface.txt").read_text(encoding="utf-8").splitlines()


def contradicted(release: str) -> set[str]:
    """The lines of this release that the next one contradicts."""
    listed = tomllib.loads(Path(__file__).with_name("contradictions.toml").read_text(encoding="utf-8"))
    return {line for entry in listed.get(release, ()) for line in entry["lines"]}


def lost(before: Iterable[str], now: Iterable[str]) -> list[str]:
    """A line is kept if it is there again. A line `... needs [a b]` is also kept by one that needs less."""
    present = set(now)
    needed = {found["what"]: set(found["names"].split()) for line in present if (found := NEEDS.fullmatch(line))}

    def needs_less(line: str) -> bool:
        found = NEEDS.fullmatch(line)
        return bool(found and found["what"] in needed and needed[found["what"]] <= set(found["names"].split()))

    return [line for line in before if line not in present and not needs_less(line)]
