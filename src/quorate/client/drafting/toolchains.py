"""Builds a Go or Rust program into a WebAssembly module, with the user's own compiler.

Providers get the module, never the source. A module may be public, so the user's directory names are stripped from it.
The same source gives the same module, which providers then compile only once.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from quorate.client.drafting.input_sources import module_of
from quorate.errors import CompileError, InvalidField, MissingCompiler, UnreadableFile

RUST_TARGETS = ("wasm32-wasip1", "wasm32-wasi")
"""Before Rust 1.78 the target had the second name."""
ADD_TARGET = "rustup target add wasm32-wasip1"
INSTALL = {
    "go": "install Go 1.21 or newer",
    "rustc": f"install Rust with rustup, then: {ADD_TARGET}",
    "cargo": f"install Rust with rustup, then: {ADD_TARGET}",
}
ERROR_CHARACTERS_MAX = 400
_ERROR_LINE = re.compile(r"^\S+:\d+:\d+: (?!warning).*", re.MULTILINE)


def compile_module(source: Path) -> bytes:
    """Compile a `.go` or `.rs` file, a Go package or a Cargo project, and return the module. Raises a UserError."""
    if not os.path.exists(source):
        raise UnreadableFile(f"{source}: No such file or directory", field="program", fix="pass a file that exists")
    path = source.resolve()
    if path.match("src/main.rs") and (path.parents[1] / "Cargo.toml").is_file():
        return _by_cargo(path.parents[1])
    if not path.is_dir():
        if source.suffix != ".go" and source.suffix.lower() == ".go":
            raise InvalidField(
                f"Go does not accept the file extension {source.suffix}",
                field="program",
                fix=f"rename it to {source.stem}.go",
            )
        return (_by_go if source.suffix == ".go" else _by_rustc)(path.parent, f"./{path.name}")
    if os.path.isfile(path / "Cargo.toml"):
        return _by_cargo(path)
    if any(path.glob("*.go")):
        return _by_go(path, ".")
    fix = "pass the program's file, and send the directory with --dir"
    raise UnreadableFile(f"{source} is a directory without Cargo.toml or a .go file", field="program", fix=fix)


def rust_target(folder: Path) -> str:
    """Return the WASI target name of the Rust toolchain that applies in `folder`. Raises MissingCompiler."""
    try:
        root = Path(_run(("rustc", "--print", "sysroot"), folder).strip())
    except CompileError as error:
        raise MissingCompiler(error.message, field="program", fix=INSTALL["rustc"]) from None
    for target in RUST_TARGETS:
        if any((root / "lib" / "rustlib" / target).glob("lib/libstd-*")):
            return target
    fix = f"run {ADD_TARGET} (with the Rust of Debian: apt install libstd-rust-dev-wasm32 lld)"
    raise MissingCompiler("your Rust cannot build for WebAssembly yet", field="program", fix=fix)


def _by_go(folder: Path, what: str) -> bytes:
    with tempfile.TemporaryDirectory() as scratch:
        module = Path(scratch) / "program.wasm"
        flags = ("-trimpath", "-buildvcs=false", "-buildmode=exe", "-ldflags=-s -w")
        _run(("go", "build", *flags, "-o", str(module), what), folder, GOOS="wasip1", GOARCH="wasm", CGO_ENABLED="0")
        if not module.is_file() or not module.read_bytes().startswith(b"\0asm"):
            raise CompileError(
                "the Go source is a library, not a program",
                field="program",
                fix="pass a file or directory of package main",
            )
        return module_of(module, "program")


def _by_rustc(folder: Path, what: str) -> bytes:
    with tempfile.TemporaryDirectory() as scratch:
        module = Path(scratch) / "program.wasm"
        flags = ("--edition=2021", "--crate-name=program", "--error-format=short", "-Copt-level=3", "-Cstrip=symbols")
        _run(("rustc", *flags, _without_home(), "--target", rust_target(folder), "-o", str(module), what), folder)
        return module_of(module, "program")


def _by_cargo(folder: Path) -> bytes:
    flags = ("--release", "--quiet", "--message-format=json-render-diagnostics,json-diagnostic-short")
    rustflags = f"build.rustflags={json.dumps([_without_home(), '-Cstrip=symbols'], ensure_ascii=False)}"
    printed = _run(("cargo", "build", *flags, "--config", rustflags, "--target", rust_target(folder)), folder)
    reports = [json.loads(line) for line in printed.splitlines() if line.startswith('{"reason":')]
    modules = sorted(report["executable"] for report in reports if report.get("executable"))
    if len(modules) != 1:
        fix = f"specify the one to run, such as {modules[0]}" if modules else "add a src/main.rs"
        raise InvalidField(
            f"the project has {len(modules)} programs, but a job runs exactly one", field="program", limit="1", fix=fix
        )
    return module_of(Path(modules[0]), "program")


def _without_home() -> str:
    """Return the flag that hides the user's home directory, which panic messages would include in source paths."""
    return f"--remap-path-prefix={Path.home()}=~"


def _run(command: Sequence[str], folder: Path, **environment: str) -> str:
    """Run a build tool and return its output. It gets no standard input, because that is meant for the job."""
    tool = command[0]
    if shutil.which(tool) is None:
        raise MissingCompiler(f"`{tool}` is not on your PATH", field="program", fix=INSTALL[tool])
    try:
        done = subprocess.run(
            command, cwd=folder, env=os.environ | environment, stdin=subprocess.DEVNULL, capture_output=True,
            text=True, errors="replace", check=False,
        )  # fmt: skip
    except OSError as error:
        raise UnreadableFile(
            f"{error.filename}: {error.strerror}", field="program", fix="check the file's permissions"
        ) from None
    if not done.returncode:
        return done.stdout
    if "`rust-lld` not found" in done.stderr:
        raise MissingCompiler("your Rust has no linker for WebAssembly", field="program", fix="run apt install lld")
    if "unsupported GOOS/GOARCH" in done.stderr:
        raise MissingCompiler("your Go cannot build for WASI", field="program", fix=INSTALL[tool])
    fix = "correct the source; if the program is a project of several files, pass its directory"
    raise CompileError(f"{tool}: {_first_error(done.stderr)}", field="program", fix=fix)


def _first_error(printed: str) -> str:
    first = _ERROR_LINE.search(printed)
    return (first[0] if first else printed)[:ERROR_CHARACTERS_MAX]
