"""`quorate clause new --describe`: a chat model on the network proposes values, and the user confirms each."""

from __future__ import annotations

import functools
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from quorate import errors
from quorate.cli.terminal import confirmation, foreground, render
from quorate.client.client import Client, aconnect
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import SMALL_QUORUM, AskedLimits
from quorate.client.formatting.run_endings import program_error
from quorate.execute.functions.catalogue import CatalogueModel, models_of
from quorate.execute.functions.model_build import catalogue_build
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.products.clauses.cli.template_fields import (
    ANSWER_TOKENS_MAX,
    FIELDS,
    Chat,
    proposed_template,
    proposed_values,
)
from quorate.products.clauses.cli.templates import TEMPLATES, template_named

CHARACTERS_MAX = 500
RUN_MS = 600_000


def confirmed_fields(home: Path, template: str, description: str) -> tuple[str, dict[str, str]]:
    """Return the template's name and the values that the user confirmed. The model picks a template if needed."""
    description = " ".join(description.split())
    if not 0 < len(description) <= CHARACTERS_MAX or not description.isprintable():
        fix = f"describe the clause in 1 to {CHARACTERS_MAX} printable characters"
        raise errors.InvalidField(
            "the clause description is empty, too long or contains unprintable characters", field="describe", fix=fix
        )
    if (confirm := confirmation.asker()) is None:
        fix = "run the command in a terminal and without --json, or edit a template: quorate clause new flood"
        raise errors.InvalidField(
            "--describe needs an interactive terminal, where you confirm what the language model proposes",
            field="describe",
            fix=fix,
        )
    chat = functools.partial(_buy_answer, home)
    template = template or _choose_template(chat, confirm, description)
    template_named(template)
    if Path(f"{template}.toml").exists():
        raise errors.NameTaken(
            f"the file {template}.toml already exists", field="template", fix="run the command in an empty directory"
        )
    fields = FIELDS[template]
    values = {
        name: value
        for name, value in proposed_values(chat, template, description).items()
        if confirm(f"Write {fields[name].new.format(value)} ({fields[name].meaning})?")
    }
    if not values:
        fix = f"give each number with its unit, or edit the template: quorate clause new {template}"
        raise errors.InvalidField(
            "the clause template was not filled in, because no value from the description was found and confirmed",
            field="describe",
            fix=fix,
        )
    for field in (field for name, field in fields.items() if name not in values):
        render.note(f"not filled: {field.meaning}; the template has {field.old.partition('  ')[0]}")
    render.note(f"region, parties, programs and all else are the template's: read {template}.toml before you sign")
    return template, values


def _choose_template(chat: Chat, confirm: Callable[[str], bool], description: str) -> str:
    name = proposed_template(chat, description)
    return name if name and confirm(f"Use the template {name} ({TEMPLATES[name].purpose})?") else ""


def _buy_answer(home: Path, data: bytes, arguments: tuple[str, ...]) -> bytes:
    async def buy() -> bytes:
        async with await aconnect(home) as client:
            model = await _choose_model(client)
            # The fuel limit caps the price. One token per input byte overestimates, which leaves room for slow
            # providers.
            fuel = round((len(data) + ANSWER_TOKENS_MAX) * model.cpu_ms_per_unit * FUEL_PER_CPU_MS)
            limits = AskedLimits(memory_bytes=model.call_memory_bytes, fuel=fuel, run_ms=RUN_MS)
            fitted = await client.fit(Builder().function(model.name, *arguments, data=data).everyday(limits).build())
            job = await client.submit(replace(fitted.draft, needs_catalogue_build=True))
            render.note(
                f"asking {model.name} in job {render.short(job)}, for at most {render.money(fitted.quote.most_micro)}"
            )
            foreground.follow(job)
            result = await client.wait(job)
            foreground.on_interruption("interrupted; the model has answered and is paid")
            if not result.ok:
                view, log = await client.status(job), await client.logs(job)
                raise program_error(view, client.genesis.caps.limits, result.status, result.exit_code, log)
            return result.decrypt()

    return foreground.run(buy)


async def _choose_model(client: Client) -> CatalogueModel:
    """Return the best chat model that enough operators sell for a vote, or else the model with the most operators."""
    ready = [one for one in (await client.providers()).providers if one.state == "ready"]

    def operators(model: CatalogueModel) -> int:
        wanted = model.name, catalogue_build(model).hex()
        selling = {one.operator for one in ready for sold in one.functions if (sold.name, sold.build) == wanted}
        return min(len(selling), SMALL_QUORUM.replicas)

    best = max(models_of("chat"), key=operators)
    if not operators(best):
        fix = "have providers run quorate function add chat, or edit a template: quorate clause new flood"
        raise errors.NoSuchFunction("no provider sells a language model", field="describe", fix=fix)
    return best
