"""Builds a job from a web form sent to the dashboard or to `quorate api`. A tier with `step_ms` hides its timing."""

from __future__ import annotations

import shlex
import shutil
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import cast

from starlette.datastructures import ImmutableMultiDict, UploadFile

from quorate.client.draft import Draft
from quorate.client.drafting import bytecode
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import AskedLimits
from quorate.client.drafting.input_sources import is_contract
from quorate.client.drafting.request_to_job import RunRequest, builder_of, refuse_script_options
from quorate.client.drafting.seeds import refuse_seed
from quorate.client.proofs.arguments import named_texts
from quorate.client.user_text.typed_numbers import whole_number
from quorate.errors import ContradictoryOptions, InvalidField, MissingPackage, PolicyRefused, QuorateError
from quorate.files.disk_names import require_plain_names
from quorate.model.buying import NOW
from quorate.model.demands import ProofMethod, operators_named
from quorate.model.runs.workspace import path_problem
from quorate.model.units import MIB
from quorate.privacy.tier import Tier
from quorate.privacy.tiers import tier_called
from quorate.verify.methods import method_named

DIGITS_MAX = 18
PACKAGE_LISTS = ("requirements.txt", "pyproject.toml", "uv.lock", "Pipfile")
LIMITS = {
    "fuel": ("fuel", 1),
    "memory_bytes": ("memory-mib", MIB),
    "run_ms": ("run-seconds", 1000),
    "output_bytes": ("output-kib", 1024),
}
"""For each job limit, the name of its form field and the factor that converts the field's unit."""


class Form:
    """Reads the fields of a form or a query."""

    def __init__(self, fields: ImmutableMultiDict[str, str | UploadFile]) -> None:
        self.fields = fields

    def texts(self, name: str) -> list[str]:
        return [value for value in self.fields.getlist(name) if isinstance(value, str)]

    def text(self, name: str) -> str:
        return "".join(self.texts(name)[-1:]).strip()

    def number(self, name: str) -> int | None:
        """Parse an integer field like the command-line option of the same name. Return None if it is empty."""
        if not (text := self.text(name)):
            return None
        if not 0 <= (number := whole_number(text, name)) < 10**DIGITS_MAX:
            limit = f"{DIGITS_MAX} digits, not negative"
            raise InvalidField(
                f"{text[:40]!r} is negative or too large", field=name, limit=limit, fix="enter an integer"
            )
        return number

    def files(self, name: str) -> list[UploadFile]:
        return [value for value in self.fields.getlist(name) if isinstance(value, UploadFile) and value.filename]


@contextmanager
def upload_folder(note: Callable[[str], None]) -> Iterator[tuple[Path, Callable[[str], None]]]:
    """Yield a private temporary directory for uploads, because compilers and the script parser need real files.

    Also yield a wrapper of `note`. The directory's path is removed from its notes and from raised errors.
    """
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        try:
            yield Path(folder), lambda line: note(line.replace(f"{folder}/", ""))
        except QuorateError as error:
            error.message, error.field = (text.replace(f"{folder}/", "") for text in (error.message, error.field))
            if isinstance(error, MissingPackage):  # the default fix may refer to a file in the current directory
                error.fix = "send the module as a file, list its package in a `# /// script` block, or use quorate run"
            raise


def shell_words(arguments: str) -> list[str]:
    try:
        return shlex.split(arguments)
    except ValueError as error:
        raise InvalidField(
            f"the arguments cannot be parsed: {error}", field="arguments", fix="quote the arguments as in a shell"
        ) from None


def draft_of(form: Form, notes: list[str]) -> Draft:
    with upload_folder(notes.append) as (folder, note):
        request = replace(_read_request(form, folder), note=note)
        builder = _make_builder(request, is_proved=method_named(form.text("proof")).is_proved)
    for listing in (file.filename for file in form.files("file") if file.filename in PACKAGE_LISTS):
        notes.append(f"{listing} chooses no packages for an upload; specify versions in a `# /// script` block")
    if (tier := _read_tier(form)).step_ms:
        builder.privacy(*tier.privacy)
    _set_proof(builder, form)
    builder.privacy(*_read_tier(form).privacy)
    if allowed := form.texts("allow"):
        builder.allow(*filter(None, allowed))
    if operators := form.text("operators"):
        builder.operators(*operators_named(operators))
    builder.buy(form.text("buy") or NOW)
    if (budget := form.number("budget")) is not None:
        builder.budget(budget)
    if name := form.text("name"):
        builder.name(name)
    return replace(builder.build(), name=Path(request.program).name)


def _read_tier(form: Form) -> Tier:
    return tier_called(form.text("privacy") or "sealed")


def _make_builder(request: RunRequest, *, is_proved: bool) -> Builder:
    """Return the job's builder. A contract's arguments are its function name, then NAME=VALUE for each parameter."""
    path, (function, *words) = Path(request.program), request.arguments or ("",)
    if not (is_proved or is_contract(path)):
        return builder_of(request)
    refuse_script_options(RunRequest(program=path, needed=request.needed))
    refuse_seed(request)
    if is_proved:
        bytecode.require_kind_with_proofs(path, function)
        if not request.public:
            raise ContradictoryOptions(
                "a proved job cannot be private, because the proof reveals the arguments",
                field="privacy",
                fix="choose the privacy none",
            )
    if request.files or any(request.inputs):
        raise ContradictoryOptions(
            "a bytecode function reads only its arguments, not files or input",
            field="file",
            fix="omit the files and the input",
        )
    builder = Builder().bytecode(path, function, named_texts(words, "arg"), public=request.public)
    return builder.everyday(request.limits)


def _read_request(form: Form, folder: Path) -> RunRequest:
    tier = _read_tier(form)
    if tier.is_joint:
        message = (
            "a script for secret shares runs on this machine with your permissions, so a web page may not start it"
        )
        raise PolicyRefused(message, field="privacy", fix="use quorate run SCRIPT --file TABLE --privacy shares")
    if tier.is_split:
        fix = f"use quorate run MODEL.onnx --input FILE --privacy {tier.name}"
        raise PolicyRefused("this page cannot cut and test a model", field="privacy", fix=fix)
    if len(programs := form.files("program")) != 1:
        raise InvalidField(
            f"the form needs exactly one program, but {len(programs)} are chosen",
            field="program",
            limit="1",
            fix="choose one file",
        )
    if "/" in (programs[0].filename or ""):
        raise InvalidField(
            "the program's file name contains a directory", field="program", fix="use a file name without a directory"
        )
    limits = {limit: count * unit for limit, (name, unit) in LIMITS.items() if (count := form.number(name)) is not None}
    return RunRequest(
        program=_save_upload(programs[0], folder),
        arguments=shell_words(form.text("arguments")),
        files=[f"{file.filename}={_save_upload(file, folder)}" for file in form.files("file")],
        inputs=[b"".join([*map(str.encode, form.texts("input")), *(file.file.read() for file in form.files("input"))])],
        environment=dict(map(_parse_variable, form.texts("env"))),
        runtime=form.text("runtime"),
        seed=form.number("seed"),
        allow=form.texts("allow"),
        public=not tier.wraps_keys,
        limits=AskedLimits(**limits),
        is_uploaded=True,
        needed="skip" if form.text("skip-missing") else "ask",
    )


def _parse_variable(entry: str) -> tuple[str, str]:
    """Parse NAME=value. Unlike `--env NAME`, a form never takes a value from this machine's environment."""
    name, equals, value = entry.partition("=")
    if not (name and equals):
        raise InvalidField(
            "an environment variable is missing its name or its value", field="env", fix="write NAME=value"
        )
    return name, value


def _save_upload(upload: UploadFile, folder: Path) -> Path:
    name = upload.filename or ""
    if "=" in name or path_problem(name):
        raise InvalidField(
            f"{name[:80]!r} is not a valid name for a file of a job", field="file", fix="rename the file"
        )
    require_plain_names([name], "file")
    try:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        with (folder / name).open("xb") as file:
            shutil.copyfileobj(upload.file, file)
    except OSError as error:
        raise InvalidField(f"{name[:80]}: {error.strerror}", field="file", fix="choose each file once") from None
    return folder / name


def _set_proof(builder: Builder, form: Form) -> None:
    """Set only what the form names. The builder and `Client.fit` choose the rest, as for the command line."""
    method, replicas = cast(ProofMethod, form.text("proof")), form.number("replication")
    if method:
        builder.proof(method)
    if replicas is not None:
        builder.replication(replicas)
