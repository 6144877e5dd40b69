"""An export's manifest lists every other file's SHA-256. The log's key signs it, so a changed file can be named."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Literal, NamedTuple

import msgspec

from quorate.errors import BadExport, BadText, QuorateError
from quorate.model.units import MIB
from quorate.products.clauses.audit import long_term_signature
from quorate.products.clauses.audit.signed_checkpoints import NoteSigner, log_point
from quorate.products.clauses.rules.log_entries import FileName, file_name
from quorate.receipt.newer_releases import refuse_newer_file
from quorate.texts.signed import read_signed, signers_of
from quorate.texts.strict_parsers import json_bytes, read_json, typed

MANIFEST, SIGNATURE, SEAL = "manifest.json", "manifest.sig", "archive.sig"
MANIFEST_TYPE = "application/vnd.quorate.export+json"
_AGAIN = "ask for a new export"


class ListedFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A file in the manifest. `what` is a description for people, which no check reads."""

    sha256: FileName
    what: str


class Manifest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The manifest of an export. `archive_key` is the public key of its long-term signature (`SEAL`), or empty."""

    format: Literal["quorate export 1"] = "quorate export 1"
    network: FileName
    case: FileName
    archive_key: Annotated[str, msgspec.Meta(pattern=r"^([0-9a-f]{64})?\Z")] = ""
    files: dict[str, ListedFile] = {}


class Contents(NamedTuple):
    """The verified files of an export, and the `key` of the log that signed its manifest."""

    manifest: Manifest
    key: str
    files: dict[str, bytes]


class Changed(Exception):
    """A file of the zip is not the one that was signed. The argument is its name."""


def with_manifest(
    head: Manifest, files: Mapping[str, tuple[bytes, str]], signer: NoteSigner, archive_secret: bytes = b""
) -> dict[str, bytes]:
    """Return all files of the zip, with a signed manifest. `files` maps each path to content and description."""
    listed = {path: ListedFile(file_name(content), what) for path, (content, what) in files.items()}
    whole = msgspec.structs.replace(head, files=listed, archive_key=long_term_signature.public_of(archive_secret).hex())
    signed = {MANIFEST: msgspec.json.format(json_bytes(whole), indent=1) + b"\n"}
    if archive_secret:
        signed[SEAL] = long_term_signature.seal_of(archive_secret, signed[MANIFEST])
    digests = json_bytes({path: file_name(content) for path, content in signed.items()})
    contents = {path: content for path, (content, _) in files.items()}
    return contents | signed | {SIGNATURE: signer.envelope(MANIFEST_TYPE, digests).to_bytes()}


def contents_of(files: Mapping[str, bytes | None]) -> Contents:
    """Verify the files, but not who signed them. Raise Changed, OtherVersion, or BadExport (missing or extra file)."""
    try:
        key, digests = opened_envelope(_require_file(files, SIGNATURE), MANIFEST_TYPE)
        signed = typed(read_json(digests, SIGNATURE), dict[str, FileName], SIGNATURE)
    except BadExport:
        raise
    except QuorateError:
        refuse_newer_file(files.get(MANIFEST) or b"")  # a newer format may be signed in another way
        raise Changed(SIGNATURE) from None
    text = _verify_file(files, MANIFEST, signed.get(MANIFEST, ""))
    refuse_newer_file(text)
    manifest = typed(read_json(text, MANIFEST, BadExport, 8 * MIB), Manifest, MANIFEST, BadExport)
    expected = {path: listed.sha256 for path, listed in manifest.files.items()} | {MANIFEST: file_name(text)}
    if manifest.archive_key:
        expected[SEAL] = signed.get(SEAL, "")
    if extra := files.keys() - expected.keys() - {SIGNATURE}:
        raise BadExport("the exported zip contains a file that is not in the manifest", field=min(extra), fix=_AGAIN)
    return Contents(manifest, key, {path: _verify_file(files, path, expected[path]) for path in sorted(expected)})


def opened_envelope(data: bytes, payload_type: str) -> tuple[str, bytes]:
    """Return the signing log's key and the payload. Raise a QuorateError unless the envelope is canonical."""
    text = read_signed(data, payload_type)
    if text.to_bytes() != data or len(text.signatures) != 1 or text.signatures[0].key:
        raise BadText(
            "the export's signed envelope is not in canonical form (the exact bytes that Quorate writes)",
            field="envelope",
        )
    (key,) = signers_of(text, lambda key: (log_point(key),))
    return key, text.payload


def _require_file(files: Mapping[str, bytes | None], path: str) -> bytes:
    if path not in files:
        raise BadExport(
            "the case export is incomplete: a required file is missing from the zip",
            field=ascii(path[:120])[1:-1],
            fix=_AGAIN,
        )
    if (content := files[path]) is None:
        raise Changed(path)
    return content


def _verify_file(files: Mapping[str, bytes | None], path: str, sha256: str) -> bytes:
    if file_name(content := _require_file(files, path)) != sha256:
        raise Changed(path)
    return content
