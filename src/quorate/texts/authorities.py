"""The rules for who must sign a clause, policy or emergency order, and for when a new version may replace it."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from quorate.errors import BadText, ReplaceFix, StaleText, TooFewSignatures
from quorate.texts.signed import SIGNERS_MAX, Resolver, SignedText, no_resolver, require_signed

AUTHORITIES_MAX = SIGNERS_MAX // 2
"""The old and the new authorities of a text must fit into one envelope."""
_DID = re.compile(r"did:(quorate:[0-9a-f]{64}|key:z[0-9A-Za-z]{1,4990}|web:[\w.%:-]{1,250})", re.ASCII)


class Authorities(NamedTuple):
    dids: tuple[str, ...]  # the decentralized identifiers (DIDs) of those who may sign
    needed: int  # how many of them must sign

    def signers(self, text: SignedText, resolve: Resolver = no_resolver, name: str = "text") -> tuple[str, ...]:
        """Verify that enough authorities signed `text`, and return them. Raises TooFewSignatures or BadSignature."""
        return require_signed(text, self.dids, self.needed, resolve, name)


def did_named(word: str, names: Mapping[str, str], field: str) -> str:
    """Return the DID for `word`, which is either a DID or a key of the text's [names] table."""
    did = names.get(word, word)
    if not _DID.fullmatch(did):
        fix = f'write a DID, or put {word[:48]} = "did:..." under [names]; `quorate key list` shows yours'
        raise BadText(f"{did[:90]!r} is not a did:quorate, did:key or did:web", field=field, fix=fix)
    return did


def authorities_of(dids: Sequence[str], needed: int, name: str) -> Authorities:
    if not 1 <= len(dids) <= AUTHORITIES_MAX:
        raise BadText(
            f"the document lists {len(dids)} authorities (those who may sign it), which is too few or too many",
            field=f"{name}: authorities",
            limit=f"1 to {AUTHORITIES_MAX}",
        )
    if twice := next((did for did in dids if dids.count(did) > 1), None):
        raise BadText(
            f"the document names {twice[:80]} twice among the authorities who may sign it",
            field=f"{name}: authorities",
            fix="name each authority once",
        )
    if not 1 <= needed <= len(dids):
        raise BadText(
            f"the number of required signatures is {needed}, which is out of range",
            field=f"{name}: needed",
            limit=f"1 to {len(dids)}",
        )
    return Authorities(tuple(dids), needed)


def require_successor(
    text: SignedText, name: str, version: int, current: tuple[int, Authorities], resolve: Resolver = no_resolver
) -> None:
    """Raise unless `text` has a higher version than the current text, and the current authorities signed it. Otherwise
    anybody could replace a text with one that lists only themselves as authorities."""
    number, authorities = current
    if version <= number:
        message = f"version {version} is not above {name}@{number}, the current version"
        raise StaleText(message, field="version", fix=f"write version = {number + 1}, and sign again")
    fix = f"the authorities of {name}@{number} must also sign the version that replaces it"
    with ReplaceFix(TooFewSignatures, fix=fix):
        authorities.signers(text, resolve, f"{name}@{number}")
