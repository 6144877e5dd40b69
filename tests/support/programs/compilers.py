"""Finds Go and Rust for the tests that build programs, or skips them."""

from __future__ import annotations

import os
import shutil
from contextlib import suppress
from pathlib import Path

import pytest

from quorate.client.drafting.toolchains import rust_target
from quorate.errors import MissingCompiler


def need_go() -> None:
    if shutil.which("go") is None:
        pytest.skip("needs Go 1.21 or newer")


def need_rust(monkeypatch: pytest.MonkeyPatch) -> None:
    """Takes the user's Rust, or else that of the system, which `.ci/run` installs."""
    for path in (os.environ["PATH"], os.defpath + os.pathsep + os.environ["PATH"]):
        monkeypatch.setenv("PATH", path)
        with suppress(MissingCompiler):
            if rust_target(Path.cwd()) and shutil.which("cargo"):
                return
    pytest.skip("needs Rust, Cargo and `rustup target add wasm32-wasip1`")
