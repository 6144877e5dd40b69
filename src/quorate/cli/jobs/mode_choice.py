"""Chooses the *mode* of `run`, `submit` or `quote`, which is the kind of work that it does, and refuses the options
that the mode does not honour. The mode `AWAY` sends a project run to providers."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from quorate.cli import products
from quorate.cli.hooks import JobRunner
from quorate.cli.jobs.job_draft import find_program, is_proved, tier_asked
from quorate.cli.options.batch_options import BatchOptions, RunSources
from quorate.cli.options.bundle_options import RunResultOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.options.modes import Mode
from quorate.cli.options.option_checks import (
    SCOPES,
    list_typed,
    omit_table_layout,
    require_accepted,
    require_compatible,
    require_honoured,
    spell_option,
)
from quorate.cli.options.usage_errors import WrongUsage
from quorate.client.batches.table_layout import LAYOUT_OPTIONS, SAVE_PLAINLY
from quorate.client.drafting.input_sources import is_contract
from quorate.client.drafting.proof_choice import unprovable
from quorate.client.drafting.request_to_job import is_function, is_model
from quorate.errors import ContradictoryOptions, InvalidField
from quorate.files.project_files import SAVED_COMMAND_FILE
from quorate.home.config import home_folder, load_config
from quorate.home.paths import has_no_user, home_path
from quorate.model.demands import CUT_TEXT, RAY
from quorate.model.offer import tiers_of
from quorate.model.program import NATIVE, TIER_LIMITS
from quorate.scripts.steps.job_step import is_step
from quorate.verify.methods import OWN

Choice = tuple[Mode, JobRunner | None]
"""The mode of a command, and the runner of the product that carries it out, if there is one."""


def choose_run_mode(
    words: Sequence[str], options: JobOptions, results: RunResultOptions, *, here: bool, key: str
) -> Choice:
    """Return the mode of `quorate run`. Raise a UserError for an option that it does not honour."""
    typed = list_typed(options, results, key=key)
    if results.each_row:
        if results.save and (layout := next((name for name in LAYOUT_OPTIONS if name in typed), "")):
            message = f"{spell_option(layout)} cannot be saved"
            raise ContradictoryOptions(message, field="save", fix=SAVE_PLAINLY)
        typed = omit_table_layout(typed)
    elif not (words or options.container or options.wasm or results.save):
        typed = omit_table_layout(typed)  # the saved command may have a table, and its run refuses them if it has none
    if key:  # its conflict with --fetch holds in every mode, so it should not wait for the network
        require_compatible(typed)
    is_chain = options.checkpoint_exit_code is not None
    is_each = bool(results.each or results.each_row) and ((is_chain and here) or _is_job_for_each(words, options))
    if not is_each and (mode := _find_project_mode(words, options, results)):
        if here and results.on and mode is not Mode.AWAY:
            message = "--here cannot be used with --on, which names the machine"
            raise ContradictoryOptions(message, field="here", fix="pass only one of them")
        # The other project runs need no providers anyway, so --here changes nothing for them.
        return _check(mode | Mode.HERE if here and mode is Mode.AWAY else mode, typed)
    if not is_each:
        if is_chain:  # unlike a single job, a chain has a state that --force discards
            typed.pop("force", None)
        require_accepted(Mode.JOB, {name: value for name, value in list_typed(results).items() if name in typed})
    place = Mode.HERE if here or _is_on_own_server(typed) else Mode.NONE
    tier = tier_asked(options)
    if is_each:
        _refuse_idle_allowances(words, options)
        return _check(Mode.EACH | place, typed)
    if here and tier.is_joint:
        return _check(Mode.PREVIEW, typed, products.job_runner(tier))
    return choose_job_mode(words, options, place, typed)


def choose_job_mode(words: Sequence[str], options: JobOptions, further: Mode, typed: Mapping[str, Any]) -> Choice:
    """Return the mode for one job, with the `further` modes. Raise a UserError for an option that they refuse."""
    if further:  # check first, so that a wrong option fails before choosing a model contacts the network
        require_accepted(further, typed)
    tier = tier_asked(options)
    if not (tier.is_joint or tier.is_split):  # the same holds for the options that need another --privacy
        require_accepted(Mode.JOB, {name: value for name, value in typed.items() if SCOPES[name].needs})
    _refuse_idle_allowances(words, options)
    if runner := products.job_runner(tier):
        mode = Mode.SHARES
    elif runner := products.function_runner(options, words, Mode.HERE in further):
        mode = Mode.MODEL
    elif tier.is_split:
        mode = Mode.SHARES_SPLIT if tier.follows_shares else Mode.SPLIT
    else:
        mode = Mode.CONTRACT if _calls_bytecode(words, options) else Mode.JOB
    return _check(mode | further, typed, runner)


def require_batch_mode(
    command: Mode, words: Sequence[str], options: JobOptions, batch: RunSources, **others: object
) -> None:
    """Raise a UserError for an option that a batch does not honour. It honours none of the command's `others`."""
    sources = batch.list_given()
    if not sources:
        name = "force" if isinstance(batch, BatchOptions) and batch.force else "out"
        fix = f"add --each PATTERN, --seeds RANGE or --each-row TABLE, or omit --{name}"
        raise ContradictoryOptions(f"--{name} needs --each, --seeds or --each-row", field=name, fix=fix)
    source, *rivals = sources
    if batch.seeds is not None and options.seed is not None:
        rivals.append("seed")
    if rivals:
        message = f"--{source} cannot be used with --{rivals[0]}"
        raise ContradictoryOptions(message, field=source, fix="pass only one of them")
    if batch.each == "":
        raise InvalidField("the pattern is empty", field="each", fix="pass a pattern in quotes: 'data/*.csv'")
    if batch.each and words and _looks_expanded(batch.each, words[0]):
        message = f"the shell seems to have expanded the pattern to {batch.each} and {words[0]}"
        raise InvalidField(message, field="each", fix="pass a pattern in quotes: 'data/*.csv'")
    for name in (name for name, value in others.items() if value):
        message = f"--{name} cannot be used with a batch (--{source})"
        raise ContradictoryOptions(message, field=name, fix=f"omit --{name}")
    _refuse_idle_allowances(words, options)
    typed = list_typed(options)
    _check(Mode.EACH | command, typed if batch.each_row is None else omit_table_layout(typed))


def _refuse_idle_allowances(words: Sequence[str], options: JobOptions) -> None:
    """Raise ContradictoryOptions for a word of --allow that only the client acts on, if it would change nothing."""
    if CUT_TEXT in options.allow and not is_model(find_program(options, words)[0]):
        message = f"--allow {CUT_TEXT} applies only to an .onnx model"
        raise ContradictoryOptions(message, field="allow", fix=f"omit --allow {CUT_TEXT}")
    if RAY not in options.allow:
        return
    if options.no_ray:
        message = f"--allow {RAY} cannot be used with --no-ray"
        raise ContradictoryOptions(message, field="allow", fix="pass only one of them")
    if (tier := tier_asked(options)).is_joint or not tier.wraps_keys:
        message = f"--allow {RAY} applies only to a sealed job; any other may run on Ray unless you pass --no-ray"
        raise ContradictoryOptions(message, field="allow", fix=f"omit --allow {RAY}")


def _looks_expanded(pattern: str, program: str) -> bool:
    """Return whether the word in the program's place is rather a second file of the same kind as `pattern`."""
    from quorate.scripts.steps.job_step import is_step

    suffix = Path(program).suffix
    is_alike = suffix == Path(pattern).suffix and os.path.isfile(pattern) and os.path.isfile(program)
    return is_alike and suffix not in ("", ".wasm", ".wat") and not is_step(program)


def forced_here(options: JobOptions) -> JobOptions:
    return dataclasses.replace(options, proof=OWN.method)


def _check(mode: Mode, typed: Mapping[str, Any], runner: JobRunner | None = None) -> Choice:
    require_honoured(mode, typed)
    return mode, runner


def _is_job_for_each(words: Sequence[str], options: JobOptions) -> bool:
    """Return whether --each makes a job of each file. Otherwise it belongs to the run of a script's project."""
    if options.container or options.wasm:
        return True
    return bool(words) and (options.away or not is_step(words[0], words[1:]))


def _find_project_mode(words: Sequence[str], options: JobOptions, results: RunResultOptions) -> Mode | None:
    """Return the mode of a command that runs the project, or None. Raise WrongUsage if it has no program at all."""
    is_named = bool(words or options.container or options.wasm)
    if not is_named and not os.path.lexists(SAVED_COMMAND_FILE):
        fix = f"see quorate run --help; quorate run --save PROGRAM saves a command in {SAVED_COMMAND_FILE} to repeat"
        raise WrongUsage("the argument PROGRAM is missing", "run", fix=fix)
    if results.save:
        return Mode.SAVE
    if is_named and not (results.bundle or results.is_detached or results.seeds or results.each or results.each_row):
        return None
    if options.away and not words:
        return Mode.AWAY
    if not results.bundle:
        return Mode.PROJECT
    return Mode.BUNDLE if options.runtime in ("", NATIVE) else Mode.BUNDLE | Mode.WASM_BUNDLE


def _is_on_own_server(typed: Mapping[str, Any]) -> bool:
    """Return whether this machine is a joined provider, not a small board, and the job needs nothing of a network.

    Such a node takes no jobs from its owner, so the command runs the program itself, unless the node uses Ray.
    """
    if not has_no_user(home_path()) or any(Mode.HERE not in SCOPES[name].modes for name in typed):
        return False
    config = load_config(home_folder() / "node" / "config.json")
    is_small = config.device_profile or len(tiers_of(config.device_class)) < len(TIER_LIMITS)
    return "provider" in config.roles and not (is_small or config.ray)


def _calls_bytecode(words: Sequence[str], options: JobOptions) -> bool:
    """Return whether the command calls a contract, or a function that its only argument names.

    A command written for `--proof stark` thus keeps its meaning with any other proof method. That method can run
    nothing else, so raise NotProvable for any other program.
    """
    program, arguments = find_program(options, words)
    if is_proved(options):
        from quorate.client.drafting.bytecode import require_kind_with_proofs

        if options.container or is_function(program):
            raise unprovable("a container" if options.container else "a function that providers sell")
        require_kind_with_proofs(Path(program), arguments[0] if arguments else "")
        return True
    if options.container:
        return False
    if len(arguments) != 1 or options.profile:
        return is_contract(Path(program))
    from quorate.client.drafting.wasm_programs import has_function

    return is_contract(Path(program)) or has_function(Path(program), arguments[0])
