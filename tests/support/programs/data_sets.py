"""Data sets for tests, and a guest that reads where it is told to."""

from __future__ import annotations

import struct
from collections.abc import Mapping

from blake3 import blake3

from quorate.crypto.data_sealing import DataCipher
from quorate.crypto.digests import blob_digest
from quorate.model.job_parts.dataset import CHUNK_BYTES, DataFile, DataSet, chunk_count

PEEK = """(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_pread" (func $pread (param i32 i32 i32 i64 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_close" (func $close (param i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (memory (export "memory") 20)
  (func $buffer (param i32 i32) (result i32)
    (i32.store (i32.const 0) (local.get 0)) (i32.store (i32.const 4) (local.get 1)) (i32.const 0))
  (func $must (param i32) (if (local.get 0) (then unreachable)))
  (func (export "_start") (loop $next
    (call $must (call $read (i32.const 0) (call $buffer (i32.const 64) (i32.const 80)) (i32.const 1) (i32.const 8)))
    (if (i32.eqz (i32.load (i32.const 8))) (then return))
    (call $must (call $open (i32.const 3) (i32.const 0) (i32.const 80) (i32.load (i32.const 76)) (i32.const 0)
      (i64.const 6) (i64.const 0) (i32.const 0) (i32.const 12)))
    (call $must (call $pread (i32.load (i32.const 12)) (call $buffer (i32.const 256) (i32.load (i32.const 72)))
      (i32.const 1) (i64.load (i32.const 64)) (i32.const 8)))
    (call $must (call $write (i32.const 1) (call $buffer (i32.const 256) (i32.load (i32.const 8)))
      (i32.const 1) (i32.const 8)))
    (call $must (call $close (i32.load (i32.const 12))))
    (br $next))))"""
"""Writes the parts of files that its input names with `peek`."""


def peek(path: str, offset: int, size: int) -> bytes:
    return struct.pack("<QII64s", offset, size, len(path.encode()), path.encode())


def noise(size: int, seed: str = "") -> bytes:
    return blake3(seed.encode()).digest(length=size)


def sealed_set(files: Mapping[str, bytes], seed: str = "key") -> tuple[DataSet, list[bytes]]:
    """A data set of these files, and its chunks."""
    whole, key = b"".join(files.values()), noise(32, seed)
    cipher, numbers = DataCipher(key, len(whole)), range(chunk_count(len(whole)))
    chunks = [cipher.seal_chunk(at, whole[at * CHUNK_BYTES : (at + 1) * CHUNK_BYTES]) for at in numbers]
    listed = tuple(DataFile(path, len(content)) for path, content in files.items())
    return DataSet(key=key, files=listed, chunks=tuple(map(blob_digest, chunks))), chunks
