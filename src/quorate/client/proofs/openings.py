"""Openings: hidden values with the salt of their commitment. Anyone who has one can read them and use them in proofs.
`shipped()` is this release's proof system, and `earlier()` returns those of earlier releases."""

from __future__ import annotations

import secrets
from typing import Annotated, TypeAlias

import msgspec
from msgspec import Meta

from quorate.client.proofs.arguments import NamedValues, value_by_form
from quorate.client.proofs.programs import FileOrBytes, name_of
from quorate.errors import BadCommitment, BadText, TooLarge
from quorate.files.saved_text import read_text
from quorate.language.host import Argument
from quorate.model.units import MIB
from quorate.verify.stark.system import SALT_BYTES, earlier, shipped

HexOf32Bytes: TypeAlias = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")]
OPENING_BYTES_MAX = 4 * MIB


class _OpeningFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    commitment: HexOf32Bytes
    salt: HexOf32Bytes
    values: dict[str, int | str]


class ProofOpening(msgspec.Struct, frozen=True):
    """Hidden values together with the commitment to them. `commit` creates it.

    Attributes:
        commitment: The commitment, in hexadecimal. It may be published.
        salt: The random salt. Keep it as secret as the values, because it would confirm a guess.
        values: The hidden values, by parameter name.
    """

    commitment: str
    salt: bytes
    values: dict[str, Argument]

    def __repr__(self) -> str:
        return f"ProofOpening(commitment={self.commitment!r})"

    def plain_values(self) -> dict[str, int | str]:
        """Return the hidden values behind the commitment by name, with bytes written as hexadecimal strings."""
        return {name: it if isinstance(it, int) else f"0x{it.hex()}" for name, it in self.values.items()}

    def to_bytes(self) -> bytes:
        """Return the commitment with its salt and secret values as the content of a JSON file, for `read_opening`."""
        data = msgspec.json.encode(_OpeningFile(self.commitment, self.salt.hex(), self.plain_values())) + b"\n"
        if len(data) > OPENING_BYTES_MAX:
            raise TooLarge(
                f"the opening file would have {len(data):,} bytes, which is too large",
                field="opening",
                limit=f"{OPENING_BYTES_MAX:,} bytes",
            )
        return data


def commit(values: NamedValues) -> ProofOpening:
    """Create a commitment (a salted hash) to values that a later proof will use but keep hidden. No program is needed
    yet.

    Args:
        values: The values, by the names of the parameters that will receive them.

    Returns:
        The commitment, with the secret salt and values.
    """
    typed, salt = {name: value_by_form(name, it) for name, it in values.items()}, secrets.token_bytes(SALT_BYTES)
    return ProofOpening(shipped().commit(typed, salt).hex(), salt, typed)


def read_opening(source: FileOrBytes) -> ProofOpening:
    """Load the hidden values and the salt behind a commitment from a file, and verify that they match it.

    `ProofOpening.to_bytes` or `quorate proof commit` writes such a file.

    Args:
        source: The bytes or the path of the file.

    Raises:
        BadText: The file is not in this format.
        BadCommitment: The values and the salt do not match the commitment.
    """
    name = name_of(source, "it")
    try:
        file = msgspec.json.decode(read_text(source, "opening", OPENING_BYTES_MAX, error=BadText), type=_OpeningFile)
    except (msgspec.MsgspecError, ValueError, RecursionError):
        raise BadText(
            f"{name} is not a valid opening file", field="opening", fix="create one with quorate proof commit"
        ) from None
    values, salt = {key: value_by_form(key, it) for key, it in file.values.items()}, bytes.fromhex(file.salt)
    if all(system.commit(values, salt).hex() != file.commitment for system in (shipped(), *earlier())):
        message = f"the values and the salt of {name} do not match its commitment"
        raise BadCommitment(message, field="opening", fix="use the file as its issuer wrote it")
    return ProofOpening(file.commitment, salt, values)
