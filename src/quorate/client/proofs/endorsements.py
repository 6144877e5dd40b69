"""Creates and verifies endorsements. In an endorsement, an issuer signs that the values behind a commitment are true,
and whose they are, which a proof cannot show. It is a signed text like a clause, and reveals no value."""

from __future__ import annotations

import secrets
import time
from pathlib import Path
from typing import Annotated

import msgspec
from msgspec import Meta

from quorate.client.proofs.openings import HexOf32Bytes, ProofOpening
from quorate.crypto.signing import Identity
from quorate.errors import BadSignature, BadText, InvalidField, MissingKey, ReplaceFix
from quorate.files.keys import read_secret
from quorate.model.signing.identity import Suite
from quorate.model.users.grant import did_of
from quorate.texts.signed import read_signed, sign, signers_of
from quorate.texts.strict_parsers import json_bytes, read_json, time_ms, time_text, typed

ENDORSEMENT_TYPE = "application/vnd.quorate.endorsement+json"
ABOUT_CHARS_MAX = 200


class ProofEndorsement(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An issuer's signed statement about whose values are behind a commitment.

    Attributes:
        issuer: The id of the party that signed it.
        commitment: The commitment, in hexadecimal.
        about: Whose values these are.
        time: When it was signed, by the issuer's own clock.
    """

    issuer: Annotated[str, Meta(max_length=100)]
    commitment: HexOf32Bytes
    about: Annotated[str, Meta(min_length=1, max_length=ABOUT_CHARS_MAX)]
    time: str


def endorse(opening: ProofOpening, about: str, key: str | Path | None = None) -> bytes:
    """Sign a commitment (a salted hash of hidden values), to vouch that the values are true.

    Anyone who verifies a proof about these values can then see who vouches for them.

    Args:
        opening: The values and their commitment, from `commit`.
        about: Whose values these are, in one line of at most 200 characters.
        key: The path of a key file from `quorate proof key`. Default: your own identity signs.

    Returns:
        The content of the endorsement file.
    """
    if not (about.strip() and about.isprintable() and len(about) <= ABOUT_CHARS_MAX):
        limit = f"one line of 1 to {ABOUT_CHARS_MAX} characters"
        raise InvalidField(
            "the endorsement must state whose figures these are, but the text for that is empty, too long or not "
            "printable",
            field="about",
            limit=limit,
        )
    issuer = issuer_at(key)
    content = ProofEndorsement(did_of(issuer.node_id), opening.commitment, about, time_text(int(time.time()) * 1000))
    return sign(ENDORSEMENT_TYPE, json_bytes(content), issuer).to_bytes()


def read_endorsement(data: bytes) -> ProofEndorsement:
    """Parse an endorsement and check that its issuer, who can be anyone, signed it. Raises BadText or BadSignature."""
    text = read_signed(data, ENDORSEMENT_TYPE, "endorsement")
    content = typed(read_json(text.payload, "endorsement"), ProofEndorsement, "endorsement")
    time_ms(content.time, "endorsement: time")
    if not content.about.isprintable():
        raise BadText("the text has a character that cannot be printed", field="endorsement: about")
    if signers_of(text) != (content.issuer,):
        raise BadSignature("the endorsement is not signed by the issuer that it specifies", field="endorsement")
    return content


def new_issuer() -> Identity:
    return Identity.generate(Suite.ED25519_ML_DSA_65, secrets.token_bytes)


def issuer_at(key: str | Path | None) -> Identity:
    """Load the issuer's identity from the file `key`, or the user's own if that is None. Raises MissingKey."""
    fix = f"create one with quorate proof key {key or 'issuer.key'}, and pass it with --key"
    with ReplaceFix(MissingKey, fix=fix, fields=("key",)):
        return _own_identity() if key is None else Identity.from_bytes(read_secret(Path(key)))


def _own_identity() -> Identity:
    from quorate.client.keys.keyring import keyring_of
    from quorate.home.config import home_folder

    return keyring_of(home_folder()).identity()
