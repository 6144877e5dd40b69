"""Freezes the public surface of a release. In today's checkout, with the Python that has the release installed:

    RELEASE/.venv/bin/python -m tests.releases.surface RELEASE 0.5.0

RELEASE is a checkout of the release. A surface that is frozen already is never written again.
"""

from __future__ import annotations

import argparse
import re
import sys
from pathlib import Path
from typing import Any

from tests.releases.surface import commands, names, replay, routes
from tests.releases.surface.compare import RELEASES
from tests.releases.surface.forks import forked_quorate

import quorate

DESCRIPTION = "GET /openapi.json"


def steps() -> list[str]:
    text = Path(__file__).with_name("steps.txt").read_text(encoding="utf-8")
    return [line for line in text.splitlines() if line and not line.startswith("#")]


def one_run(tree: Path) -> tuple[set[str], dict[str, Any]]:
    """The lines of all steps, and what the running API says of itself."""
    found, description = set(), {}
    with forked_quorate() as definitions, replay.session(tree, definitions) as session:
        for place, line in enumerate(steps(), 1):
            code, documents, said = session.run(line)
            if code != int(meant[1] if (meant := re.search(r"# exit (\d+)$", line)) else 0):
                sys.exit(f"{line}: exit code {code}: {documents or said}; fix: mend the line in steps.txt")
            if line == DESCRIPTION:
                description = documents.pop()
            found |= {f"run {place:03} {line}", *replay.lines(f"{place:03}", code, documents)}
    return found, description


def surface(tree: Path) -> set[str]:
    """What only one of two runs prints depends on chance, and is no promise."""
    (first, description), (second, _) = one_run(tree), one_run(tree)
    both = first & second
    for line in sorted(first ^ second):
        print(f"left out: {line}")
    typed = {line.rpartition(": ")[0].rstrip() for line in both}  # a field with its type needs no line of its own
    graphql = tree / "docs" / "spec" / "schema.graphql"
    return {
        *names.lines_of_release(names.shown_in(tree)),
        *commands.lines(),
        *routes.lines(description),
        *(routes.graphql_lines(graphql.read_text(encoding="utf-8")) if graphql.exists() else ()),
        *(both - typed),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("tree", type=lambda path: Path(path).resolve())
    parser.add_argument("release")
    given = parser.parse_args()
    target = RELEASES / given.release / "surface.txt"
    if not re.fullmatch(r"\d+\.\d+\.\d+", given.release):
        sys.exit(f"{given.release} is no release; fix: write it like 0.3.0")
    if target.exists():
        sys.exit(f"the surface of {given.release} is frozen already; fix: name a new release")
    if not Path(quorate.__file__).resolve().is_relative_to(given.tree):
        sys.exit(f"this Python does not run the code in {given.tree}; fix: use the .venv of that checkout")
    text = "".join(f"{line}\n" for line in sorted(surface(given.tree)))
    target.parent.mkdir(exist_ok=True)
    with target.open("x", encoding="utf-8") as file:
        file.write(text)


if __name__ == "__main__":
    main()
