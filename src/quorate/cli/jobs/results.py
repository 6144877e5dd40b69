"""`quorate result` and `receipt`: fetch what a job produced. A *ticket* records a run with --on or --slurm."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

from cyclopts import Parameter

from quorate import errors
from quorate.cli.hosts.tickets import find_ticket
from quorate.cli.jobs.job_ids import (
    JobArgument,
    OfPrivacy,
    batch_named,
    job_named,
    warn_of_copy,
    with_sender,
)
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import JOB_END_ERRORS, LOOKUP_ERRORS, SYSTEM_ERRORS, epilogue
from quorate.cli.options.job_options import ResultOptions
from quorate.cli.terminal import render
from quorate.cli.terminal.default_names import RECEIPT, read_signed_job, require_same_subject
from quorate.cli.terminal.output_files import require_place, write_whole
from quorate.client.user_text.user_warnings import build_refutation_field, warn_if_refuted

if TYPE_CHECKING:
    from quorate.cli.jobs.result_output import Destination
    from quorate.client.client import Client
    from quorate.client.records.run_record_check import RunRecord
    from quorate.model.outcome import Receipt
    from quorate.model.responses.views import JobView

Loss = Literal[
    "c-locale", "known-seed", "lost-files", "missing-packages", "no-network", "simulated-clock", "unsent-variables"
]


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class LaterResultOptions(ResultOptions):
    """The options of `quorate result`. A command that starts a job has the first two among the job's options."""

    skip_missing: bool = False
    """Accept the result even if the script looked for files that you have but did not send."""
    allow: tuple[Loss, ...] = ()
    """Accept the result in spite of this, as for `quorate run`. Repeatable."""
    partial: bool = False
    """For a chain that has not ended: save its last agreed state in segment-N/, below unfinished-ID/ or --out."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class EvmOptions:
    """The options of `receipt` for EVM contracts."""

    evm: bool = False
    """Write receipt.evm.json for an EVM contract, and the source of that contract. This works for a public job, within
    a day of its settlement. It trusts the ledger's signers, and is not post-quantum."""
    refuted: bool = False
    """With --evm: write refutation.evm.json, which tells the contract that a jury has refuted the job. If you pass the
    complete job id, it can be anyone's job."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class ExportOptions:
    """The options of `receipt` for a bundle."""

    bundle: Path | None = None
    """Instead, write a zip with the receipt and the job's script, files and results, all unencrypted. Anyone can
    verify that the providers voted on exactly these, and can rerun it."""
    disclose: tuple[str, ...] = ()
    """With --bundle: publish this data file or directory of the job. Repeatable."""
    allow: tuple[Literal["secret-argument", "known-seed"], ...] = ()
    """With --bundle: publish an argument that looks like a password, or the seed of a job that drew secrets."""


LATER_AS_USUAL = LaterResultOptions()
NO_EVM = EvmOptions()
NO_EXPORT = ExportOptions()
RESULT_PAGE = epilogue(
    "quorate result > counts.txt\nquorate result 3fa41b2c --out results",
    *LOOKUP_ERRORS,
    errors.NotFinished,
    errors.MissingKey,
    errors.WrongKey,
    errors.ResultGone,
    *JOB_END_ERRORS,
    *SYSTEM_ERRORS,
)
RECEIPT_PAGE = epilogue(
    "quorate receipt 3fa41b2c --out receipt.json\nquorate verify receipt.json\n"
    "quorate receipt 3fa41b2c --bundle study.zip\nquorate receipt 3fa41b2c --evm",
    *LOOKUP_ERRORS,
    errors.NotFinished,
    errors.NeverSettled,
    errors.AlreadyRefuted,
    errors.ResultGone,
    errors.DiskFull,
    *SYSTEM_ERRORS,
)


def result(
    job: JobArgument = None,
    *,
    result_options: LaterResultOptions = LATER_AS_USUAL,
    sealed: bool = False,
    decrypt: bool = False,
    privacy: OfPrivacy = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Print the output of a job, and save its files.

    Parameters
    ----------
    sealed
        Decrypt nothing, and list the sealed (encrypted) copies of the result at your node.
    decrypt
        Decrypt the result. This is already the default without --sealed.
    """
    from quorate.cli.jobs.result_output import write_result

    if ticket := find_ticket(job, privacy):
        from quorate.cli.hosts import following

        if sealed or result_options != LaterResultOptions(out=result_options.out):
            message = "a run with --on or --slurm takes none of --sealed, --exit-code, --skip-missing and --allow here"
            raise errors.ContradictoryOptions(message, field="job", fix="omit that option")
        return following.save_result(ticket, result_options.out, is_json=output.json)
    batch = batch_named(job) if job or not (sealed or privacy) else None
    if batch:
        from quorate.cli.jobs import batch_commands

        if agreed := batch_commands.find_agreed_copy(batch):
            job, batch = agreed, None
    if batch:
        if batch.read_order().checkpoint_exit_code:
            from quorate.cli.jobs.chain_results import show_result

            if sealed or privacy or result_options.skip_missing or result_options.allow:
                message = "the result of a chain takes no other options than --out, --partial, --exit-code and --json"
                raise errors.ContradictoryOptions(message, field="job", fix="omit that option")
            return show_result(
                batch, _choose_destination(result_options), output, accepts_partial=result_options.partial
            )
        if sealed or privacy or result_options != LATER_AS_USUAL:
            message = (
                "a batch saves its results where quorate submit was told to, and takes no other option than --json"
            )
            raise errors.ContradictoryOptions(message, field="job", fix="omit that option")
        return batch_commands.show_result(batch, is_json=output.json)
    if result_options.partial:
        raise errors.ContradictoryOptions("--partial needs a chain", field="partial", fix="pass the id of a chain")
    if sealed and (decrypt or result_options != LATER_AS_USUAL):
        message = "--sealed cannot be used with --out, --exit-code, --skip-missing, --allow or --decrypt"
        raise errors.ContradictoryOptions(message, field="sealed", fix="omit --sealed")
    where = _choose_destination(result_options)

    async def work(client: Client) -> int:
        view = await job_named(client, job, privacy)
        if sealed:
            return await _print_sealed(view, output)
        if batch is None:
            warn_of_copy(view)
        if job is None:
            _note_owning_batch(view.job)
        origin = client.origin_of(view.job)
        if origin and origin.is_project and result_options.out is None:
            message = "the job ran a project, whose later runs would take files from this command for inputs"
            raise errors.InvalidField(message, field="out", fix="pass --out a directory outside the project")
        return await write_result(client, view, where, output)

    return with_sender(job, work)


def _choose_destination(options: LaterResultOptions) -> Destination:
    from quorate.cli.jobs.result_output import destination

    where = destination(options.out)._replace(exit_code=options.exit_code)
    return where._replace(review=lambda record, parts: _require_complete(record, options))


def _require_complete(record: RunRecord, options: LaterResultOptions) -> None:
    record.accept(options.allow, skips_missing=options.skip_missing)
    record.require_complete(None)
    if error := record.lack_error("start it again with what it lacked", "accept the result: add --skip-missing"):
        raise error


def _note_owning_batch(job: str) -> None:
    """Say so if the newest job is only one run of a batch, which the user probably meant."""
    from quorate.client.batches.records import list_batches  # slow import

    if batch := next((batch for batch in list_batches() if batch.select_jobs([job])), None):
        render.note_field("note", f"your newest job is one run of a batch; for all, run quorate result {batch.id}")


async def _print_sealed(view: JobView, output: OutputOptions) -> int:
    """List the sealed copies of a result. This decrypts nothing and needs no key."""
    from quorate.cli.jobs.sealed_copies import sealed_copies

    if view.is_public:
        raise errors.InvalidField(
            "the job is public, so its result has no sealed copies to list", field="sealed", fix="omit --sealed"
        )
    copies = await sealed_copies(view.job)
    warn_if_refuted(view)
    if output.json:
        render.say_json({"job": view.job, "sealed": True, "copies": copies} | build_refutation_field(view.refuted_by))
        return 0
    render.say(f"sealed result, {render.plural(len(copies), 'copy')} at your node:")
    rows = [(render.short(copy["member"]), copy["blob"], render.size(copy["bytes"])) for copy in copies]
    render.say_table(("member", "blob (BLAKE3)", "size"), rows)
    render.note(f"to decrypt it: quorate result {render.short(view.job)}")
    return 0


def receipt(
    job: JobArgument = None,
    *,
    out: Annotated[Path | None, Parameter(allow_leading_hyphen=True)] = None,
    export: ExportOptions = NO_EXPORT,
    for_evm: EvmOptions = NO_EVM,
    privacy: OfPrivacy = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Save the receipt of a job, which anyone can verify.

    A receipt is the signed record of who ran the job, how they voted and what was paid. `quorate verify` checks it
    offline.

    For a job with --proof stark, the proof is written beside it: receipt.proof for receipt.json. Pass on both files.
    For a native job, the package list is written beside it as receipt.packages.

    A chain of --checkpoint-exit-code has one receipt for all its segments. For a batch, --out is a directory (default:
    receipts), which gets one for each run.

    Parameters
    ----------
    out
        The file to write, or - for standard output (default: receipt.json, unless that is about another job). A
            receipt contains no secret.
    """
    evm = for_evm.evm
    refuted = for_evm.refuted
    if refuted and not evm:
        raise errors.ContradictoryOptions("--refuted needs --evm", field="refuted", fix="add --evm")
    if (export.disclose or export.allow) and not export.bundle:
        field = "disclose" if export.disclose else "allow"
        raise errors.ContradictoryOptions(f"--{field} needs --bundle", field=field, fix="add --bundle FILE")
    if export.bundle:
        if out or evm:
            raise errors.ContradictoryOptions(
                "--bundle cannot be used with --out or --evm", field="bundle", fix="pass only one of them"
            )
        from quorate.cli.jobs.bundle_making import export_job

        return export_job(job, export.bundle, export.disclose, export.allow, privacy, output)
    batch = None if evm or privacy else batch_named(job)
    if batch and batch.read_order().checkpoint_exit_code:
        from quorate.cli.jobs.chain_results import write_receipts

        return write_receipts(batch, out, output)
    if batch:
        from quorate.cli.jobs.batch_receipts import write_job_receipts

        return write_job_receipts(batch, out, output)
    if not evm:
        return _write_receipt(job, out, privacy, output)
    from quorate.cli.jobs.evm import write_for_evm

    async def work(client: Client) -> int:
        named = job if refuted and job and privacy is None else (await job_named(client, job, privacy)).job
        return await write_for_evm(client, named, out, output, refuted=refuted)

    return with_sender(job, work)


def _write_receipt(job: str | None, named: Path | None, privacy: str | None, output: OutputOptions) -> int:
    from quorate.receipt.verify import to_json

    out = named or RECEIPT

    async def work(client: Client) -> int:
        view = await job_named(client, job, privacy)
        data = to_json(found := await client.receipt(view.job))
        warn_if_refuted(view)
        if str(out) == "-":
            render.say_bytes(data)
            if found.proved:
                render.note("the receipt needs its proof, which is written only beside a file: pass --out receipt.json")
            return 0
        if not named:
            require_same_subject(out, data, read_signed_job)
        proof = await _write_proof(client, view.job, out) if found.proved else None
        write_whole(out, data, secret=False)
        packages = await _write_lock(client, found, out)
        if output.json:
            facts = {"job": view.job, "receipt": str(out), "bytes": len(data), "settled": view.settled}
            facts |= build_refutation_field(view.refuted_by)
            facts |= {"packages": str(packages)} if packages else {}
            render.say_json(facts | ({"proof": str(proof)} if proof else {}))
            return 0
        render.say(f"wrote {out}, {render.size(len(data))}")
        for beside in filter(None, (proof, packages)):
            render.say(f"wrote {beside}, {render.size(beside.stat().st_size)}; keep it beside the receipt")
        if not view.settled:
            render.note("the job is not settled yet: repeat the command later for a receipt that shows the payment")
        render.note(f"next: quorate verify {out}")
        return 0

    return with_sender(job, work)


async def _write_lock(client: Client, receipt: Receipt, receipt_file: Path) -> Path | None:
    """Write the list of a native job's packages beside its receipt. The receipt is valid without that list."""
    from quorate.bundle.plain_receipts import LOCK_SUFFIX, lock_beside
    from quorate.crypto.digests import blob_digest
    from quorate.model.outcome import Receipt
    from quorate.receipt.parsed_receipt import ParsedReceipt
    from quorate.receipt.runtime_and_packages import needs_lock

    if not isinstance(receipt, Receipt):  # release 0.1.0 had no native jobs
        return None
    program = ParsedReceipt(receipt).job.core.program
    if not needs_lock(program.kind, program.digest):
        return None
    try:
        # Reject links too: /dev/stdout is a link that may point to a regular file.
        if receipt_file.suffix.lower() == LOCK_SUFFIX or receipt_file.is_symlink() or not receipt_file.is_file():
            raise errors.InvalidField(
                f"the package list cannot be stored beside {receipt_file}", fix="pass --out receipt.json"
            )
        lock = await client.api.get(program.digest)
        if blob_digest(lock) != program.digest:
            raise errors.UnknownBlob(
                "your node returned a package list that differs from the one that the job specifies",
                fix="report this to the operator of your node, which is faulty or dishonest",
            )
        write_whole(path := lock_beside(receipt_file), lock, secret=False)
    except errors.QuorateError as error:
        render.note(f"note: the list of the job's packages was not written, so verify cannot name them: {error}")
        return None
    return path


async def _write_proof(client: Client, job: str, receipt_file: Path) -> Path:
    from quorate.files.proof_files import PROOF_SUFFIX, proof_beside

    if receipt_file.suffix.lower() == PROOF_SUFFIX:
        raise errors.InvalidField(
            f"--out cannot end with {PROOF_SUFFIX}, because the job's proof is written under that name",
            field="out",
            fix="pass --out a name that ends with .json",
        )
    require_place(receipt_file)
    write_whole(path := proof_beside(receipt_file), await client.proof(job), secret=False)
    return path
