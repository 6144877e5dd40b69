"""A note is money, or the fact that a result was agreed, in a shielded pool. Its owner can spend it without revealing
which note it is (docs/adr/privacy.md)."""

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
"""The fee for a note's storage, which the ledger keeps permanently."""
CROWD_NOTES_MIN, CROWD_ACCOUNTS_MIN = 20, 2  # a smaller pool hides nobody
PAGE_LEAVES = 8_192
NOTE_FORMAT: Final = "quorate note receipt 1"
"""The first field of a note receipt file."""

LeafPage = Annotated[bytes, msgspec.Meta(max_length=PAGE_LEAVES * DIGEST_BYTES)]


class NoteKind(Value, frozen=True, tag="note_kind"):
    """What a note is worth: either `amount_micro`, or the fact of an agreed result of `program`. Each kind has its own
    Merkle tree, and so its own anonymity set."""

    amount_micro: Micro
    program: Hash | None


class AddNote(Value, frozen=True, tag="add_note"):
    """Transaction: adds `leaf` to the tree of `kind`. The signer pays the amount and the fee. For a result, `job` is
    the body of a settled job of the signer. The transaction expires like a transfer."""

    network: Hash
    kind: NoteKind
    leaf: Bytes32
    job: Body
    expires_ms: Ms


class ShieldPayouts(Value, frozen=True, tag="shield_payouts"):
    """Transaction: from now on, the ledger pays the signer's earnings as notes of `amount_micro`, all with this `leaf`.
    An amount of 0 turns that off. The transaction expires like a transfer; its effect does not."""

    first_protocol = 12
    network: Hash
    amount_micro: Micro
    leaf: Bytes32
    expires_ms: Ms
    nonce: Bytes32


class NoteAdded(Value, frozen=True, tag="note_added"):
    """Ledger event: the tree of `kind` now has this `root` and `size` notes, added by `accounts` different accounts.
    Accounts that were opened with a ticket or a note are not counted."""

    network: Hash
    kind: NoteKind
    root: Bytes32
    size: Count
    accounts: Count


class SpendNote(Value, frozen=True, tag="spend_note"):
    """Transaction: pays one of the first `size` notes of `kind` to `receiver`. Only `proof` authorises the payment. A
    member signs the transaction, and so is accountable for the time that checking an invalid proof wastes."""

    network: Hash
    kind: NoteKind
    size: Count
    root: Bytes32
    nullifier: Bytes32  # marks the note as spent, without identifying it
    receiver: Node
    proof: Annotated[bytes, msgspec.Meta(max_length=384 * KIB)]


class NoteSpent(Value, frozen=True, tag="note_spent"):
    """Ledger event: `receiver` was paid one of `size` notes, which `accounts` different accounts had added."""

    network: Hash
    kind: NoteKind
    nullifier: Bytes32
    receiver: Node
    size: Count
    accounts: Count
    time_ms: Ms


class AskNotes(Value, frozen=True, tag="ask_notes"):
    """A request to the ledger for the newest event of a tree, and for its leaves from `start` on. With a `nullifier`,
    it requests the event of that spend instead. The response has the root that the tree had at `size`."""

    network: Hash
    kind: NoteKind
    size: Count
    start: Count
    nullifier: Bytes32 | None
    nonce: Bytes32


class NoteNews(Value, frozen=True, tag="note_news"):
    """The response to `AskNotes`: the encoded `event`, if any, and a page of `leaves`. A `Proven` proves the event."""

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
    """The newest event of a tree, if any, and a page of its `leaves`. `node` is the responding node, and `puzzle_bits`
    is the proof of work that it requires for a spend. `lets_in` is whether it accepts a new identity paid by a note."""

    size_max = 32 * MIB
    node: Node
    puzzle_bits: PuzzleBits
    lets_in: bool
    newest: RecordProof | None
    leaves: LeafPage


class NoteSpending(Value, frozen=True, tag="note_spending"):
    """A spend for the node to sign, with the `solution` of its proof of work. A new receiver includes its
    `registration`, and can then sign in."""

    size_max = 512 * KIB
    spend: SpendNote
    registration: MoneyOrder | None
    solution: Count


class NoteReceipt(Value, frozen=True, tag="note_receipt"):
    """The proof of a `note_spent` event in the log of the network with this `genesis`."""

    size_max = 16 * MIB
    genesis: Genesis
    spent: RecordProof
