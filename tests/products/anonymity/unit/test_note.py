"""What `quorate note` decides before it asks a node."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from tests.support.terminal import cli_for

from quorate.client.keys.keyring import pseudonym_folder
from quorate.crypto.signing import Identity
from quorate.files.keys import write_secret
from quorate.model.signing.identity import DEFAULT_SUITE
from quorate.products.anonymity.cli.notes import receiver_named


def test_an_empty_job_is_refused_and_buys_no_note_of_money(
    capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    run = cli_for(capfd, monkeypatch, tmp_path)
    assert "result: the job id for --result is empty" in run("note", "add", "--result", "").err
    assert "pass only --result" in run("note", "add", "2", "--result", "").err


def test_the_name_of_a_pseudonym_stays_on_this_machine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path))
    clinic = Identity.generate(DEFAULT_SUITE, os.urandom)
    write_secret(tmp_path / pseudonym_folder("clinic") / "identity.key", clinic.to_bytes())
    assert receiver_named("clinic") == clinic.node_id.hex()
    others = ["provider-1", "ab" * 32, "../clinic"]
    assert [receiver_named(name) for name in others] == others
