"""The rules of notes (docs/adr/0146).

    balance, or a settled job ──AddNote──▶ a leaf in the tree of its kind ──SpendNote──▶ any receiver

A tree pays out no more notes than it has. So even a broken proof system could take only the money of the pool.
"""

from __future__ import annotations

from msgspec.structs import replace as changed

from quorate.crypto.digests import body_digest, value_digest
from quorate.ledger.account_history import movement, noted
from quorate.ledger.accounts import refuse_out_of_term
from quorate.ledger.evm import is_refuted
from quorate.ledger.rate_limits import FALSE_NOTES, MOVES, refuse_if_used_up, used
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import KeptEvent, NoteRow, NoteTree, State, credited, replace, with_account
from quorate.ledger.status_codes import Status, refuse_if
from quorate.model.codec import decode, encode
from quorate.model.job import Job
from quorate.model.note import NOTE_FEE_MICRO, PAGE_LEAVES, AddNote, NoteAdded, NoteKind, NoteSpent, SpendNote
from quorate.model.ticket import AMOUNTS_MICRO, ANONYMOUS
from quorate.model.trap import RunStatus
from quorate.model.units import Digest, JobId, Millis, NodeId
from quorate.verify.stark import notes


def add_note(state: State, call: Incoming[AddNote]) -> Done:
    value, kind = call.value, call.value.kind
    is_money = kind.amount_micro in AMOUNTS_MICRO and kind.program is None and not value.job
    refuse_if(not is_money and (kind.amount_micro > 0 or kind.program is None), Status.MALFORMED, "kind")
    refuse_if(not notes.is_note_digest(value.leaf), Status.MALFORMED, "leaf")
    refuse_if(state.genesis.verifier is None, Status.MALFORMED, "this network has no proof system")
    refuse_out_of_term(call.value.expires_ms, call.block)
    state = state if is_money else _result_taken(state, call)
    price = kind.amount_micro + NOTE_FEE_MICRO
    refuse_if(state.accounts[call.signer].balance_micro < price, Status.BALANCE_TOO_LOW)
    state = credited(used(state, MOVES, call.signer), call.signer, -price)
    return _added(noted(state, call.signer, movement(state, -price, "note")), value, call.signer)


def _result_taken(state: State, call: Incoming[AddNote]) -> State:
    """The ledger keeps a settled job for a day. A jury that refutes it later cannot find its note."""
    job = JobId(body_digest("job", call.value.job))
    escrow = state.escrows.get(taken.agreement) if (taken := state.jobs.get(job)) else None
    is_own = escrow is not None and escrow.agreement.requester == call.signer
    vote = escrow.vote if escrow and is_own and not is_refuted(state, job) else None
    refuse_if(vote is None or vote.status != RunStatus.SUCCESS, Status.NO_RESULT)
    refuse_if(decode(call.value.job, Job).core.program.digest != call.value.kind.program, Status.NO_RESULT)
    refuse_if(job in state.noted_jobs, Status.RESULT_NOTED)
    return replace(state, noted_jobs=state.noted_jobs.put(job, True))


def _added(state: State, value: AddNote, owner: NodeId) -> Done:
    key = value_digest(value.kind)
    tree = state.note_trees.get(key)
    size, accounts = (tree.newest.size, tree.newest.accounts) if tree else (0, 0)
    root, peaks = notes.grown(notes.system_of(state.genesis), size, tree.peaks if tree else b"", value.leaf)
    accounts += (key, owner) not in state.note_owners and state.accounts[owner].role != ANONYMOUS
    event = NoteAdded(state.network, value.kind, root, size + 1, accounts)
    state = replace(
        state,
        note_trees=state.note_trees.put(key, NoteTree(event, state.events, peaks, tree.spent if tree else 0)),
        notes=state.notes.put((key, size), NoteRow(value.leaf, root, accounts)),
        note_owners=state.note_owners.put((key, owner), True),
    )
    return Done(state, (event,))


def spend_note(state: State, call: Incoming[SpendNote]) -> Done:
    """The proof costs most, so it comes last. Every earlier root counts, because no leaf ever leaves its tree."""
    value = call.value
    key = value_digest(call.value.kind)
    amount = call.value.kind.amount_micro
    refuse_if(amount > 0 and value.receiver not in state.accounts, Status.ACCOUNT_UNKNOWN, value.receiver.hex())
    refuse_if(not state.accounts[call.signer].name, Status.NOT_AUTHORISED)
    refuse_if(root_at(state, key, value.size) != value.root, Status.NOTE_ROOT_UNKNOWN)
    tree = state.note_trees[key]
    refuse_if((key, value.nullifier) in state.spent_notes or tree.spent >= tree.newest.size, Status.NOTE_SPENT)
    refuse_if_used_up(state, FALSE_NOTES, call.signer)
    refuse_if(not notes.holds(notes.system_of(state.genesis), value), Status.NOTE_FORGED)
    crowd = value.size, state.notes[key, value.size - 1].accounts
    event = NoteSpent(state.network, value.kind, value.nullifier, value.receiver, *crowd, Millis(state.time_ms))
    state = replace(
        _paid(state, value.receiver, amount) if amount else state,
        note_trees=state.note_trees.put(key, changed(tree, spent=tree.spent + 1)),
        spent_notes=state.spent_notes.put((key, value.nullifier), KeptEvent(encode(event), state.events)),
    )
    return Done(state, (event,))


def _paid(state: State, receiver: NodeId, amount_micro: int) -> State:
    """An account that begins with a note may be anybody's, so it does not count in a crowd. The receiver was not
    asked, so it must lose no right."""
    account = state.accounts[receiver]
    if account.role == "requester" and not (account.name or account.movements or account.balance_micro):
        state = with_account(state, receiver, role=ANONYMOUS)
    return noted(credited(state, receiver, amount_micro), receiver, movement(state, amount_micro, "from a note"))


def root_at(state: State, tree: Digest, size: int) -> bytes | None:
    row = state.notes.get((tree, size - 1))
    return row.root if row else None


def newest_event(state: State, kind: NoteKind) -> KeptEvent | None:
    tree = state.note_trees.get(value_digest(kind))
    return KeptEvent(encode(tree.newest), tree.place) if tree else None


def leaves_from(state: State, kind: NoteKind, start: int) -> bytes:
    """One page."""
    tree = state.note_trees.get(key := value_digest(kind))
    end = min(tree.newest.size if tree else 0, start + PAGE_LEAVES)
    return b"".join(state.notes[key, position].leaf for position in range(start, end))
