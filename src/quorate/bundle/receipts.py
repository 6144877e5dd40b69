"""Checks that a bundle's files are exactly what the members of a receipt's job ran and voted on."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from quorate.bundle.format import INPUTS, STDOUT, WHEELS, NativeRuntime, ReceiptFile, Recipe, decode_document
from quorate.bundle.job_values import build_input, build_lock, describe_result_tree, find_runtime
from quorate.bundle.reader import Bundle
from quorate.crypto.commitments import salted
from quorate.crypto.data_sealing import DataCipher
from quorate.crypto.digests import blob_digest
from quorate.errors import BadBundle, OtherVersion, QuorateError
from quorate.execute.kinds import kind_of
from quorate.model.job import INPUT_BYTES_MAX, Job, JobCore
from quorate.model.job_parts.dataset import CHUNK_BYTES, DataFile, DataSet
from quorate.model.locks.wheel_lock import is_wheel
from quorate.model.outcome import Receipt
from quorate.model.program import GIVEN
from quorate.model.runs.large_files import LARGE_RESULTS_FILE, LargeFile, LargeFiles
from quorate.model.runs.output import Output
from quorate.model.runs.workspace import PACKAGES, RUN_INPUT, RunFile
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.units import Digest
from quorate.privacy.tiers import tier_of
from quorate.receipt.parsed_receipt import ParsedReceipt
from quorate.receipt.verify import ReceiptCheck, check, check_result, from_json

RUN_RECORD = PACKAGES + "record"
"""The result file in which Quorate's launcher records what the script needed but lacked. The vote covers it too."""


def read_receipt(bundle: Bundle, name: str) -> tuple[Receipt, ReceiptFile]:
    """Decode the receipt in the bundle's file `name`, and return it with the document that holds it.

    Raises BadBundle, or OtherVersion for a receipt of a newer release.
    """
    file = decode_document(bundle.read(name), ReceiptFile, name)
    try:
        from_json(file.receipt)  # Raises OtherVersion for a newer release's receipt.
        return decode(file.receipt, Receipt), file
    except OtherVersion:
        raise
    except QuorateError as error:
        raise BadBundle(f"the file holds no receipt: {error.message}", field=name) from None


def check_receipt(bundle: Bundle, name: str, network: Digest | None) -> ReceiptCheck:
    """Verify a job's receipt in a bundle, check that it is about the bundle's files, and return the report on it.

    `name` is the path of the file within the bundle. `network` is the network id that the reader trusts. Raises
    BadBundle, or OtherVersion for a newer release's receipt.
    """
    receipt, file = read_receipt(bundle, name)
    parsed = ParsedReceipt(receipt)
    # A bundle may hold receipts of several networks. Those of other networks stay `unauthenticated`.
    report = check(receipt, network=network if parsed.network == network else None)
    if report.outcome == "invalid":
        raise BadBundle(f"the file has an invalid receipt: {report.line.partition('INVALID: ')[2]}", field=name)
    if not (report.steps and report.accepted and receipt.verdict.accepted):
        raise BadBundle(
            "the file has a receipt without a result that providers agreed on, so it cannot confirm the bundle",
            field=name,
        )
    if difference := _compare_terms(bundle, parsed.job.core) or _compare_files(bundle, parsed, file):
        raise BadBundle(f"the file has the receipt of a job with {difference}", field=name)
    return report


def list_untied_inputs(bundle: Bundle, name: str) -> set[str]:
    """Return the paths of a bundle's large inputs that cannot be compared with the receipt in its file `name`.

    A data set is encrypted as a whole, so if one of its files is absent, none of them can be compared.
    """
    sets = decode_document(bundle.read(name), ReceiptFile, name).data_sets
    return {path for data in sets if not _has_all_inputs(bundle, data.paths) for path in data.paths}


def is_content_of(data: DataSet, blocks: Iterable[bytes]) -> bool:
    """Return whether encrypting `blocks`, the bytes of the data set's files in order, gives the set's chunks."""
    cipher = DataCipher(data.key, data.size_bytes)
    sealed = (cipher.seal_chunk(number, chunk) for number, chunk in enumerate(_join_chunks(blocks)))
    return tuple(map(blob_digest, sealed)) == data.chunks


def _join_chunks(blocks: Iterable[bytes]) -> Iterator[bytes]:
    """Regroup blocks of any size into the chunks in which a data set is encrypted."""
    pending = bytearray()
    for block in blocks:
        pending += block
        while len(pending) >= CHUNK_BYTES:
            yield bytes(pending[:CHUNK_BYTES])
            del pending[:CHUNK_BYTES]
    if pending:
        yield bytes(pending)


def _has_all_inputs(bundle: Bundle, paths: Iterable[str]) -> bool:
    """Return whether the large input files with these paths are all present in the directory beside the bundle."""
    return all(INPUTS + path in bundle.large_copies for path in paths)


def _compare_terms(bundle: Bundle, core: JobCore) -> str:
    """Return a phrase for how a job's program, limits, inputs or clock differ from the recipe, or else ""."""
    recipe = bundle.recipe
    program = core.program  # `given` is what it may use, such as the clock and files. `GIVEN` is the full list.
    limits = bundle.recipe.limits
    is_plain = core.elements == 1 and not core.arguments and core.input_media == RUN_INPUT
    if not is_plain or program.given != GIVEN or recipe.withheld:
        return "other inputs"
    seen = (core.limits.memory_bytes, core.resources.cpu_cores, core.resources.storage_bytes)
    if seen != (limits.memory_bytes, limits.cores, limits.storage_bytes):
        return "other limits"
    if not isinstance(recipe.runtime, NativeRuntime):
        if core.started_ms != recipe.clock_ms:
            return "another clock"
        return "" if program == find_runtime(recipe.runtime).program else "another runtime"
    edition = recipe.runtime.edition
    if not kind_of(program).has_wheels or program.entry not in (edition, f"{edition} amd", f"{edition} intel"):
        return "another runtime"
    if program.digest != blob_digest(encode(build_lock(recipe.runtime))):
        return "other packages"
    if not program.dependencies:
        return ""
    # A dependency that is not a wheel becomes a file of the job, which the bundle would not show.
    wheels = (wheel for wheel in recipe.carried_wheels if wheel.size_bytes <= INPUT_BYTES_MAX)
    contents = (bundle.read(WHEELS + wheel.file_name) for wheel in wheels)
    carried = {blob_digest(content) for content in contents if is_wheel(content)}
    return "" if carried.issuperset(program.dependencies) else "further files"


def _compare_files(bundle: Bundle, parsed: ParsedReceipt, file: ReceiptFile) -> str:
    """Return a phrase for how the job's inputs or outputs differ from the bundle's files, or an empty string.

    `parsed` is the job's receipt. `file` is the bundle's document with the salt and the keys that the comparison needs.
    """
    sets = _build_data_sets(bundle.recipe, file)
    if sets is None or not _is_input_of(bundle, parsed.job, file, sets):
        return "another script, other inputs or other settings"
    if not _is_output_of(bundle, parsed.receipt, file):
        return "other outputs"
    for data in sets:
        paths = [one.path for one in data.files]
        blocks = (block for path in paths for block in bundle.large_copies[INPUTS + path].read_blocks())
        if _has_all_inputs(bundle, paths) and not is_content_of(data, blocks):
            return "other large inputs"
    return ""


def _build_data_sets(recipe: Recipe, file: ReceiptFile) -> tuple[DataSet, ...] | None:
    """Rebuild a job's data sets (its large inputs) from a bundle's receipt file and its recipe.

    Return None unless they are valid, and contain each large input exactly once.
    """
    sizes = {one.path: one.size_bytes or 0 for one in recipe.large_inputs}
    if sorted(path for data in file.data_sets for path in data.paths) != sorted(sizes):
        return None
    try:
        return tuple(
            DataSet(
                key=bytes.fromhex(data.key),
                files=tuple(DataFile(path, sizes[path]) for path in data.paths),
                chunks=tuple(Digest(bytes.fromhex(chunk)) for chunk in data.chunks),
            )
            for data in file.data_sets
        )
    except QuorateError:
        return None


def _is_input_of(bundle: Bundle, job: Job, file: ReceiptFile, sets: tuple[DataSet, ...]) -> bool:
    """Return whether the bundle's files, with the salt in `file`, rebuild exactly the job's committed input. The
    commitment has a salt only if the job's privacy tier encrypts the input (`wraps_keys`)."""
    recipe = bundle.recipe
    if recipe.stdin.size_bytes + sum(one.size_bytes or 0 for one in recipe.zipped_inputs) > INPUT_BYTES_MAX:
        return False
    if [use.size_bytes for use in job.core.data] != [data.size_bytes for data in sets]:
        return False
    given = build_input(recipe, bundle.read_inputs(), bundle.read_stdin(), job.core.started_ms, sets)
    if (plain := _encode_within_limit(given)) is None:
        return False
    if not tier_of(job.core).wraps_keys:
        return not (file.salt or file.out_key) and blob_digest(plain) == job.input_digest
    return salted(file.salt, plain) == job.salted


def _is_output_of(bundle: Bundle, receipt: Receipt, file: ReceiptFile) -> bool:
    """Return whether the bundle's outputs, with the key and record in `file`, rebuild the voted result."""
    outcome = bundle.outcome
    size_bytes = outcome.stdout.size_bytes + sum(output.size_bytes or 0 for output in outcome.zipped_files)
    if outcome.withheld or size_bytes > Output.size_max:
        return False
    # These two files are added below. An output of the same name would be replaced, and so escape the comparison.
    if any(output.path in (RUN_RECORD, LARGE_RESULTS_FILE) for output in outcome.files):
        return False
    files = bundle.read_outputs()
    if large := [
        LargeFile(output.path, output.size_bytes or 0, bytes.fromhex(output.sha256))
        for output in outcome.files
        if output.beside
    ]:
        files[LARGE_RESULTS_FILE] = _encode_within_limit(LargeFiles(tuple(large))) or b""
    files |= {RUN_RECORD: file.run_record} if file.run_record else {}
    ordered = tuple(RunFile(path, files[path]) for path in sorted(files))
    plain = _encode_within_limit(Output(outcome.status, outcome.exit_code, bundle.read(STDOUT), ordered))
    try:
        check_result(receipt, plain or b"", file.out_key)
        has_its_tree = not bundle.recipe.tree or outcome.tree == describe_result_tree(file.run_record)
    except QuorateError:
        return False
    return plain is not None and has_its_tree


def _encode_within_limit(value: Value) -> bytes | None:
    """Return the canonical encoding of a value, or None if it exceeds the limits of its type."""
    try:
        return encode(value)
    except QuorateError:
        return None
