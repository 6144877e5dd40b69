"""Signed checkpoints of a log, in the formats of C2SP: signed-note, tlog-checkpoint and tlog-cosignature.

A note is a text, an empty line, and one line for each signature. The log signs the text itself. A witness signs the
text together with a time. These formats have no hybrid (classical plus post-quantum) keys, so logs and witnesses have
an Ed25519 key for this use alone. Signatures of other keys and types, such as ML-DSA-44, are ignored.
"""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from nacl.bindings import crypto_core_ed25519_is_valid_point
from nacl.exceptions import BadSignatureError
from nacl.signing import SigningKey, VerifyKey

from quorate.crypto.merkle import SHA256, folded, has_grown
from quorate.errors import BadSignature, BrokenLog, InvalidField, LogForked
from quorate.texts.signed import SignedText, TextSignature

NOTE_BYTES_MAX = 128 * 1024
"""The format requires a reader to accept 16 signatures, and a post-quantum one has up to 5 kB before base64."""
_LOG, _WITNESS = b"\x01", b"\x04"
_NAME = r"[!-*,-~]{1,200}"  # no space and no plus
_BASE64 = r"[A-Za-z0-9+/]+={0,2}"
_KEY = re.compile(rf"({_NAME})\+[0-9a-f]{{8}}\+([A-Za-z0-9+/]{{44}})")
_TEXT = re.compile(rf"({_NAME})\n(0|[1-9][0-9]{{0,17}})\n([A-Za-z0-9+/]{{43}}=)\n")
_LINE = re.compile(rf"\u2014 ([^\s+\0-\x1f\udc80-\udcff]+) ({_BASE64})\n")  # others may name a key in any valid UTF-8


class TreeHead(NamedTuple):
    """The content of a checkpoint: the log named `origin` had `size` entries and this root."""

    origin: str
    size: int
    root: bytes

    def text(self) -> bytes:
        return f"{self.origin}\n{self.size}\n{_base64(self.root)}\n".encode()


class NoteSigner:
    """The signing key of a log, or of a witness if `witness` is set. `key` is its public key in C2SP's text form."""

    def __init__(self, name: str, seed: bytes, *, witness: bool = False) -> None:
        if not re.fullmatch(_NAME, name):
            raise InvalidField(
                f"{name[:60]!r} is not a valid name for a signing key",
                field="name",
                limit="1 to 200 ASCII characters, without space and +",
            )
        self.name = name
        self._private = SigningKey(seed)
        self._public = _PublicKey(name, _WITNESS if witness else _LOG, bytes(self._private.verify_key))
        self.key = self._public.text()

    def checkpoint(self, head: TreeHead) -> bytes:
        """Return the log's signed note for `head`."""
        return head.text() + b"\n" + self._line(_LOG, b"", head.text())

    def cosignature(self, head: TreeHead, at_s: int) -> bytes:
        """Return a witness's signature line, which attests that it knew no other history of the log at `at_s`."""
        return self._line(_WITNESS, at_s.to_bytes(8, "big"), _cosigned_text(head, at_s))

    def envelope(self, payload_type: str, payload: bytes) -> SignedText:
        """Return a DSSE envelope. The signed bytes cannot pass for a note, because their first line has a space."""
        text = SignedText(payload_type, payload)
        return text.with_signature(TextSignature(self.key, self._private.sign(text.signed_bytes()).signature))

    def _line(self, kind: bytes, prefix: bytes, message: bytes) -> bytes:
        if kind != self._public.kind:
            raise TypeError("the key of a log does not cosign, and that of a witness signs no checkpoint")
        signature = self._public.key_id() + prefix + self._private.sign(message).signature
        return f"\u2014 {self.name} {_base64(signature)}\n".encode()


def checked_head(note: bytes, key: str) -> TreeHead:
    """Parse a checkpoint. Raise BrokenLog unless the log with this key has signed it."""
    public = _public_key(key, _LOG)
    head, lines = _parse_note(note)
    signatures = public.signatures_in(lines)
    if head.origin != public.name or not signatures:
        raise BrokenLog(
            f"the audit log's checkpoint is not signed by {key}", field="checkpoint", fix="check the key of the log"
        )
    if not all(public.has_signed(head.text(), signature) for signature in signatures):
        raise BrokenLog("the audit log checkpoint's signature is invalid", field="checkpoint")
    return head


def log_point(key: str) -> bytes:
    """Return the raw Ed25519 public key of a log. Raise InvalidField."""
    return _public_key(key, _LOG).point


def cosigned_at_s(note: bytes, key: str) -> int | None:
    """Return when the witness with this key cosigned, or None. Raise BrokenLog for an invalid cosignature."""
    public = _public_key(key, _WITNESS)
    head, lines = _parse_note(note)
    times = []
    for signature in public.signatures_in(lines):
        times.append(int.from_bytes(signature[:8], "big"))
        if not public.has_signed(_cosigned_text(head, times[-1]), signature[8:]):
            raise BrokenLog(
                f"the cosignature of {public.name} is invalid on the audit log's checkpoint", field="checkpoint"
            )
    return max(times, default=None)


def with_cosignatures(note: bytes, lines: Iterable[bytes]) -> bytes:
    """Append signature lines to a checkpoint, without verifying them. `cosigned_at_s` does that."""
    joined = note + b"".join(lines)
    _parse_note(joined)
    return joined


def check_inclusion(head: TreeHead, index: int, entry: bytes, path: Sequence[bytes]) -> None:
    """Raise BrokenLog unless `entry` is at `index` of this log."""
    try:
        if folded(SHA256.leaf(entry), index, head.size, path, SHA256.node) == head.root:
            return
    except BadSignature:
        pass
    raise BrokenLog(
        f"the inclusion proof is invalid: the entry is not at this index in the log of {head.size:,} entries",
        field=f"entry {index}",
    )


def check_growth(old: TreeHead, new: TreeHead, proof: Sequence[bytes]) -> None:
    """Raise LogForked unless `proof` shows that the log has only grown from `old` to `new`."""
    if old.origin != new.origin or not has_grown(SHA256, (old.size, old.root), (new.size, new.root), proof):
        raise LogForked(
            f"the audit log's {new.size:,} entries do not continue the earlier {old.size:,}, so its history may have "
            "been rewritten",
            field=f"log {old.origin}",
        )


class _PublicKey(NamedTuple):
    name: str
    kind: bytes  # the signature type: `_LOG` or `_WITNESS`
    point: bytes  # the raw Ed25519 public key

    def key_id(self) -> bytes:
        return hashlib.sha256(self.name.encode() + b"\n" + self.kind + self.point).digest()[:4]

    def text(self) -> str:
        return f"{self.name}+{self.key_id().hex()}+{_base64(self.kind + self.point)}"

    def signatures_in(self, lines: list[tuple[str, bytes]]) -> list[bytes]:
        return [data[4:] for name, data in lines if name == self.name and data[:4] == self.key_id()]

    def has_signed(self, message: bytes, signature: bytes) -> bool:
        try:
            VerifyKey(self.point).verify(message, signature)
        except (BadSignatureError, ValueError):
            return False
        return True


def _public_key(text: str, kind: bytes) -> _PublicKey:
    if found := _KEY.fullmatch(text):
        key = _PublicKey(found[1], kind, base64.b64decode(found[2])[1:])
        if key.text() == text and crypto_core_ed25519_is_valid_point(key.point):
            return key
    owner_kind = "log" if kind == _LOG else "witness"
    raise InvalidField(
        f"the value is not the public key of a {owner_kind}",
        field="key",
        limit="NAME+8 hex digits+44 characters of base64",
    )


def _parse_note(note: bytes) -> tuple[TreeHead, list[tuple[str, bytes]]]:
    if len(note) > NOTE_BYTES_MAX:
        raise BrokenLog(
            f"the audit log checkpoint of {len(note):,} bytes is too large",
            field="checkpoint",
            limit=f"{NOTE_BYTES_MAX:,} bytes",
        )
    text, _, rest = note.decode(errors="surrogateescape").partition("\n\n")
    found = _TEXT.fullmatch(text + "\n")
    lines = [_LINE.fullmatch(line) for line in rest.splitlines(keepends=True)]
    if found is None or not lines or None in lines:
        raise BrokenLog(
            "the audit log's checkpoint is not a signed note with origin, size and root", field="checkpoint"
        )
    head = TreeHead(found[1], int(found[2]), _unbase64(found[3]))
    return head, [(line[1], _unbase64(line[2])) for line in lines if line]


def _cosigned_text(head: TreeHead, at_s: int) -> bytes:
    return f"cosignature/v1\ntime {at_s}\n".encode() + head.text()


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _unbase64(text: str) -> bytes:
    """Decode base64, rejecting non-canonical forms so that no byte of a note can change unnoticed."""
    data = base64.b64decode(text) if len(text) % 4 == 0 else b""
    if _base64(data) != text:
        raise BrokenLog("the audit log's checkpoint contains base64 that is not canonical", field="checkpoint")
    return data
