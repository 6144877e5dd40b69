"""An agent's responses to witnesses."""

import msgspec


class Heard(msgspec.Struct, frozen=True):
    """The response to a witness's statement. `is_new` is false if it was already known, or the case has moved on."""

    is_new: bool


class CosignedNote(msgspec.Struct, frozen=True):
    """The newest checkpoint that a witness has cosigned. `key` verifies the cosignature. `envelope` is the statement in
    which the witness's account has signed both."""

    witness: str
    key: str
    size: int
    note: str  # the checkpoint's text; not a shielded note
    envelope: bytes


class CosignedNotes(msgspec.Struct, frozen=True):
    notes: tuple[CosignedNote, ...]
