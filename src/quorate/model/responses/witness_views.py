"""An agent's responses to witnesses."""

import msgspec


class Heard(msgspec.Struct, frozen=True):
    """`is_new` is false if the statement has changed nothing: it was known, or the case has gone on."""

    is_new: bool


class CosignedNote(msgspec.Struct, frozen=True):
    """The newest checkpoint that a witness has cosigned. `key` verifies the cosignature. `envelope` is the statement in
    which the witness's account has signed both."""

    witness: str
    key: str
    size: int
    note: str
    envelope: bytes


class CosignedNotes(msgspec.Struct, frozen=True):
    notes: tuple[CosignedNote, ...]
