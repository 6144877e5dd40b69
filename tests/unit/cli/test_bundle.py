"""A bundle loses what looks like a secret, and keeps what a maintainer reads."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from quorate.cli.doctor.support_bundle import LOG_BYTES, bundle_of, scrubbed


@pytest.mark.parametrize("secret", ["qt1_a_b", "ab" * 32, "x" * 19 + "7", repr(b'it\'s "Ann"'), "'Ann'"])
def test_what_looks_like_a_secret_is_cut(secret: str) -> None:
    assert scrubbed(f"KeyError: {secret} here") == "KeyError: [cut] here"


def test_ordinary_lines_stay() -> None:
    line = "2026-12-25 10:00:00,123 WARNING quorate.node 3fa41b2c: IdempotencyConflict at desk.py:12, the node's job"
    assert scrubbed(line) == line
    assert scrubbed('File "/opt/ann/quorate/node/node.py", line 3') == "File node/node.py, line 3"


def test_a_broken_site_gives_a_bundle_without_links_and_half_lines(tmp_path: Path) -> None:
    (tmp_path / "node").mkdir()
    (tmp_path / "node" / "config.json").write_text("{")
    (tmp_path / "node" / "log.txt").write_text("half " * LOG_BYTES + "\nwhole\n")
    (tmp_path / "authority.key").write_text("short")
    (tmp_path / "supervisor.log").symlink_to(tmp_path / "authority.key")
    found = json.loads(bundle_of(tmp_path, {}))
    assert (found["supervisor"], found["processes"]["node"]["log"]) == ([], ["whole"])
    assert found["processes"]["node"]["error"].startswith("InvalidField")
