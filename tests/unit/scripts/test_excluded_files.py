"""Which files of a folder count as keys or credentials."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.scripts.excluded_files import is_secret

pytestmark = pytest.mark.slow


SECRETS = [".flaskenv", ".Renviron", ".dev.vars", "token.txt", "cookies.txt", "passwords.csv", ".m2/settings.xml"]
SECRETS += [".config/gh/hosts.yml", ".config/rclone/rclone.conf", ".password-store/bank.gpg"]
ORDINARY = ["tokens.txt", "keys.csv", "secrets.py", "hosts.yml", "settings.xml", "cookies.csv"]


@pytest.mark.parametrize("name", SECRETS + ORDINARY)
def test_a_secret_is_known_by_its_name(tmp_path: Path, name: str) -> None:
    assert is_secret(tmp_path / name, tmp_path) == (name in SECRETS)


@pytest.mark.parametrize(("kind", "is_key"), [("PRIVATE", True), ("PUBLIC", False)])
def test_a_private_key_is_known_in_a_text_file(tmp_path: Path, kind: str, is_key: bool) -> None:
    (file := tmp_path / "deploy.txt").write_text(f"-----BEGIN OPENSSH {kind} KEY-----\n{'A' * 200}\n")
    assert is_secret(file, tmp_path) == is_key


def test_a_link_to_the_login_of_a_tool_is_a_secret(tmp_path: Path) -> None:
    (tmp_path / "gh").mkdir()
    (tmp_path / "gh/hosts.yml").write_text("example.org:\n")
    (tmp_path / "notes.txt").symlink_to("gh/hosts.yml")
    assert is_secret(tmp_path / "notes.txt", tmp_path)
