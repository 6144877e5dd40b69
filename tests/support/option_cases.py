"""Runs `run`, `submit` and `quote` with one option in each mode, up to the point where a job would start."""

from __future__ import annotations

import contextlib
import io
import os
import shlex
import shutil
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from typing import NoReturn

import pytest
from tests.support.programs.images import entry, layer
from tests.support.repository import ROOT

from quorate.api.error_codes import exit_code
from quorate.cli.jobs import bundle_making, run
from quorate.cli.jobs.job_draft import draft_request
from quorate.cli.main import main
from quorate.cli.named_options import bind_named_options
from quorate.cli.options.job_options import JobOptions
from quorate.client.drafting import native_packing
from quorate.errors import NoNetwork, QuorateError
from quorate.execute.containers.packing import oci_archive
from quorate.publishing.projects import project_packages
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.job_packages import JobNeeds, LockedPackages
from quorate.scripts.steps.locking import lock_packages

CONTRACT = "--arg income=90000 --arg debts=4000 --arg years=9 --arg bar=700 score.py at_least"
SHARES = "--privacy shares --file clients.csv --arg weights=0.2,-0.5 risk.py"
SPLIT = "--allow readable-activations --input model-input.npy model.onnx"
PROGRAMS = {
    "script": "script.py",
    "module": "tool.wat",
    "container": "--container tool.tar tool",
    "onnx": "--input model-input.npy model.onnx",
    "sold function": "search river",
    "contract": CONTRACT,
    "proved contract": f"--proof stark --public {CONTRACT}",
    "catalogue model": "all-minilm-l6-v2 river",
    "task": "embed hello",
    "shares": SHARES,
    "split": f"--privacy split {SPLIT}",
    "shares and split": f"--privacy shares,split --epsilon 64 {SPLIT}",
}
LOCAL_PROGRAMS = ("script", "module", "container", "contract", "catalogue model", "shares")
COMMANDS = {
    **{f"{verb} {name}": f"{verb} {words}" for verb in ("run", "submit", "quote") for name, words in PROGRAMS.items()},
    **{f"run {name} here": f"run --here {PROGRAMS[name]}" for name in LOCAL_PROGRAMS},
    **{f"submit {name} here": f"submit --here {PROGRAMS[name]}" for name in ("script", "catalogue model")},
    "run each module": "run --each *.txt tool.wat",
    "run each module here": "run --here --each *.txt tool.wat",
    "run each container": "run --each *.txt --container tool.tar tool",
    "run each script": "run --each *.txt script.py",
    "run each script away": "run --away --each *.txt script.py",
    "run seeds": "run --seeds 1-2 script.py",
    "run on a host": "run --on lab script.py",
    "run bundle": "run --bundle made.zip script.py",
    "run bundle in WebAssembly": "run --runtime python --bundle made.zip script.py",
    "run save": "run --save script.py",
    "run saved": "run",
    "run saved bundle": "run --bundle made.zip",
    "run saved away": "run --away",
}
"""A command without mistakes for each mode. The option under test is put directly after its first word."""
OPTIONS = shlex.split(
    """
    decimal=. separator=, quotes=enclose header-row=1 encoding=utf-8 sheet=1 missing=drop totals=keep rows=2-4
    skip-rows=2 where=debt!=1 footnotes=ignore hidden=keep uneven=keep places=1 range=debt=0,9000 categories=a=no,yes
    secret=limit=1 file=a.txt dir=folder data=folder env=A=1 name=March runtime=native runtime=python cores=1 cores=2
    then=later.py as-of=2024-03-01 nearest-versions python-version=3.12 packages-from=packages.in package=six
    render-to=html octave container=tool.tar entrypoint=sh without=clock send-needed skip-missing fetch fetch-private
    seed=0 seed=7 input=a.txt array=a.txt input-type=text/plain output-type=text/plain privacy=sealed privacy=none
    privacy=enclave privacy=shares privacy=split operators=a,b,c anonymous metadata=plain metadata=padded public
    repeatable same-processor replication=1 replication=3 proof=quorum proof=trust proof=stark proof=confirm
    threshold=2 threshold=3
    bond=2000 away one-in=5 allow=own-sequencer measurement=HEX cut=1,2 epsilon=64 samples=model-input.npy
    hours=0.5 run-seconds=20 memory-mib=512 fuel=1000000 array-seconds=20 output-kib=64 cpu-cores=1 storage-mib=64
    bandwidth-kib=64 gpu-units=1 region=eu label=purpose=audit no-ray match-seconds=20 transfer-seconds=1000
    verify-seconds=20 prove-seconds=20 budget=5000000 buy=now buy=auction buy=stoppable price=1000 bid-seconds=5 batch=2
    from=+1h until=+2h machines=2 resume=abcdef12 dependency=tool.wat entry=_start profile=command tier=light
    wasm=tool.wat arg=a=1 private wait-seconds=600 share-private-image vote-on=out checkpoint-exit-code=85
    keep-dir=tmp
    """
)
FURTHER_OPTIONS = {
    "run": shlex.split(
        """
        here key=k out=results exit-code bundle=made.zip withhold=a.txt disclose=a.txt save force on=lab
        slurm=--time=5 seeds=1-2 each=*.txt plain-run each-row=a.txt
        """
    ),
    "submit": ["here", "key=k"],
    "quote": ["colluders=10%", "details"],
}
TOOL = """(module (import "wasi_snapshot_preview1" "proc_exit" (func (param i32)))
  (memory (export "memory") 1) (func (export "_start")))"""


def list_options(name: str) -> list[str]:
    """Return the options to try with the command of this name, except those that it already sets to one value."""
    verb, *words = COMMANDS[name].split()
    taken = {word.removeprefix("--") for word in words if word.startswith("--")} - {"arg", "file", "allow"}
    return [option for option in (*OPTIONS, *FURTHER_OPTIONS[verb]) if option.partition("=")[0] not in taken]


@cache
def _read_files() -> dict[str, bytes]:
    examples = ("proofs/score.py", "shares/risk.py", "shares/clients.csv")
    return {Path(name).name: (ROOT / "examples" / name).read_bytes() for name in examples} | {
        "script.py": b"print(1)\n",
        "later.py": b"print(2)\n",
        "packages.in": b"",
        "a.txt": b"one\ntwo\n",
        "folder/b.csv": b"three\n",
        "tool.wat": TOOL.encode(),
        "tool.tar": oci_archive([layer(entry("opt/tool"))], {"config": {"Env": ["PATH=/opt"]}}),
    }


def _prepare_directory(folder: Path, name: str) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    (folder / "folder").mkdir(parents=True)
    os.chdir(folder)
    for path, content in _read_files().items():
        Path(path).write_bytes(content)
    if name.startswith("run saved"):
        Path("quorate.toml").write_text('program = "script.py"\n')
    if "model.onnx" in COMMANDS[name]:
        from tests.support.models.split_models import example

        model = example("sounds")
        shutil.copy(model, "model.onnx")
        shutil.copy(model.with_name("sound.npy"), "model-input.npy")


def _stop(*arguments: object, **keywords: object) -> NoReturn:
    raise NoNetwork("the job would start here")


def _lock_without_index(needs: JobNeeds, note: Callable[[str], None]) -> LockedPackages:
    """The script imports nothing, so only these options would make the command ask a package index."""
    if needs.options.as_of or needs.options.packages or needs.options.python:
        _stop()
    return lock_packages(needs, note)


def _draft_like_host(request: RunRequest, options: JobOptions, *others: object) -> NoReturn:
    _stop(draft_request(options, request, None))


@contextlib.contextmanager
def stopping_before_jobs(folder: Path) -> Iterator[None]:
    """Make each command end with NoNetwork where it would first need a network, a host, a package or a sandbox."""
    draft = bundle_making._PrintingRunner.draft
    with pytest.MonkeyPatch.context() as patch, contextlib.chdir(folder):
        patch.setenv("QUORATE_HOME", str(folder / "home"))
        patch.setattr("quorate.cli.terminal.standard_input.is_redirected", lambda: False)
        patch.setattr("quorate.products.models.cli.run.converted_folder", lambda model: folder)
        patch.setattr(bundle_making._PrintingRunner, "draft", lambda *arguments: _stop(draft(*arguments)))
        patch.setattr(native_packing, "lock_packages", _lock_without_index)
        patch.setattr(project_packages, "lock_packages", _lock_without_index)
        patch.setattr("quorate.cli.hosts.starting.start_run", _draft_like_host)
        for name in (
            "quorate.cli.terminal.foreground.run",
            "quorate.cli.jobs.each_run.open_results",
            "quorate.cli.jobs.chain_commands.pack_for_this_machine",
            "quorate.client.local.local_run.pack_for_this_machine",
        ):
            patch.setattr(name, _stop)
        yield


def try_option(folder: Path, name: str, option: str) -> str:
    """Run the command of this name with the option, in a fresh directory below `folder`.

    Return the outcome in the words of `tests/unit/cli/option_exit_codes.toml`.
    """
    _prepare_directory(folder / "project", name)
    verb, *words = COMMANDS[name].split()
    if option != "alone":
        words.insert(0, "--" + option.replace("HEX", "ab" * 48))
    with contextlib.redirect_stderr(io.StringIO()), contextlib.redirect_stdout(io.StringIO()):
        call = bind_named_options(getattr(run, verb), words)  # this parses ten times as fast as `main`
        try:
            code = call() if call else main([verb, *words])
        except QuorateError as error:
            code = exit_code(error)
    return "starts" if code == exit_code(NoNetwork("")) else str(code)
