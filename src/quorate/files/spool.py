"""Buffers input from a pipe, so that an endless stream can be refused before it fills the memory."""

from __future__ import annotations

import io
import os
from tempfile import SpooledTemporaryFile

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from quorate.model.units import MIB

MEMORY_BYTES_MAX = 64 * MIB


class Spool:
    """A buffer that spills to an anonymous file. Its content may be secret, so it is encrypted with a key in memory."""

    def __init__(self) -> None:
        self._cipher = Cipher(algorithms.AES(os.urandom(32)), modes.CTR(bytes(16)))
        self._encryptor = self._cipher.encryptor()
        self._file = SpooledTemporaryFile(MEMORY_BYTES_MAX)  # noqa: SIM115

    def write(self, data: bytes) -> None:
        self._file.write(self._encryptor.update(data))
        self._file.flush()  # so that a full disk raises here

    def tell(self) -> int:
        return self._file.tell()

    def read_at(self, start: int, size_bytes: int) -> bytes:
        block, skipped = divmod(start, 16)
        decryptor = Cipher(self._cipher.algorithm, modes.CTR(block.to_bytes(16))).decryptor()
        decryptor.update(bytes(skipped))
        self._file.seek(start)
        data = self._file.read(size_bytes)
        self._file.seek(0, os.SEEK_END)
        return decryptor.update(data)

    def getvalue(self) -> bytes:
        plain, decryptor = io.BytesIO(), self._cipher.decryptor()
        self._file.seek(0)
        while block := self._file.read(MIB):
            plain.write(decryptor.update(block))
        return plain.getvalue()

    def close(self) -> None:
        self._file.close()
