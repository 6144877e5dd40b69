"""Encrypts the compiled program or model of a private job, and decrypts it for those who have the job's content key.

A requester encrypts a module with the same key in every job, so that its ciphertext is uploaded and fetched only once.
`Program` still names the digests of the plaintext, and every reader checks them (docs/adr/privacy.md).
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate.crypto.digests import KEY_BYTES, blob_digest, hkdf
from quorate.crypto.sealing import InputSecret, open_chunks, seal_chunks, sealed_bytes
from quorate.errors import BadCommitment, BadSeal, InvalidField
from quorate.execute.engine import Module
from quorate.execute.kinds import kind_of
from quorate.model.job import Job
from quorate.model.program import Program
from quorate.privacy.tier import Tier
from quorate.privacy.tiers import tier_of

_MODULE = b"module"
_KEYS = "module keys"  # the HKDF label for the key that encrypts the module keys


def count_sealable(program: Program, output_media: str, tier: Tier) -> int:
    """Return how many of `program.modules`, counted from the end, a job in this tier can seal."""
    if not tier.wraps_keys or tier.is_joint:
        return 0
    return kind_of(program).count_sealable(program, output_media)


def require_sealable(job: Job) -> None:
    """Raise InvalidField unless the job seals either no module or all that it can, and has a key for each."""
    core = job.core
    count = len(core.sealed_modules)
    if count and count != (expected := count_sealable(core.program, core.output_media, tier_of(core))):
        raise InvalidField(
            f"the job names {count} sealed module(s), which does not fit its program and privacy tier",
            field="sealed_modules",
            limit=str(expected),
            fix="seal the job again",
        )
    if len(job.module_keys) != (sealed_bytes(count * KEY_BYTES) if count else 0):
        raise InvalidField(
            "the job does not have one key for each sealed module", field="module_keys", fix="seal the job again"
        )


def seal_module(key: bytes, code: bytes) -> bytes:
    """Encrypt a module. `key` must never encrypt other bytes, because the nonces are fixed."""
    return seal_chunks(key, code, _MODULE)


def seal_module_keys(secret: InputSecret, keys: Sequence[bytes]) -> bytes:
    """Encrypt the keys of a job's modules for everybody who can read its input."""
    return seal_chunks(hkdf(secret.content_key, _KEYS), b"".join(keys), b"")


def open_module_keys(job: Job, secret: InputSecret | None) -> tuple[bytes, ...]:
    """Return the key of each sealed module of the job. Raises BadSeal."""
    if not job.core.sealed_modules:
        return ()
    try:
        require_sealable(job)  # the requester's node may have skipped this check
    except InvalidField as error:
        raise BadSeal(error.message, field=error.field) from None
    assert secret is not None
    keys = open_chunks(hkdf(secret.content_key, _KEYS), job.module_keys, b"")
    return tuple(keys[start : start + KEY_BYTES] for start in range(0, len(keys), KEY_BYTES))


def decrypt_modules(program: Program, keys: Sequence[bytes], blobs: Sequence[bytes]) -> tuple[Module, ...]:
    """Return the modules in `blobs`, of which the last are sealed with `keys`. Raises BadSeal or BadCommitment."""
    modules = [Module(*pair) for pair in zip(program.modules, blobs, strict=True)]
    for position, key in enumerate(keys, len(modules) - len(keys)):
        name, ciphertext = modules[position]
        code = open_chunks(key, ciphertext, _MODULE)
        # Without this check, a requester could get a receipt that names a different program from the one that ran.
        if blob_digest(code) != name:
            raise BadCommitment("the sealed program is not the one that the job names", field="program")
        modules[position] = Module(name, code)
    return tuple(modules)


def open_modules(job: Job, secret: InputSecret | None, blobs: Sequence[bytes]) -> tuple[Module, ...]:
    """Return the plain modules of any job, from the contents of its `module_blobs`. Raises BadSeal or BadCommitment."""
    return decrypt_modules(job.core.program, open_module_keys(job, secret), blobs)
