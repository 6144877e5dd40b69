"""Go and Rust are built with the user's own tools, or refused with the reason and the fix."""

import os
import shutil

import pytest
from tests.support.programs.compilers import need_go, need_rust

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.drafting.toolchains import compile_module
from quorate.client.drafting.wasm_programs import is_command
from quorate.errors import CompileError, InvalidField, MissingCompiler, UnreadableFile

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]
CARGO = '[package]\nname = "tool"\nversion = "0.1.0"\nedition = "2021"\n'


def written(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def test_a_go_package_is_built_without_the_names_of_the_users_folders(tmp_path):
    need_go()
    files = {
        "go.mod": "module words\n",
        "main.go": "package main\nfunc main() { println(word) }",
        "word.go": 'package main\nconst word = "marmalade"',
        "part/part.go": "package part",
    }
    module = builder_of(RunRequest(program=written(tmp_path, files))).build().module
    assert b"marmalade" in module
    assert tmp_path.name.encode() not in module
    with pytest.raises(CompileError, match=r"main\.go:2:23: undefined: word.*pass its directory"):
        compile_module(tmp_path / "main.go")
    with pytest.raises(CompileError, match="main"):
        compile_module(tmp_path / "part")


def test_a_rust_file_gives_the_same_module_each_time(tmp_path, monkeypatch):
    need_rust(monkeypatch)
    written(tmp_path, {"my tool.rs": "fn main() { panic!() }", "bad.rs": "fn main() { word }"})
    module = compile_module(tmp_path / "my tool.rs")
    assert module == compile_module(tmp_path / "my tool.rs")
    assert tmp_path.name.encode() not in module
    with pytest.raises(CompileError, match=r"bad\.rs:1:13: .*`word`"):
        compile_module(tmp_path / "bad.rs")


def test_a_cargo_project_needs_exactly_one_program(tmp_path, monkeypatch):
    need_rust(monkeypatch)
    with pytest.raises(InvalidField, match="0 programs"):
        compile_module(written(tmp_path, {"Cargo.toml": CARGO, "src/lib.rs": 'pub const WORD: &str = "marmalade";'}))
    with pytest.raises(CompileError, match=r"src/main\.rs:1:13: "):
        compile_module(written(tmp_path, {"src/main.rs": "fn main() { word }"}))
    module = compile_module(
        written(tmp_path, {"src/main.rs": 'fn main() { println!("{}", tool::WORD) }'}) / "src/main.rs"
    )
    assert is_command(module)
    assert b"marmalade" in module


@pytest.mark.parametrize(("name", "fix"), [("a.go", "install Go 1.21"), ("a.rs", "rustup target add wasm32-wasip1")])
def test_a_missing_compiler_is_named(tmp_path, monkeypatch, name, fix):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(MissingCompiler, match=fix):
        builder_of(RunRequest(program=written(tmp_path, {name: ""}) / name))


def test_a_rust_without_the_target_is_told_the_line_that_adds_it(tmp_path, monkeypatch):
    need_rust(monkeypatch)
    written(tmp_path, {"a.rs": "", "rustc": f'#!/bin/sh\nexec "{shutil.which("rustc")}" --sysroot "{tmp_path}" "$@"'})
    (tmp_path / "rustc").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    with pytest.raises(MissingCompiler, match="yet; fix: run rustup target add wasm32-wasip1"):
        compile_module(tmp_path / "a.rs")


def test_what_is_no_source_is_refused(tmp_path):
    with pytest.raises(UnreadableFile, match=r"gone\.go"):
        compile_module(tmp_path / "gone.go")
    with pytest.raises(UnreadableFile, match="--dir"):
        compile_module(tmp_path)
