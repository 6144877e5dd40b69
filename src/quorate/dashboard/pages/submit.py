"""The form that sends a job. It shows the quote first, and sends nothing that costs more than that quote."""

from __future__ import annotations

import asyncio
import secrets
import shlex
import shutil
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import cast

from starlette.datastructures import UploadFile

from quorate.client.draft import Draft
from quorate.client.drafting import bytecode
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import QUORUM, AskedLimits, Fitted
from quorate.client.drafting.input_sources import is_contract
from quorate.client.drafting.request_to_job import SUFFIXES, RunRequest, builder_of, refuse_script_options
from quorate.client.formatting.units import money
from quorate.client.proofs.arguments import named_texts
from quorate.dashboard.page import Elsewhere, Headline, Page, PageRequest
from quorate.errors import ContradictoryOptions, InvalidField, PolicyRefused, QuorateError, UnaffordableJob, UserError
from quorate.model.buying import NOW
from quorate.model.demands import ProofMethod
from quorate.model.units import MIB, MicroCredits
from quorate.model.views import Quote
from quorate.model.workspace import path_fault
from quorate.privacy.tiers import TIERS, tier_called
from quorate.verify.methods import METHODS, chosen, method_named

NOTHING_YET = Headline("plain", "Choose a program to see its price", "Nothing is paid until you send the job.")
LIMITS = {
    "fuel": ("fuel", 1),
    "memory_bytes": ("memory-mib", MIB),
    "run_ms": ("run-seconds", 1000),
    "output_bytes": ("output-kib", 1024),
}
"""The field of the form and its unit for each limit."""


async def show(request: PageRequest) -> Page:
    return _page(NOTHING_YET)


def _page(headline: Headline, **quoted: object) -> Page:
    facts = {"tiers": TIERS, "methods": METHODS, "suffixes": (*SUFFIXES, ".mhb"), "quote": None, **quoted}
    return Page("submit", headline, facts, again_s=0)


async def quote(request: PageRequest) -> Page:
    if not request.files("program"):
        return _page(NOTHING_YET)
    notes: list[str] = []
    try:
        draft, found = await _fitted(request, notes)
    except UserError as fault:
        return _page(Headline("bad", "This job cannot be sent", str(fault)))
    headline = price_headline(draft, _most(found))
    return _page(headline, quote=found, most=_most(found), notes=notes, key=secrets.token_hex(16))


def price_headline(draft: Draft, most_micro: int) -> Headline:
    if draft.is_here:
        return Headline("good", "Your own node runs this, free", "It reads input and result. Nobody checks the result.")
    readers = draft.tier.words.note.format(providers="the providers that run it")
    return Headline("good", f"This costs at most {money(most_micro)}", f"Input and result: {readers}.")


async def send(request: PageRequest) -> Elsewhere:
    """Each quote has a key of its own, so a second click starts no second job."""
    agreed, key = request.number("agreed"), request.text("key")
    if agreed is None or not key:
        raise InvalidField("you have not seen one", field="quote", fix="wait for the price, then send the job")
    draft, found = await _fitted(request, [])
    if _most(found) > agreed:
        said = f"it has risen to {money(_most(found))}"
        raise UnaffordableJob(said, field="price", limit=money(agreed), fix="ask for the price again")
    bounded = replace(draft, budget_micro=MicroCredits(max(1, found.escrow_micro - found.bond_micro)))
    return Elsewhere(f"/jobs/{await request.client.submit(bounded, key)}")


def _most(found: Quote) -> int:
    return found.most_micro + found.attempts_micro


async def _fitted(request: PageRequest, notes: list[str]) -> Fitted:
    fitted = await request.client.fit(await asyncio.to_thread(_draft, request, notes))
    if fitted.quote.error:
        said = "; ".join((fitted.quote.detail, *fitted.quote.removed[:3]))
        raise PolicyRefused(said, field="providers", fix="lower a limit, or choose fewer providers")
    return fitted


def _draft(page_request: PageRequest, notes: list[str]) -> Draft:
    """Compilers and the reader of scripts need files. They get them in a folder that only this user can open."""
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        try:
            request = replace(
                _request(page_request, Path(folder)), note=lambda line: notes.append(line.replace(f"{folder}/", ""))
            )
            builder = _builder(request, is_proved=method_named(page_request.text("proof")).is_proved)
        except QuorateError as fault:
            fault.message, fault.field = (text.replace(f"{folder}/", "") for text in (fault.message, fault.field))
            raise
    if (tier := tier_called(page_request.text("privacy"))).step_ms:
        builder.privacy(*tier.privacy)
    _give_proof(builder, page_request)
    builder.privacy(*tier_called(page_request.text("privacy")).privacy)
    if allowed := page_request.text("allow"):
        builder.allow(allowed)
    builder.buy(page_request.text("buy") or NOW)
    if name := page_request.text("name"):
        builder.name(name)
    return replace(builder.build(), name=Path(request.program).name)


def _builder(request: RunRequest, *, is_proved: bool) -> Builder:
    """The arguments of a contract are its function, and then NAME=VALUE for each parameter."""
    path, (function, *words) = Path(request.program), request.arguments or ("",)
    if not (is_proved or is_contract(path)):
        return builder_of(request)
    refuse_script_options(request.needed, None)
    if is_proved:
        bytecode.require_kind_with_proofs(path, function)
        if not request.public:
            raise ContradictoryOptions("a proof shows the arguments", field="privacy", fix="choose the privacy none")
    if request.files or any(request.inputs):
        raise ContradictoryOptions("a function of bytecode reads only its arguments", field="file", fix="leave it out")
    builder = Builder().bytecode(path, function, named_texts(words, "arg"), public=request.public)
    return builder.everyday(request.limits)


def _request(request: PageRequest, folder: Path) -> RunRequest:
    tier = tier_called(request.text("privacy"))
    if tier.is_joint:
        said = "a script for shares runs on this machine with your rights, so no page starts it"
        raise PolicyRefused(said, field="privacy", fix="quorate run SCRIPT --file TABLE --privacy shares")
    if tier.is_split:
        fix = f"quorate run MODEL.onnx --input FILE --privacy {tier.name}"
        raise PolicyRefused("this page cannot cut and test a model", field="privacy", fix=fix)
    if len(programs := request.files("program")) != 1:
        raise InvalidField(f"{len(programs)} are chosen", field="program", limit="1", fix="choose one file")
    try:
        arguments = shlex.split(request.text("arguments"))
    except ValueError as fault:
        raise InvalidField(str(fault), field="arguments", fix="write them as in a shell") from None
    limits = {
        limit: count * unit for limit, (name, unit) in LIMITS.items() if (count := request.number(name)) is not None
    }
    return RunRequest(
        program=_saved(programs[0], folder),
        arguments=arguments,
        files=[f"{file.filename}={_saved(file, folder)}" for file in request.files("file")],
        inputs=[b"".join(file.file.read() for file in request.files("input"))],
        public=not tier.wraps_keys,
        limits=AskedLimits(**limits),
        is_uploaded=True,
        needed="skip" if request.text("skip-missing") else "ask",
    )


def _saved(upload: UploadFile, folder: Path) -> Path:
    name = upload.filename or ""
    if "/" in name or "=" in name or path_fault(name):
        raise InvalidField(f"{name[:80]!r} cannot name a file of a job", field="file", fix="rename it")
    try:
        with (folder / name).open("xb") as file:
            shutil.copyfileobj(upload.file, file)
    except OSError as fault:
        raise InvalidField(f"{name[:80]}: {fault.strerror}", field="file", fix="choose each file once") from None
    return folder / name


def _give_proof(builder: Builder, request: PageRequest) -> None:
    if not request.text("proof") and request.number("replication") is None:
        return  # the builder knows whether providers can vote on this program
    method, replicas = request.text("proof") or QUORUM.method, request.number("replication")
    if (method, replicas) == (QUORUM.method, None):
        builder.proof(QUORUM.method)  # `Client.fit` chooses how many
        return
    proof = chosen(cast(ProofMethod, method), replicas)
    builder.replication(proof.replicas).proof(proof.method)
