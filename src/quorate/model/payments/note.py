"""Notes: money, or the fact of a result, that its owner can spend without showing which note it is
(docs/adr/privacy.md)."""

from typing import Annotated, Final

import msgspec

from quorate.model.network import Genesis
from quorate.model.payments.money import MoneyOrder
from quorate.model.payments.ticket import PuzzleBits
from quorate.model.serialization.codec import Value
from quorate.model.services.service_receipt import RecordProof
from quorate.model.signing.signed_statements import Body
from quorate.model.units import DIGEST_BYTES, KIB, MIB, Bytes32, Count, Hash, Micro, Ms, Node

NOTE_FEE_MICRO = 1_000
"""For the place of a note, which the ledger keeps for ever."""
CROWD_NOTES_MIN, CROWD_ACCOUNTS_MIN = 20, 2
PAGE_LEAVES = 8_192
NOTE_FORMAT: Final = "quorate note receipt 1"
"""The first field of a receipt's file."""

LeafPage = Annotated[bytes, msgspec.Meta(max_length=PAGE_LEAVES * DIGEST_BYTES)]


class NoteKind(Value, frozen=True, tag="note_kind"):
    """What a note is worth: `amount_micro`, or else the fact of an agreed result of `program`. Each kind has a tree
    and a crowd of its own."""

    amount_micro: Micro
    program: Hash | None


class AddNote(Value, frozen=True, tag="add_note"):
    """Adds `leaf` to the tree of `kind`. The signer pays amount and fee. For a result, `job` is the body of a job of
    the signer that the ledger has settled. It expires like a transfer."""

    network: Hash
    kind: NoteKind
    leaf: Bytes32
    job: Body
    expires_ms: Ms


class ShieldPayouts(Value, frozen=True, tag="shield_payouts"):
    """From now on, the ledger pays the signer's earnings into notes of `amount_micro`, which all have this `leaf`. An
    amount of 0 ends that. The transaction expires like a transfer; its effect does not."""

    first_protocol = 12
    network: Hash
    amount_micro: Micro
    leaf: Bytes32
    expires_ms: Ms
    nonce: Bytes32


class NoteAdded(Value, frozen=True, tag="note_added"):
    """The tree of `kind` now has this `root` over `size` notes, of so many `accounts`. Accounts that a ticket or a note
    has opened do not count."""

    network: Hash
    kind: NoteKind
    root: Bytes32
    size: Count
    accounts: Count


class SpendNote(Value, frozen=True, tag="spend_note"):
    """Gives one of the first `size` notes of `kind` to `receiver`. The `proof` is its only authority. A member signs
    the transaction, and so answers for the time that a false proof costs."""

    network: Hash
    kind: NoteKind
    size: Count
    root: Bytes32
    nullifier: Bytes32
    receiver: Node
    proof: Annotated[bytes, msgspec.Meta(max_length=384 * KIB)]


class NoteSpent(Value, frozen=True, tag="note_spent"):
    """`receiver` has got one of the `size` notes that so many `accounts` had added."""

    network: Hash
    kind: NoteKind
    nullifier: Bytes32
    receiver: Node
    size: Count
    accounts: Count
    time_ms: Ms


class AskNotes(Value, frozen=True, tag="ask_notes"):
    """A node asks the ledger for the newest event of a tree, and for its leaves from `start` on. With a `nullifier`,
    it asks for the event of that spend instead. The answer has the root that the tree had at `size`."""

    network: Hash
    kind: NoteKind
    size: Count
    start: Count
    nullifier: Bytes32 | None
    nonce: Bytes32


class NoteNews(Value, frozen=True, tag="note_news"):
    """The bytes of the `event`, empty if there is none, and a page of `leaves`. The proof arrives as `Proven`."""

    network: Hash
    nonce: Bytes32
    event: Annotated[bytes, msgspec.Meta(max_length=KIB)]
    root: Bytes32 | None
    leaves: LeafPage


class NoteQuestion(Value, frozen=True, tag="note_question"):
    """Asks for the leaves of a tree, from `start` on."""

    kind: NoteKind
    start: Count


class NotePage(Value, frozen=True, tag="note_page"):
    """The newest event of a tree, if it has one, and a page of its `leaves`. `node` is who answers, and `puzzle_bits`
    the difficulty of its puzzle for a spend. It `lets_in` a fresh identity that a note pays, or not."""

    size_max = 32 * MIB
    node: Node
    puzzle_bits: PuzzleBits
    lets_in: bool
    newest: RecordProof | None
    leaves: LeafPage


class NoteSpending(Value, frozen=True, tag="note_spending"):
    """A spend for the node to sign, with the solution of its puzzle. A fresh receiver brings its `registration`, and
    can then sign in."""

    size_max = 512 * KIB
    spend: SpendNote
    registration: MoneyOrder | None
    solution: Count


class NoteReceipt(Value, frozen=True, tag="note_receipt"):
    """A `note_spent` in the log of the network with this `genesis`."""

    size_max = 16 * MIB
    genesis: Genesis
    spent: RecordProof
