"""Write docs/status.md from src/quorate/cli/status.toml, the source that `quorate doctor` reads as well.

`python docs/generate_status.py` writes the page; `--check` only says whether it is up to date.
"""

from __future__ import annotations

import sys
import tomllib
from pathlib import Path

PAGE = Path(__file__).resolve().parent / "status.md"
SOURCE = PAGE.parents[1] / "src" / "quorate" / "cli" / "status.toml"
INTRODUCTION = """# Status

This page lists what is partial, absent or simulated. A job that asks for something absent is refused by name; it never
runs with something weaker. `quorate doctor --all` also lists what works, and at which scale. The
[known limits](security/limits.md) say what attackers can do.

<!-- written by make docs, from src/quorate/cli/status.toml -->"""


def page() -> str:
    lines = [INTRODUCTION]
    for heading, gaps in tomllib.loads(SOURCE.read_text(encoding="utf-8"))["gaps"].items():
        lines += ["", f"## {heading}", "", "| subject | state | what that means |", "| --- | --- | --- |"]
        lines += [f"| {gap['subject']} | {gap['state']} | {gap['text']} |" for gap in gaps]
    return "\n".join(lines) + "\n"


def main(arguments: list[str]) -> int:
    """Write the page, or with `--check` compare it."""
    text = page()
    if "--check" in arguments:
        fresh = PAGE.exists() and PAGE.read_text(encoding="utf-8") == text
        print(f"status: {PAGE.name} is {'up to date' if fresh else 'out of date; run make docs'}")
        return 0 if fresh else 1
    PAGE.write_text(text, encoding="utf-8")
    print(f"status: wrote {PAGE.name}")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
