"""Passwords inside addresses keep a file on this machine, and the note about that is never cut off."""

from __future__ import annotations

import pytest

from quorate.cli.jobs.run_summary import NOTES_MAX, FewNotes
from quorate.scripts.excluded_files import Sieve, has_password_in_address


@pytest.mark.parametrize("text", ["https://me:made-up@host/simple", "redis://:p%40ss@[::1]", "'pg://a@b.c:x1@db'"])
def test_a_password_is_found(text) -> None:
    assert has_password_in_address(text.encode())


@pytest.mark.parametrize(
    "text",
    [
        *("git+ssh://git@host:22/a.git@v1", "http://host:80/a@b", "http://host:80,me@host", "http://host:80?to=a@b"),
        *("https://me:${TOKEN}@host", "pg://{user}:{secret}@db", "pg://%s:%s@db", "pg://user:password@db"),
    ],
)
def test_other_addresses_and_placeholders_pass(text) -> None:
    assert not has_password_in_address(text.encode())


def test_settings_are_left_out_and_named_after_any_number_of_notes(tmp_path, capsys) -> None:
    settings = ["pip.conf", "uv.toml", ".condarc", "requirements.txt"]
    sieve, note = Sieve(), FewNotes()
    for name in (*settings, "load.py"):
        (tmp_path / name).write_text("https://me:made-up@host/simple")
        assert sieve.passes(tmp_path / name, tmp_path, is_folder=False) == (name == "load.py")
    for number in range(NOTES_MAX + 2):
        note(f"note {number}")
    sieve.tell(note)
    said = capsys.readouterr().err
    assert [name for name in (*settings, "load.py") if name not in said] == []
