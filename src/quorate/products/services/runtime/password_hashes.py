"""PBKDF2 (RFC 8018), scrypt (RFC 7914) and bcrypt for a guest, at the speed of the host.

The guest writes a request to `/dev/password-hash`, and reads the key from it. The fuel depends only on the parameters,
and is charged first. All parameters are validated here, so that no library's build decides what is rejected.
"""

from __future__ import annotations

import hashlib
import re
import struct

import bcrypt

from quorate.execute.wasm.wasi.abi import CallRefused, Errno
from quorate.execute.wasm.wasi.inodes import FileInode
from quorate.execute.wasm.wasi.meter import FUEL_RESERVE, FuelMeter, GuestStopped
from quorate.model.runs.trap import RunStatus
from quorate.model.units import KIB, MIB

REQUEST = struct.Struct("<8s5Q")
"""The header: hash name, iterations (or N, or cost), r, p, key size and password size. Password and salt follow."""
BASE_FUEL, BYTE_FUEL = 100_000, 20
ITERATION_FUEL = {"sha1": 1_000, "sha224": 1_000, "sha256": 1_000, "sha384": 2_000, "sha512": 2_000}
"""Fuel per iteration and key block. An app's password change hashes up to three times, and must fit the default
fuel."""
SCRYPT_FUEL = 1_500
"""The fuel for scrypt is this value times N * r * p."""
SCRYPT_BYTES_MAX = 129 * MIB
BCRYPT_FUEL = 250_000
"""The fuel for each of bcrypt's 2 ** cost rounds."""
_BCRYPT_COSTS, _BCRYPT_PASSWORD_BYTES_MAX = range(4, 32), 72
_BCRYPT_SALT = re.compile(rb"[./A-Za-z0-9]{21}[.Oeu]")
KEY_BYTES_MAX = 64 * KIB
_C_INT_MAX = 2**31 - 1
_SCRYPT_BLOCK_BYTES, _SHA256_BYTES = 128, 32


class HashDevice(FileInode):
    def write(self, meter: FuelMeter, offset: int, data: bytes) -> None:
        if offset or len(data) < REQUEST.size:
            raise CallRefused(Errno.INVAL)
        padded, cost, r, p, key_bytes, password_bytes = REQUEST.unpack_from(data)
        name, rest = padded.rstrip(b"\0").decode("latin-1"), data[REQUEST.size :]
        if not 0 < key_bytes <= KEY_BYTES_MAX or not 0 < cost <= _C_INT_MAX or password_bytes > len(rest):
            raise CallRefused(Errno.INVAL)
        password, salt = rest[:password_bytes], rest[password_bytes:]
        if name == "scrypt":
            _pay(meter, _scrypt_fuel(cost, r, p, key_bytes, len(rest)))
            key = hashlib.scrypt(password, salt=salt, n=cost, r=r, p=p, maxmem=SCRYPT_BYTES_MAX, dklen=key_bytes)
        elif name == "bcrypt":
            if cost not in _BCRYPT_COSTS or password[_BCRYPT_PASSWORD_BYTES_MAX:] or not _BCRYPT_SALT.fullmatch(salt):
                raise CallRefused(Errno.INVAL)
            _pay(meter, BCRYPT_FUEL << cost)
            setting = b"$2b$%02d$%b" % (cost, salt)
            key = bcrypt.hashpw(password, setting).removeprefix(setting)
        elif name in ITERATION_FUEL:
            blocks = -(-key_bytes // hashlib.new(name).digest_size)
            _pay(meter, blocks * (cost * ITERATION_FUEL[name] + len(rest) * BYTE_FUEL))
            key = hashlib.pbkdf2_hmac(name, password, salt, cost, key_bytes)
        else:
            raise CallRefused(Errno.INVAL)
        self.resize(meter, 0)
        super().write(meter, 0, key)


def _scrypt_fuel(n: int, r: int, p: int, key_bytes: int, input_bytes: int) -> int:
    if n < 2 or n & (n - 1) or not r or not p or n.bit_length() > 16 * r:
        raise CallRefused(Errno.INVAL)
    # OpenSSL copies the p blocks once more for its last step.
    if (needed := _SCRYPT_BLOCK_BYTES * r * (n + 2 + 2 * p)) > SCRYPT_BYTES_MAX:
        reason = f"scrypt would take {needed:,} bytes of memory, and may take {SCRYPT_BYTES_MAX:,}; lower its n"
        raise GuestStopped(RunStatus.MEMORY_LIMIT, reason)
    mixed_bytes = _SCRYPT_BLOCK_BYTES * r * p
    first_step = mixed_bytes // _SHA256_BYTES * (ITERATION_FUEL["sha256"] + input_bytes * BYTE_FUEL)
    last_step = -(-key_bytes // _SHA256_BYTES) * mixed_bytes * BYTE_FUEL
    return first_step + n * r * p * SCRYPT_FUEL + last_step


def _pay(meter: FuelMeter, fuel: int) -> None:
    fuel += BASE_FUEL
    if fuel > meter.fuel_left - FUEL_RESERVE:
        reason = f"a password hash costs {fuel:,} fuel, which is more than the request has left; raise --fuel"
        raise GuestStopped(RunStatus.OUT_OF_FUEL, reason)
    meter.pay(fuel)
