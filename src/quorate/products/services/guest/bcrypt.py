"""What an app gets as the package bcrypt. The member computes the hash."""

from __future__ import annotations

import base64
import hmac
import os
import re
import string
from typing import NoReturn

from .failures import Unsupported
from .host_calls import from_host

PASSWORD_BYTES_MAX, SALT_BYTES, HASH_CHARACTERS = 72, 16, 31
COSTS = range(4, 32)
_SETTING = re.compile(rb"\$2[abxy]\$(\d\d)\$([./A-Za-z0-9]{21}[.Oeu])")
_LETTERS = (string.ascii_uppercase + string.ascii_lowercase + string.digits).encode()


def names_of(version: str) -> dict[str, object]:
    """Before version 5, a long password is cut. From then on it is refused."""
    cuts = int(version.partition(".")[0]) < 5

    def hashpw(password: bytes, salt: bytes) -> bytes:
        if not (isinstance(password, bytes) and isinstance(salt, bytes)):
            raise TypeError("bcrypt takes bytes, so encode the password and the salt")
        if len(password) > PASSWORD_BYTES_MAX and not cuts:
            raise ValueError(f"password cannot be longer than {PASSWORD_BYTES_MAX} bytes")
        if not (setting := _SETTING.match(salt)) or int(setting[1]) not in COSTS:
            raise ValueError("Invalid salt")
        numbers = int(setting[1]), 0, 0, HASH_CHARACTERS
        return setting[0] + from_host("bcrypt", numbers, password[:PASSWORD_BYTES_MAX], setting[2])

    def checkpw(password: bytes, hashed_password: bytes) -> bool:
        return hmac.compare_digest(hashpw(password, hashed_password), hashed_password)

    about: dict[str, object] = {"__version__": version}  # passlib 1.7 reads it from `__about__`
    return dict(about, __about__=type("", (), about), hashpw=hashpw, checkpw=checkpw, gensalt=gensalt, kdf=kdf)


def gensalt(rounds: int = 12, prefix: bytes = b"2b") -> bytes:
    if prefix not in (b"2a", b"2b") or rounds not in COSTS:
        raise ValueError("bcrypt takes 4 to 31 rounds, and the prefix b'2a' or b'2b'")
    salt = base64.b64encode(os.urandom(SALT_BYTES)).translate(bytes.maketrans(_LETTERS + b"+/", b"./" + _LETTERS), b"=")
    return b"$%b$%02d$%b" % (prefix, rounds, salt)


def kdf(*_: object, **__: object) -> NoReturn:
    raise Unsupported("a service has no bcrypt.kdf; derive the key with hashlib.scrypt")
