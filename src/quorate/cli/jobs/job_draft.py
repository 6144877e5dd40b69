"""Converts the arguments and options of `run`, `submit` and `quote` into a draft of a job.

`mode_choice.py` has already rejected the options that the mode does not support. Invalid values are rejected here or by
the builder, before anything is sealed or sent, with an error that names the option. `--one-in N` repeats one job in N
as a check. A privacy tier that `wraps_keys` encrypts the job, and one with `step_ms` also pads it.
"""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Literal

import msgspec

from quorate.cli.jobs.named_files import list_named_files
from quorate.cli.jobs.run_summary import FewNotes
from quorate.cli.options.job_options import JobOptions
from quorate.cli.options.option_checks import list_typed
from quorate.cli.options.usage_errors import WrongUsage
from quorate.cli.terminal import confirmation, render, standard_input
from quorate.client.draft import Draft
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import QUORUM, AskedLimits
from quorate.client.drafting.large_inputs import find_data
from quorate.client.drafting.proof_choice import RequestedProof
from quorate.client.drafting.request_to_job import RunRequest, builder_of, is_function, is_model
from quorate.client.results.array_elements import lines_of
from quorate.environments.version_options import suggest_earlier_date
from quorate.errors import ContradictoryOptions, InvalidField, UserError, WrongArguments
from quorate.model.buying import NOW, WAYS
from quorate.model.demands import OLD_DATA, allowed_parts, operators_named
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.job_parts.job_labels import labels_of
from quorate.model.units import KIB, MIB
from quorate.privacy.tier import Tier
from quorate.privacy.tiers import in_hardware, tier_called, tier_named
from quorate.publishing.project_record import find_recorded_inputs
from quorate.publishing.recipes import DEFAULTS, Purpose, make_recipe, name_limits
from quorate.publishing.saved_command import SavedCommand
from quorate.scripts.named_limits import require_amount, require_amounts, require_milliseconds
from quorate.scripts.steps.job_step import is_step
from quorate.verify.check.counting import COPIES
from quorate.verify.check.requirements import FURTHER_READERS
from quorate.verify.methods import CHECK, OWN, VOTE, choose_proof, method_named, uses_check

STANDARD_INPUT = Path("-")

OPTION_OF_TERM = {
    "price_micro": "price",
    "answer_ms": "bid-seconds",
    "jobs": "batch",
    "from_ms": "from",
    "until_ms": "until",
}


def draft_of(options: JobOptions, words: Sequence[str] = ()) -> Draft:
    """Build the unsealed draft of a job, or raise a UserError. `words` are the program and its arguments."""
    request = request_of(options, words)
    return draft_request(options, dataclasses.replace(request, recorded=find_recorded_inputs(request)), options.budget)


def draft_call(options: JobOptions, words: Sequence[str]) -> Draft:
    """Return the draft of a job that calls a bytecode function. Raise a UserError for wrong arguments."""
    from quorate.cli.proofs.arguments import named_values  # slow import

    program, arguments = find_program(options, words)
    if len(arguments) > 1:
        message = f"the unexpected argument {arguments[1][:80]!r} follows the name of the function"
        raise WrongArguments(message, field="arguments", fix="pass each argument as --arg NAME=VALUE")
    function = arguments[0] if arguments else ""
    is_public = not tier_asked(options).wraps_keys
    builder = Builder().bytecode(Path(program), function, named_values(options.arg, "arg"), public=is_public)
    draft = with_options(builder.everyday(limits_of(options)), options, RunRequest(program=program))
    if is_public and not (options.public or options.privacy):
        message = "a job with a proof shows its arguments and its result to everyone on the network"
        fix = "add --public; to hide arguments, run quorate proof make --secret on your own machine"
        raise ContradictoryOptions(message, field="proof", fix=fix)
    return draft


def draft_request(options: JobOptions, request: RunRequest, budget_micro: int | None) -> Draft:
    """Return the draft of a request with the command's options, using `budget_micro` in place of --budget."""
    return with_options(builder_of(request), dataclasses.replace(options, budget=budget_micro), request)


def with_options(builder: Builder, options: JobOptions, request: RunRequest) -> Draft:
    """Apply the options that all kinds of program share to the builder, and return the draft."""
    builder.name(options.name).labels(**labels_given(options))
    for path in options.dependency:
        builder.dependency(path)
    builder.timeouts(**timeouts_of(options)).resources(**resources_of(options)).regions(*options.region)
    if options.tier:
        builder.tier(options.tier)
    if options.entry:
        builder.entry(options.entry)
    if options.input_type or options.output_type:
        builder.media(input=options.input_type, output=options.output_type)
    if budget := budget_of(options.budget):
        builder.budget(budget)
    set_buying_terms(builder, options)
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
    has_model = is_model(request.program)  # for a model, the client does the --one-in check itself
    _set_proof(builder, dataclasses.replace(options, one_in=None) if has_model else options, has_model)
    if options.profile and is_function(request.program):
        raise ContradictoryOptions(
            "--profile applies only to WebAssembly modules, not to a function that providers sell",
            field="profile",
            fix="omit --profile",
        )
    draft = dataclasses.replace(_in_profile(builder.build(), options.profile), name=Path(request.program).name)
    # Leaving `profile` open lets `Client.fit` choose between a rerun and a spot check later, from the offers.
    if draft.program.function and options.one_in and not options.proof:
        return dataclasses.replace(draft, left_open=draft.left_open | {"profile"})
    return draft


def is_proved(options: JobOptions) -> bool:
    return method_named(options.proof or "").is_proved


def _refuse_hiding(options: JobOptions) -> None:
    """Raise ContradictoryOptions if an option would hide a proved job's data, which the proof itself reveals."""
    for name, is_given in (
        ("privacy", options.privacy is not None and tier_called(options.privacy).wraps_keys),
        ("private", options.private),
        ("metadata", options.metadata not in (None, "plain")),
        ("secret", bool(options.secret)),
    ):
        if is_given:
            message = f"--{name} cannot be used with --proof stark, whose proof reveals the arguments"
            fix = f"omit --{name}; to hide arguments, run quorate proof make --secret on your own machine"
            raise ContradictoryOptions(message, field=name, fix=fix)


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
    return in_hardware(tier) if options.measurement else tier


def terms_on_shares(options: JobOptions) -> dict[str, Any]:
    return {
        "operators": operators_of(options.operators),
        "budget_micro": budget_of(options.budget),
        "run_ms": limits_of(options).run_ms,
        "regions": options.region,
        "allow": allowed_parts(options.allow),
        "no_ray": options.no_ray,
        "timeouts": timeouts_of(options),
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
    """Parse --operators. Reject an empty value, so that `--operators "$UNSET"` cannot allow every operator."""
    return () if names is None else operators_named(names)


def budget_of(micro: int | None) -> int | None:
    return None if micro is None else require_amount("budget", micro)


def request_of(options: JobOptions, words: Sequence[str], purpose: Purpose = "job") -> RunRequest:
    """Build the RunRequest from the command line, including prompts and inputs. This may read standard input."""
    readers = _describe_readers(options)
    options = dataclasses.replace(options, public=not tier_asked(options).wraps_keys)
    program, arguments = find_program(options, words)
    command = _describe_command(options, os.fspath(program), arguments)
    request = make_recipe(command, purpose, is_own=options.proof == OWN.method)
    as_of = request.versions.as_of
    request = dataclasses.replace(
        request,
        program=program,
        files=request.files or _named_by_command(options, request, [*filter(None, [options.entrypoint]), *arguments]),
        same_processor=options.same_processor,
        container=bool(options.container),
        share_private_image=options.share_private_image,
        entrypoint=options.entrypoint,
        entrypoint_files=() if options.file else _named_by_command(options, request, ["", *arguments[:1]]),
        repeatable=options.repeatable or (bool(options.container) and not _is_unchecked(options)),
        vote_on=options.vote_on,
        kept_folders=options.keep_dir,
        has_tree=purpose != "bundle" and options.checkpoint_exit_code is None,
        one_in=options.one_in,
        allow=options.allow,
        takes_variables=purpose == "job" and not readers,
        has_real_clock=purpose == "job" and not method_named(options.proof or "").is_compared,
        public=options.public,
        anonymous=options.anonymous,
        ask=confirmation.asker(),
        readers=readers,
        command_with=confirmation.command_with,
        note=FewNotes(lambda: suggest_earlier_date(as_of, Path(program).parent) if as_of else ""),
    )
    if (inputs := _inputs(options)) is not None:
        return dataclasses.replace(request, inputs=inputs)
    request = dataclasses.replace(request, is_input_pending=standard_input.is_stream())
    # A script's record shows whether it reads. A container without input is right, as it is in Docker without `-i`.
    if request.is_input_pending and not (request.container or is_step(program, arguments)):
        fix = f"add --input - to wait for the data, or < {os.devnull} to run without it"
        raise InvalidField("standard input is an open pipe without data", field="input", fix=fix)
    return request


def _is_unchecked(options: JobOptions) -> bool:
    is_of_one = options.buy in WAYS and WAYS[options.buy].is_of_one and not (options.proof or options.replication)
    return is_of_one or RequestedProof(options.proof, options.replication).is_unchecked


def _describe_command(options: JobOptions, program: str = "", arguments: Sequence[str] = ()) -> SavedCommand:
    typed = {name: value for name, value in list_typed(options).items() if name in DEFAULTS}
    return SavedCommand(program=program, arguments=(*arguments, *options.arg), **typed)


def _describe_readers(options: JobOptions) -> str:
    if options.proof == OWN.method:
        return ""
    tier = tier_asked(options)
    count = options.replication
    is_plain = not (options.one_in or tier.privacy or options.bond or options.buy not in (None, NOW))
    if is_plain and options.proof in (None, CHECK) and count != 1 and options.threshold is None:
        further = "the others that you named" if options.operators else "all others, unless --operators limits them"
        readers = tier.words.note.format(providers=f"the {count or COPIES} operators that run it")
        words = f"{readers}; {FURTHER_READERS}, so may {further}" if tier.wraps_keys else readers
    elif options.proof in (None, VOTE) and not (options.one_in or tier.enclave):
        providers = f"the {count or QUORUM.replicas} providers that run it"
        words = tier.words.note.format(providers="the provider that runs it" if count == 1 else providers)
    else:
        words = tier.words.note.format(providers="the providers that run it")
    words = words.removeprefix("only ")
    return words[0].upper() + words[1:] + (", whose operator can read them" if tier.simulated else "")


def find_program(options: JobOptions, words: Sequence[str]) -> tuple[Path | str, Sequence[str]]:
    """Return the program and its arguments. Raise WrongUsage if the command has none."""
    if options.container:
        return options.container, words
    if options.wasm is not None:
        return options.wasm.absolute() if is_function(options.wasm) else options.wasm, words
    if not words:
        raise WrongUsage("the argument PROGRAM is missing", "run")
    return words[0], words[1:]


def _named_by_command(options: JobOptions, request: RunRequest, command: Sequence[str]) -> list[str]:
    """Return the files under the current directory that a sealed container's command names, as in `-- tool in.svg`,
    except those that the job has in its data sets."""
    if not options.container or options.dir or options.public or not (named := list_named_files(command)):
        return []
    in_data = set(find_data(dataclasses.replace(request, note=lambda line: None, allow=[OLD_DATA])).paths)
    return [name for name in named if name not in in_data]


def _inputs(options: JobOptions) -> list[bytes] | None:
    """Read the standard input of each run. Return None if nothing feeds it."""
    if options.array is not None:
        lines = lines_of(_read(options.array, "array"))
        standard_input.warn_unless_utf8(lines, "array")
        if padded := next((number for number, line in enumerate(lines, 1) if line.endswith(b" ")), 0):
            render.note_field(
                "warning", f"line {padded} of --array ends with a space, which becomes part of that run's input"
            )
        return lines
    if options.input is None and not standard_input.is_redirected():
        return None
    return [_read(options.input or STANDARD_INPUT, "input")]


def _read(source: Path, name: str) -> bytes:
    fix = "split the input into several jobs, or upload it as a file with quorate data add"
    return standard_input.file_or_input(source, name, INPUT_BYTES_MAX, fix)


def limits_of(options: JobOptions) -> AskedLimits:
    return AskedLimits(**name_limits(_describe_command(options), is_own=options.proof == OWN.method).named)


def resources_of(options: JobOptions) -> dict[str, int]:
    return require_amounts(
        cpu_cores=("cpu-cores", options.cores or options.cpu_cores, 1),
        storage_bytes=("storage-mib", options.storage_mib, MIB),
        bandwidth_bytes_per_s=("bandwidth-kib", options.bandwidth_kib, KIB),
        gpu_units=("gpu-units", options.gpu_units, 1),
    )


def timeouts_of(options: JobOptions) -> dict[str, int]:
    given = (
        ("match_ms", "match-seconds", options.match_seconds),
        ("transfer_ms", "transfer-seconds", options.transfer_seconds),
        ("wait_ms", "wait-seconds", options.wait_seconds),
        ("verify_ms", "verify-seconds", options.verify_seconds),
        ("prove_ms", "prove-seconds", options.prove_seconds),
        ("run_ms", "array-seconds", options.array_seconds),
    )
    return {field: require_milliseconds(option, seconds) for field, option, seconds in given if seconds is not None}


def _set_proof(builder: Builder, options: JobOptions, has_model: bool = False) -> None:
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
        builder.replication(1)  # the builder decides whether a second provider can check the result
        return
    replicas = None if options.replication == 1 else options.replication
    if options.proof in (None, CHECK, VOTE) and options.replication is None and options.one_in is None:
        if options.threshold is None:
            if options.proof:
                builder.proof(options.proof)
            return  # `Client.fit` chooses the replication later
        replicas = QUORUM.replicas
    try:
        is_alone = options.replication == 1 and options.proof in (None, CHECK)
        proof = choose_proof(options.proof, 1 if is_alone else replicas, options.threshold or 0, options.one_in)
    except UserError as error:
        error.field = error.field.replace("_", "-")
        raise
    builder.replication(options.replication or proof.replicas)
    if options.proof or not uses_check(proof):  # otherwise the builder decides whether a check can serve this job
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


def set_buying_terms(builder: Builder, options: JobOptions) -> None:
    if options.bid_seconds is not None and not 0.001 <= options.bid_seconds <= 3600:
        limit = "0.001 to 3600 seconds"
        raise InvalidField(
            f"a bidding time of {options.bid_seconds:g} seconds is out of range",
            field="bid-seconds",
            limit=limit,
            fix="choose a duration in this range",
        )
    try:
        builder.buy(
            options.buy or "now",
            price_micro=options.price,
            answer_ms=None if options.bid_seconds is None else round(options.bid_seconds * 1000),
            jobs=options.batch,
            from_ms=_ms(options.from_, "from"),
            until_ms=_ms(options.until, "until"),
            machines=options.machines,
        )
    except UserError as error:
        error.field = OPTION_OF_TERM.get(error.field, error.field)
        raise


def _ms(text: str | None, option: str) -> int | None:
    if text is None:
        return None
    from quorate.texts.strict_parsers import time_ms

    return time_ms(text, option, InvalidField)
