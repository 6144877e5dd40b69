"""Turns the options of a job into the terms of a model's pieces, and refuses those that cannot be honoured."""

from __future__ import annotations

import dataclasses

from quorate.cli.jobs import job_draft
from quorate.cli.options.job_options import JobOptions
from quorate.errors import ContradictoryOptions
from quorate.execute.functions.catalogue import CatalogueModel
from quorate.files.saved_text import read_text
from quorate.model.units import MIB
from quorate.products.models.client.tasks.chat import SCHEMA
from quorate.products.models.client.terms import Terms
from quorate.scripts.request import RunRequest

HONOURED = frozenset(
    (
        *("file", "input", "arg", "seed", "name", "label", "privacy", "public", "private", "metadata", "allow"),
        *("operators", "region", "no_ray", "away", "replication", "proof", "threshold", "one_in"),
        *("hours", "run_seconds", "memory_mib", "fuel", "output_kib"),
        *("cpu_cores", "storage_mib", "bandwidth_kib", "gpu_units"),
        *("match_seconds", "transfer_seconds", "verify_seconds", "budget", "buy", "price", "bid_seconds"),
    )
)
"""Any other is refused, also one that is added later."""


def terms_of(model: CatalogueModel, options: JobOptions, key: str) -> Terms:
    _refuse_unused(model, options)
    job_draft.refuse_contradictions(options)
    each = dataclasses.replace(options, budget=None)
    return Terms(
        budget_micro=job_draft.budget_of(options.budget),
        key=key,
        public=not job_draft.tier_asked(options).wraps_keys,
        limits=job_draft.limits_of(options),
        drafted=lambda builder: job_draft.with_options(builder, each, RunRequest(program=model.name)),
    )


def arguments_of(options: JobOptions) -> tuple[str, ...]:
    words = tuple(map(_read_schema_file, options.arg))
    return words if options.seed is None else (*words, f"seed={options.seed}")


def _read_schema_file(word: str) -> str:
    """Replaces `schema=FILE` by the text of the file. A value that begins with a brace is the schema itself."""
    value = word.removeprefix(SCHEMA)
    if value in (word, "") or value.lstrip().startswith("{"):
        return word
    return SCHEMA + read_text(value, "schema", MIB, "use a smaller schema")


def _refuse_unused(model: CatalogueModel, options: JobOptions) -> None:
    given = (one.name for one in dataclasses.fields(options) if getattr(options, one.name) != one.default)
    for name in given:
        if name not in HONOURED:
            fix = "pass the input with --file" if name in ("dir", "data", "array") else "omit the option"
            raise ContradictoryOptions(
                f"{model.name} does not support --{name.strip('_').replace('_', '-')}",
                field=name.strip("_").replace("_", "-"),
                fix=fix,
            )
    tier = job_draft.tier_asked(options)
    for name, is_refused in (
        ("buy", options.buy in ("stoppable", "reserved")),
        ("privacy", tier.is_joint or tier.is_split),
    ):
        if is_refused:
            said = f"{model.name} cannot run with --{name} {getattr(options, name)}"
            raise ContradictoryOptions(said, field=name, fix="omit the option")
