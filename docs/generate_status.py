"""Generate docs/status.md, and the list that `quorate doctor` prints, from tests/features.toml.

`python docs/generate_status.py` writes both files. With `--check`, it only reports whether they are up to date.
"""

from __future__ import annotations

import json
import sys
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
SOURCE = ROOT / "tests" / "features.toml"
INTRODUCTION = """# Status

This page gives the support tier of each area of Quorate, and then lists the features that are partial, absent or
simulated. A job that requests an absent feature is rejected, and never runs with a weaker substitute.
`quorate doctor --all` also lists what works, and at which scale. The [known limits](security/limits.md) describe what
attackers can do.

<!-- written by make docs, from tests/features.toml -->

## Support tiers

The tier of an area says what further work you can expect there. In every tier, a program that was written against a
release keeps working in later releases. No part of Quorate has had an independent audit, whatever its tier."""
OPEN_FEATURES = """This table has the goals of the project that are not fully met, and what each still needs.
`quorate doctor --all` lists them together with the goals that are met. In that list, "Tier 1" is the privacy tier
`split`, and "Tier 3" is `enclave`. SEV-SNP and TDX are the enclaves of AMD and Intel."""
PRINTED_FIELDS = ("feature", "state", "kind", "note")
PAGE_SECTIONS = ("tiers", "gaps")
"""The keys of the table that describe the page. Every other key is the id of a feature."""


def format_tiers(tiers: dict[str, Any]) -> list[str]:
    """Return the lines of two tables: what each tier means, and the tier of each area."""
    lines = ["", "| tier | what it means |", "| --- | --- |"]
    lines += [f"| {name} | {tier['meaning']} |" for name, tier in tiers.items()]
    lines += ["", "| area | tier |", "| --- | --- |"]
    for name, tier in tiers.items():
        lines += [f"| {area} | {name} |" for area in tier["areas"]]
    return lines


def format_page(table: dict[str, Any]) -> str:
    lines = [INTRODUCTION, *format_tiers(table["tiers"])]
    for heading, gaps in table["gaps"].items():
        lines += ["", f"## {heading}", "", "| subject | state | what that means |", "| --- | --- | --- |"]
        lines += [f"| {gap['subject']} | {gap['state']} | {gap['text']} |" for gap in gaps]
    lines += ["", "## What each open feature waits for", "", OPEN_FEATURES]
    lines += ["", "| goal | waits for |", "| --- | --- |"]
    lines += [f"| {row['feature']} | {row['waits_for']} |" for row in table.values() if "waits_for" in row]
    return "\n".join(lines) + "\n"


def format_features(table: dict[str, Any]) -> str:
    """Return a JSON array with one feature on each line, so that a change gives a small diff."""
    rows = {name: row for name, row in table.items() if name not in PAGE_SECTIONS}
    features = [{"id": name} | {field: row[field] for field in PRINTED_FIELDS} for name, row in rows.items()]
    return "[\n" + ",\n".join(json.dumps(feature, ensure_ascii=False) for feature in features) + "\n]\n"


def main(arguments: list[str]) -> int:
    table = tomllib.loads(SOURCE.read_text(encoding="utf-8"))
    texts = {
        ROOT / "docs" / "status.md": format_page(table),
        ROOT / "src" / "quorate" / "cli" / "doctor" / "features.json": format_features(table),
    }
    outdated = [path for path, text in texts.items() if not path.exists() or path.read_text(encoding="utf-8") != text]
    for path in outdated:
        if "--check" in arguments:
            print(f"status: {path.name} is out of date; run make docs")
        else:
            path.write_text(texts[path], encoding="utf-8")
            print(f"status: wrote {path.name}")
    return 1 if outdated and "--check" in arguments else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
