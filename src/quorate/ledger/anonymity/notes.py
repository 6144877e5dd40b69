"""The rules of notes: single-use claims to money or to a job's result, spent anonymously (docs/adr/privacy.md).

    balance, or a settled job ──AddNote──▶ a leaf in the Merkle tree of its kind ──SpendNote──▶ any receiver

A tree pays out no more notes than it has. So even a broken proof system could take only the money of the pool.
"""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace as changed

from quorate.crypto.digests import body_digest, value_digest
from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.accounts import check_expiry
from quorate.ledger.evm import is_refuted
from quorate.ledger.rate_limits import FALSE_NOTES, MOVES, check_quota, consume_quota
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import KeptEvent, NoteRow, NoteTree, State, credit_account, replace, with_account
from quorate.ledger.status_codes import Status, refuse_if
from quorate.model.job import Job
from quorate.model.payments.note import NOTE_FEE_MICRO, PAGE_LEAVES, AddNote, NoteAdded, NoteKind, NoteSpent, SpendNote
from quorate.model.payments.ticket import AMOUNTS_MICRO, ANONYMOUS
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest, JobId, Millis, NodeId
from quorate.verify.stark import notes


def add_note(state: State, call: Incoming[AddNote]) -> Done:
    """Create a note, and charge the signer its amount and a fee. Raises Refusal."""
    value = call.value
    kind = call.value.kind
    is_money = kind.amount_micro in AMOUNTS_MICRO and kind.program is None and not value.job
    refuse_if(not is_money and (kind.amount_micro > 0 or kind.program is None), Status.MALFORMED, "kind")
    refuse_if(not notes.is_note_digest(value.leaf), Status.MALFORMED, "leaf")
    refuse_if(state.genesis.verifier is None, Status.MALFORMED, "this network has no proof system")
    check_expiry(call.value.expires_ms, call.block)
    state = state if is_money else _claim_result(state, call)
    price = kind.amount_micro + NOTE_FEE_MICRO
    refuse_if(state.accounts[call.signer].balance_micro < price, Status.BALANCE_TOO_LOW)
    state = credit_account(consume_quota(state, MOVES, call.signer), call.signer, -price)
    state = record_movement(state, call.signer, build_movement(state, -price, "note"))
    return append_note(Done(state), kind, value.leaf, call.signer)


def _claim_result(state: State, call: Incoming[AddNote]) -> State:
    """Mark a job's result as used for a note. Raise Refusal unless the signer requested this successful job and it has
    no note yet.

    The ledger keeps a settled job for a day. If a jury refutes the job later, its note cannot be found and revoked.
    """
    job = JobId(body_digest("job", call.value.job))
    escrow = state.escrows.get(taken.agreement) if (taken := state.jobs.get(job)) else None
    is_own = escrow is not None and escrow.agreement.requester == call.signer
    vote = escrow.vote if escrow and is_own and not is_refuted(state, job) else None
    refuse_if(vote is None or vote.status != RunStatus.SUCCESS, Status.NO_RESULT)
    refuse_if(decode(call.value.job, Job).core.program.digest != call.value.kind.program, Status.NO_RESULT)
    refuse_if(job in state.noted_jobs, Status.RESULT_NOTED)
    return replace(state, noted_jobs=state.noted_jobs.put(job, True))


def append_note(done: Done, kind: NoteKind, leaf: bytes, owner: NodeId) -> Done:
    """Add a note to the tree of its kind, and return `done` with the new state and the event appended.

    Its `owner` counts once in the anonymity set, unless that account was itself funded anonymously.
    """
    state = done.state
    place = state.events + len(done.events)
    key = value_digest(kind)
    tree = state.note_trees.get(key)
    size = tree.newest.size if tree else 0
    accounts = tree.newest.accounts if tree else 0
    root, peaks = notes.append_leaf(notes.system_of(state.genesis), size, tree.peaks if tree else b"", leaf)
    accounts += (key, owner) not in state.note_owners and state.accounts[owner].role != ANONYMOUS
    event = NoteAdded(network=state.network, kind=kind, root=root, size=size + 1, accounts=accounts)
    state = replace(
        state,
        note_trees=state.note_trees.put(
            key, NoteTree(newest=event, place=place, peaks=peaks, spent=tree.spent if tree else 0)
        ),
        notes=state.notes.put((key, size), NoteRow(leaf=leaf, root=root, accounts=accounts)),
        note_owners=state.note_owners.put((key, owner), True),
    )
    return Done(state, (*done.events, event))


def spend_note(state: State, call: Incoming[SpendNote]) -> Done:
    """Redeem a note: verify its zero-knowledge proof, mark its serial (nullifier) as spent, and pay the receiver.

    The proof is the most expensive check, so it comes last. Every earlier root is valid, because no leaf is removed.
    `FALSE_NOTES` is the signer's hourly quota of invalid proofs.
    """
    value = call.value
    key = value_digest(call.value.kind)
    amount = call.value.kind.amount_micro
    refuse_if(amount > 0 and value.receiver not in state.accounts, Status.ACCOUNT_UNKNOWN, value.receiver.hex())
    refuse_if(not state.accounts[call.signer].name, Status.NOT_AUTHORISED)
    refuse_if(get_root_at(state, key, value.size) != value.root, Status.NOTE_ROOT_UNKNOWN)
    tree = state.note_trees[key]
    # The nullifier prevents spending a note twice. The count limits the loss to this tree if proofs could be forged.
    refuse_if((key, value.nullifier) in state.spent_notes or tree.spent >= tree.newest.size, Status.NOTE_SPENT)
    check_quota(state, FALSE_NOTES, call.signer)
    check = partial(notes.is_valid_spend, notes.system_of(state.genesis), value)
    refuse_if(not call.block.judge(call.id, check), Status.NOTE_FORGED)
    accounts = state.notes[key, value.size - 1].accounts
    event = NoteSpent(
        network=state.network,
        kind=value.kind,
        nullifier=value.nullifier,
        receiver=value.receiver,
        size=value.size,
        accounts=accounts,
        time_ms=Millis(state.time_ms),
    )
    state = replace(
        _pay_receiver(state, value.receiver, amount) if amount else state,
        note_trees=state.note_trees.put(key, changed(tree, spent=tree.spent + 1)),
        spent_notes=state.spent_notes.put((key, value.nullifier), KeptEvent(encode(event), state.events)),
    )
    return Done(state, (event,))


def _pay_receiver(state: State, receiver: NodeId, amount_micro: int) -> State:
    """Pay a redeemed note's amount to `receiver`. If this is its first money, give the account the role "anonymous".

    Such an account may belong to anybody, so it does not count in an anonymity set. The receiver has not consented to
    the payment, so the role must not take away any of its rights.
    """
    account = state.accounts[receiver]
    if account.role == "requester" and not (account.name or account.movements or account.balance_micro):
        state = with_account(state, receiver, role=ANONYMOUS)
    return record_movement(
        credit_account(state, receiver, amount_micro), receiver, build_movement(state, amount_micro, "from a note")
    )


def get_root_at(state: State, tree: Digest, size: int) -> bytes | None:
    """Return the root that a tree had with `size` leaves, or None. `tree` is the digest of the notes' kind."""
    row = state.notes.get((tree, size - 1))
    return row.root if row else None


def get_newest_event(state: State, kind: NoteKind) -> KeptEvent | None:
    """Return the event that added the newest note of this kind, with its log index, or None."""
    tree = state.note_trees.get(value_digest(kind))
    return KeptEvent(encode(tree.newest), tree.place) if tree else None


def read_leaves(state: State, kind: NoteKind, start: int) -> bytes:
    """Return a page of concatenated leaves from index `start`. A client needs them to prove that it has a note."""
    tree = state.note_trees.get(key := value_digest(kind))
    end = min(tree.newest.size if tree else 0, start + PAGE_LEAVES)
    return b"".join(state.notes[key, position].leaf for position in range(start, end))
