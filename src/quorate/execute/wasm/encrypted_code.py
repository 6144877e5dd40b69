"""Keeps the machine code of a sealed program encrypted on disk, because it contains the program's logic and data.

The key is derived from the module's bytes and not from its public digest. It is therefore never stored, and a provider
can compute it only while a job supplies the module.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from typing import IO

from quorate.crypto import digests
from quorate.execute import linux_calls
from quorate.execute.wasm.code_cache import ArtefactStore
from quorate.model.units import MIB

_SALT_BYTES = 32
_READ_ONLY = linux_calls.SEAL_SEAL | linux_calls.SEAL_SHRINK | linux_calls.SEAL_GROW | linux_calls.SEAL_WRITE


class EncryptedArtefacts(ArtefactStore):
    """A view of `store` for the artefacts of one `module`. Drafts and opened artefacts are files in memory.

    A stored file is a random salt, the artefact under AES-256-CTR, and the store's MAC over both.
    """

    def __init__(self, store: ArtefactStore, module: bytes) -> None:
        # Skip the base constructor, which would check the directory again and fail if it has changed since.
        self.folder = store.folder
        self._key = store._key
        self._bytes_max = store._bytes_max
        self._module = module

    def open(self, digest: bytes, kind: str) -> int | None:
        descriptor = super().open(digest, kind)
        if descriptor is None:
            return None
        with contextlib.suppress(OSError), os.fdopen(descriptor, "rb") as stored, self.draft() as plain:
            # The MAC is garbled by the cipher too. That is harmless, because readers only skip it.
            self._apply_cipher(stored.read(_SALT_BYTES), stored, plain)
            plain.flush()
            plain.seek(0)
            linux_calls.add_seals(plain.fileno(), _READ_ONLY)  # workers share this file
            return os.dup(plain.fileno())
        return None

    @contextlib.contextmanager
    def draft(self) -> Iterator[IO[bytes]]:
        with os.fdopen(linux_calls.memfd_create("machine code"), "w+b") as file:
            yield file

    def keep(self, digest: bytes, kind: str, draft: IO[bytes]) -> None:
        salt = os.urandom(_SALT_BYTES)
        draft.seek(0)
        with super().draft() as stored:
            stored.write(salt)
            self._apply_cipher(salt, draft, stored)
            super().keep(digest, kind, stored)

    def _apply_cipher(self, salt: bytes, source: IO[bytes], target: IO[bytes]) -> None:
        """Encrypt or decrypt the rest of `source`. In counter mode, both are the same operation."""
        from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes  # lazy, for fast local runs

        key = digests.digest("machine code key", salt, self._module)
        cipher = Cipher(algorithms.AES(key), modes.CTR(bytes(16))).encryptor()
        while part := source.read(MIB):
            target.write(cipher.update(part))
