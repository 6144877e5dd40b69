"""Turns the words and options of `run`, `submit` and `quote` into a draft.

Wrong or contradictory options are refused here or by the builder, before anything is sealed or sent. The error names
the option.
"""

from __future__ import annotations

import dataclasses
import math
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Literal

import msgspec

from quorate.cli.jobs.buy_options import give_way_to_buy
from quorate.cli.jobs.named_files import list_named_files
from quorate.cli.jobs.run_summary import FewNotes
from quorate.cli.options.job_options import FOR_SHARES, FOR_SPLIT, JobOptions
from quorate.cli.options.usage_errors import WrongUsage
from quorate.cli.terminal import confirmation, render, standard_input
from quorate.client.draft import Draft
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import QUORUM, AskedLimits
from quorate.client.drafting.input_sources import is_contract
from quorate.client.drafting.request_to_job import (
    RunRequest,
    builder_of,
    is_function,
    is_model,
    refuse_script_options,
    refuse_step_options,
)
from quorate.client.drafting.script_lanes import refuse_native_options
from quorate.client.results.array_elements import lines_of
from quorate.environments.version_options import VersionOptions, suggest_earlier_date, version_options
from quorate.errors import ContradictoryOptions, InvalidField, UserError
from quorate.model.demands import allowed_parts, operators_named
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.job_labels import labels_of
from quorate.model.units import AMOUNT_MAX, HOUR_MS, KIB, MIB
from quorate.privacy.tier import Tier
from quorate.privacy.tiers import in_hardware, tier_called, tier_named
from quorate.publishing.project_record import find_recorded_inputs
from quorate.scripts.steps.unsupported_programs import variables_for
from quorate.verify.methods import OWN, choose_proof, method_named

STANDARD_INPUT = Path("-")
SECONDS_MAX = 10**6
HOURS_MIN = 0.001
HOURS_MAX = 24
OWN_HOURS_MAX = 24 * 365


def draft_of(options: JobOptions, words: Sequence[str] = ()) -> Draft:
    """Build the unsealed draft of a job, or raise a UserError. `words` are the program and its arguments."""
    program, rest = _command(options, words)
    if is_proved(options) or _applies_function(options, Path(program), rest):
        from quorate.cli.jobs.bytecode_run import applied_builder

        refuse_contradictions(options)
        _refuse_script_options(options)
        builder = applied_builder(options, program, rest, public=not tier_asked(options).wraps_keys)
        return with_options(builder.everyday(limits_of(options)), options, RunRequest(program=program))
    request = request_of(options, words)
    request = dataclasses.replace(request, recorded=find_recorded_inputs(request))
    return with_options(builder_of(request), options, request)


def _applies_function(options: JobOptions, program: Path, words: Sequence[str]) -> bool:
    """Return whether the command calls a contract, or a function that its only argument names.

    A command written for `--proof stark` thus keeps its meaning with any other proof method.
    """
    if options.container:
        return False
    if len(words) != 1 or options.profile:
        return is_contract(program)
    from quorate.client.drafting.wasm_programs import has_function

    return is_contract(program) or has_function(program, words[0])


def with_options(builder: Builder, options: JobOptions, request: RunRequest) -> Draft:
    """Apply the options that all kinds of program share to the builder, and return the draft."""
    builder.name(options.name).labels(**labels_given(options))
    for path in options.dependency:
        builder.dependency(path)
    builder.timeouts(**clocks_of(options)).resources(**resources_of(options)).regions(*options.region)
    if options.tier:
        builder.tier(options.tier)
    if options.entry:
        builder.entry(options.entry)
    if options.input_type or options.output_type:
        builder.media(input=options.input_type, output=options.output_type)
    if budget := budget_of(options.budget):
        builder.budget(budget)
    give_way_to_buy(builder, options)
    if options.away or options.anonymous or options.one_in:
        builder.away()
    if options.bond is not None:
        builder.bond(options.bond)
    if options.no_ray:
        builder.no_ray()
    if options.allow:
        builder.allow(*options.allow)
    if options.measurement:
        builder.measurements(*options.measurement)
    builder.privacy(*tier_asked(options).privacy)
    if operators := operators_of(options.operators):
        builder.operators(*operators)
    has_model = is_model(request.program)  # --one-in is then the client's own check
    _give_proof(builder, dataclasses.replace(options, one_in=None) if has_model else options, has_model)
    if options.profile and is_function(request.program):
        raise ContradictoryOptions(
            "--profile applies only to WebAssembly modules, not to a function that providers sell",
            field="profile",
            fix="omit --profile",
        )
    draft = dataclasses.replace(_in_profile(builder.build(), options.profile), name=Path(request.program).name)
    if draft.program.function and options.one_in and not options.proof:  # the offers decide between rerun and spot
        return dataclasses.replace(draft, left_open=draft.left_open | {"profile"})
    return draft


def is_proved(options: JobOptions) -> bool:
    return method_named(options.proof or "").is_proved


def _refuse_hiding(options: JobOptions) -> None:
    """Raise ContradictoryOptions if an option would hide the data of a proved job.

    The statement of a proof contains the arguments and the results, so neither can be hidden.
    """
    for name, is_given in (
        ("privacy", options.privacy is not None and tier_called(options.privacy).wraps_keys),
        ("private", options.private),
        ("metadata", options.metadata not in (None, "plain")),
        ("secret", bool(options.secret)),
    ):
        if is_given:
            said = f"--{name} cannot be used with --proof stark, whose proof reveals the arguments"
            fix = f"omit --{name}; to hide arguments, run quorate proof make --secret on your own machine"
            raise ContradictoryOptions(said, field=name, fix=fix)


def tier_asked(options: JobOptions) -> Tier:
    """Return the tier that --privacy, --public or --private selects. Raise a UserError if options contradict it."""
    if is_proved(options):
        _refuse_hiding(options)
    plain = tier_named("public" if options.public or is_proved(options) else "private", ())
    tier = plain if options.privacy is None else tier_called(options.privacy)
    if tier is not plain and (options.public or options.private):
        name = "public" if options.public else "private"
        fix = f"pass only one of them; with --{name}, {plain.words.note.format(providers='the providers')}"
        raise ContradictoryOptions(f"--{name} cannot be used with --privacy {options.privacy}", field=name, fix=fix)
    if options.metadata and (options.metadata != "plain") != bool(tier.step_ms):
        if tier is not tier_named("private", ()):
            fix = "omit one of them; only a sealed job can be padded"
            raise ContradictoryOptions(
                f"--metadata cannot be used with --privacy {tier.name}", field="metadata", fix=fix
            )
        tier = tier_called(options.metadata)
    if tier.is_joint or tier.is_split:
        _refuse_script_options(options)
    for name in () if tier.is_joint else FOR_SHARES:
        if getattr(options, name) not in (None, "", ()):
            option = name.replace("_", "-")
            raise ContradictoryOptions(
                f"--{option} needs --privacy shares", field=option, fix=f"add --privacy shares, or omit --{option}"
            )
    for name in () if tier.is_split else FOR_SPLIT:
        if getattr(options, name) is not None:
            raise ContradictoryOptions(
                f"--{name} needs --privacy split", field=name, fix=f"add --privacy split, or omit --{name}"
            )
    return in_hardware(tier) if options.measurement else tier


def terms_on_shares(options: JobOptions) -> dict[str, Any]:
    """Return the options that apply to a job on secret shares, as keyword arguments."""
    return {
        "operators": operators_of(options.operators),
        "budget_micro": budget_of(options.budget),
        "run_ms": limits_of(options).run_ms,
        "regions": options.region,
        "allow": allowed_parts(options.allow),
        "no_ray": options.no_ray,
        "timeouts": clocks_of(options),
        "resources": resources_of(options),
        "listed_name": options.name,
        "labels": labels_given(options),
    }


def labels_given(options: JobOptions) -> dict[str, str]:
    labels = {name: value for name, _, value in (word.partition("=") for word in options.label)}
    if len(labels) < len(options.label):
        raise ContradictoryOptions(
            "the same label name was passed twice", field="label", fix="pass each --label name once"
        )
    labels_of(labels)
    return labels


def operators_of(names: str | None) -> tuple[str, ...]:
    """Parse the value of --operators. An empty one is refused: `--operators "$TRUSTED"` must not allow everybody."""
    return () if names is None else operators_named(names)


def budget_of(micro: int | None) -> int | None:
    return None if micro is None else _amount("budget", micro)


def request_of(options: JobOptions, words: Sequence[str]) -> RunRequest:
    """Build the request that says what to run, with which files and limits. This may read standard input."""
    refuse_contradictions(options)
    readers = _readers(options)
    options = dataclasses.replace(options, public=not tier_asked(options).wraps_keys)
    program, arguments = _command(options, words)
    versions = _versions(options, program)
    return RunRequest(
        program=program,
        arguments=[_text("arguments", word) for word in (*arguments, *options.arg)],
        files=options.file or _named_by_command(options, arguments),
        folders=options.dir,
        data=options.data,
        environment=dict(map(_variable, options.env)) | variables_for(options.render_to, options.octave),
        runtime=options.runtime,
        cores=None if options.cores is None else _amount("cores", options.cores),
        same_processor=options.same_processor,
        container=bool(options.container),
        use_entrypoint=options.use_entrypoint,
        entrypoint_files=() if options.file else _named_by_command(options, ["", *arguments[:1]]),
        repeatable=options.repeatable,
        one_in=options.one_in,
        public=options.public,
        anonymous=options.anonymous,
        without=options.without,
        limits=limits_of(options),
        needed=_needed(options),
        fetch="anywhere" if options.fetch_private else "internet" if options.fetch else "",
        ask=confirmation.asker(),
        readers=readers,
        command_with=confirmation.command_with,
        seed=options.seed,
        then=[_text("then", command) for command in options.then],
        versions=versions,
        note=FewNotes(lambda: suggest_earlier_date(versions.as_of, Path(program).parent) if versions.as_of else ""),
        inputs=_inputs(options),
    )


def _refuse_script_options(options: JobOptions) -> None:
    refuse_script_options(_needed(options), options.seed)
    refuse_step_options(options.then, _versions(options, "."), variables_for(options.render_to, options.octave))
    refuse_native_options(RunRequest(program="", cores=options.cores, same_processor=options.same_processor))


def _versions(options: JobOptions, program: Path | str) -> VersionOptions:
    if options.python_version and not re.fullmatch(r"\d\.\d\d?", options.python_version):
        raise InvalidField(
            f"{options.python_version[:40]!r} is not a Python version of the form MAJOR.MINOR",
            field="python-version",
            fix="pass a version such as --python-version 3.8",
        )
    given = version_options(options.as_of, options.nearest_versions, options.packages_from, Path(program).parent)
    return given._replace(python=options.python_version, packages=options.package)


def _needed(options: JobOptions) -> Literal["ask", "send", "skip"]:
    return "send" if options.send_needed else "skip" if options.skip_missing else "ask"


def _readers(options: JobOptions) -> str:
    if options.proof == OWN.method:
        return ""
    tier = tier_asked(options)
    is_usual = options.proof in (None, QUORUM.method) and not options.one_in and not tier.enclave
    count = options.replication or QUORUM.replicas
    providers = "the provider that runs it" if count == 1 else f"the {count} providers that run it"
    words = tier.words.note.format(providers=providers if is_usual else "the providers that run it")
    words = words.removeprefix("only ")
    return words[0].upper() + words[1:] + (", whose operator can read them" if tier.simulated else "")


def _command(options: JobOptions, words: Sequence[str]) -> tuple[Path | str, Sequence[str]]:
    if options.container:
        return options.container, words
    if options.wasm is not None:
        return options.wasm.absolute() if is_function(options.wasm) else options.wasm, words
    if not words:
        raise WrongUsage("the argument PROGRAM is missing", "run")
    return words[0], words[1:]


def _named_by_command(options: JobOptions, command: Sequence[str]) -> list[str]:
    """Return the files under the current directory that a sealed container's command names, as in `-- tool in.svg`."""
    return list_named_files(command) if options.container and not (options.dir or options.public) else []


def refuse_contradictions(options: JobOptions) -> None:
    for name, other, both in (
        ("array", "input", options.array is not None and options.input is not None),
        ("wasm", "container", options.wasm is not None and bool(options.container)),
        ("profile", "container", options.profile is not None and bool(options.container)),
        ("send-needed", "skip-missing", options.send_needed and options.skip_missing),
        ("fetch", "skip-missing", (options.fetch or options.fetch_private) and options.skip_missing),
        ("cores", "cpu-cores", options.cores is not None and options.cpu_cores is not None),
        ("public", "private", options.public and options.private),
        ("hours", "run-seconds", options.hours is not None and options.run_seconds is not None),
    ):
        if both:
            raise ContradictoryOptions(
                f"--{name} cannot be used with --{other}", field=name, fix="pass only one of them"
            )
    if options.array_seconds is not None and options.array is None:
        raise ContradictoryOptions("--array-seconds needs --array", field="array-seconds", fix="use --run-seconds")


def _variable(entry: str) -> tuple[str, str]:
    name, equals, value = _text("env", entry).partition("=")
    if not name or not (equals or name in os.environ):
        what = (
            f"the environment variable {name[:40]} is not set in this shell"
            if name
            else "the environment variable has no name"
        )
        raise InvalidField(what, field="env", fix="pass --env NAME=value")
    return name, value if equals else _text("env", os.environ[name])


def _text(name: str, word: str) -> str:
    try:
        word.encode()
    except UnicodeEncodeError:
        raise InvalidField(
            "the value contains bytes that are not valid UTF-8", field=name, fix="send these bytes in a file"
        ) from None
    return word


def _inputs(options: JobOptions) -> list[bytes]:
    """Read the standard input of each run."""
    if options.array is not None:
        lines = lines_of(_read(options.array, "array"))
        standard_input.warn_unless_utf8(lines, "array")
        if padded := next((number for number, line in enumerate(lines, 1) if line.endswith(b" ")), 0):
            render.note_field(
                "warning", f"line {padded} of --array ends with a space, which becomes part of that run's input"
            )
        return lines
    if options.input is None and not standard_input.is_redirected():
        return [b""]
    return [_read(options.input or STANDARD_INPUT, "input")]


def _read(source: Path, name: str) -> bytes:
    fix = "split the input into several jobs, or upload it as a file with quorate data add"
    return standard_input.file_or_input(source, name, INPUT_BYTES_MAX, fix)


def limits_of(options: JobOptions) -> AskedLimits:
    given = {
        "memory_bytes": ("memory-mib", options.memory_mib, MIB),
        "fuel": ("fuel", options.fuel, 1),
        "output_bytes": ("output-kib", options.output_kib, KIB),
    }
    limits = _amounts(given) | _milliseconds_of({"run": options.run_seconds})
    if options.hours is not None:
        most = OWN_HOURS_MAX if options.proof == OWN.method else HOURS_MAX
        if not HOURS_MIN <= options.hours <= most:
            limit = f"{HOURS_MIN} to {most} hours"
            raise InvalidField(
                f"a time limit of {options.hours:g} hours is out of range",
                field="hours",
                limit=limit,
                fix="pass a number of hours in this range",
            )
        limits["run_ms"] = round(options.hours * HOUR_MS)
    return AskedLimits(**limits)


def resources_of(options: JobOptions) -> dict[str, int]:
    """Return the machine requirements that the user has given, by field name."""
    given = {
        "cpu_cores": ("cpu-cores", options.cores or options.cpu_cores, 1),
        "storage_bytes": ("storage-mib", options.storage_mib, MIB),
        "bandwidth_bytes_per_s": ("bandwidth-kib", options.bandwidth_kib, KIB),
        "gpu_units": ("gpu-units", options.gpu_units, 1),
    }
    return _amounts(given)


def _amounts(given: dict[str, tuple[str, int | None, int]]) -> dict[str, int]:
    """Check and scale the amounts that were given. `given` maps each field to its option, value and unit."""
    return {field: _amount(name, count, unit) for field, (name, count, unit) in given.items() if count is not None}


def clocks_of(options: JobOptions) -> dict[str, int]:
    named = {"match": options.match_seconds, "transfer": options.transfer_seconds, "verify": options.verify_seconds}
    clocks = _milliseconds_of(named | {"prove": options.prove_seconds})
    if options.array_seconds is not None:
        clocks["run_ms"] = _milliseconds("array-seconds", options.array_seconds)
    return clocks


def _milliseconds_of(named: dict[str, float | None]) -> dict[str, int]:
    return {
        f"{name}_ms": _milliseconds(f"{name}-seconds", seconds)
        for name, seconds in named.items()
        if seconds is not None
    }


def _milliseconds(name: str, seconds: float) -> int:
    if not math.isfinite(seconds) or not 0.001 <= seconds <= SECONDS_MAX:
        raise InvalidField(
            f"a duration of {seconds:g} seconds is out of range",
            field=name,
            limit=f"0.001 to {SECONDS_MAX} seconds",
            fix="pass a number of seconds in this range",
        )
    return round(seconds * 1000)


def _amount(name: str, count: int, unit: int = 1) -> int:
    most = AMOUNT_MAX // unit
    if not 1 <= count <= most:
        raise InvalidField(
            f"the value {count} is out of range", field=name, limit=f"1 to {most}", fix="pass a number in this range"
        )
    return count * unit


def _give_proof(builder: Builder, options: JobOptions, has_model: bool = False) -> None:
    if options.threshold is not None and options.threshold < 1:
        fix = "omit --threshold to use the network's threshold"
        raise InvalidField(
            f"a threshold of {options.threshold} providers is too low",
            field="threshold",
            limit="1 to the number of replicas",
            fix=fix,
        )
    only_one = (options.replication, options.proof, options.one_in, options.threshold) == (1, None, None, None)
    if only_one and (options.container or has_model):
        builder.replication(1)  # the builder knows whether a second provider could check it
        return
    replicas = None if options.replication == 1 else options.replication
    if options.proof in (None, QUORUM.method) and options.replication is None and options.one_in is None:
        if options.threshold is None:
            if options.proof:
                builder.proof(options.proof)
            return  # `Client.fit` chooses
        replicas = QUORUM.replicas
    try:
        proof = choose_proof(options.proof, replicas, options.threshold or 0, options.one_in)
    except UserError as fault:
        fault.field = fault.field.replace("_", "-")
        fault.fix = re.sub(" (proof|replication) ", r" --\1 ", fault.fix)
        raise
    builder.replication(options.replication or proof.replicas)
    builder.proof(proof.method, threshold=proof.threshold, one_in=options.one_in)


def _in_profile(draft: Draft, profile: Literal["pure", "command"] | None) -> Draft:
    """Return the draft with the requested profile. Raise ForbiddenImport or MissingEntry if the module does not fit."""
    if profile is None or profile == draft.program.profile:
        return draft
    from quorate.client.drafting.wasm_programs import outline_of
    from quorate.execute.wasm.import_policy import ENTRY_DEFAULT, check_program

    check_program(outline_of(draft.module, "program"), profile, "")
    program = msgspec.structs.replace(draft.program, profile=profile, entry=ENTRY_DEFAULT[profile])
    return dataclasses.replace(draft, program=program)
