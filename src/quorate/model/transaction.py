"""The transactions and queries that parties send to the ledger. A transaction's id is the digest of its signed body."""

from typing import Annotated

import msgspec

from quorate.model.agreement import Agreement, Roster
from quorate.model.claim import Opening
from quorate.model.contracts.contract import BYTECODE_BYTES_MAX, Deployment
from quorate.model.contracts.contract_call import BALANCES_MAX, Balance, Id
from quorate.model.dispute import JOB_BYTES_MAX
from quorate.model.market.discovery import KNOWN_MAX
from quorate.model.market.request_for_offers import BIDS_MAX, Ask
from quorate.model.offer import Prices
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import COHORT_MAX, KIB, ROUNDS_MAX, Bytes32, Count, Hash, Members, Micro, Ms, Node, Word

POSTED_RESULT_BYTES_MAX = 256 << 10
RESULT_PART_BYTES = 512 * KIB
PROVED_INPUT_BYTES_MAX = 64 * KIB
JOB_PROOF_BYTES_MAX = 1024 * KIB
"""A job's input and proof must fit into one transaction, together with its program."""
EVIDENCE_MAX = 8 * COHORT_MAX * ROUNDS_MAX
Evidence = Annotated[tuple[Signed, ...], msgspec.Meta(max_length=EVIDENCE_MAX)]
Openings = Annotated[tuple[Opening, ...], msgspec.Meta(max_length=COHORT_MAX * ROUNDS_MAX)]


class Register(Value, frozen=True, tag="register"):
    """Registers a key bundle as an account. `role` is provider, requester, node or validator. If a governor signs, the
    account becomes a member with a unique `name`. `operator` runs it, and `neighbourhood` groups operators that might
    collude. The `user` of a node gets an account too. Anyone may self-register without these four fields, but does not
    become a member. If several governors must approve, `invitation` is the id of an invitation that they approved."""

    network: Hash
    bundle: KeyBundle
    role: Word
    name: Word
    operator: Word
    neighbourhood: Word
    user: KeyBundle | None
    invitation: Annotated[Word, Since(10)] = ""


class Remove(Value, frozen=True, tag="remove"):
    """Ends the membership of `account` permanently. The signer is the account, or a governor that may decide alone. The
    account's offers end, and the withdrawal of all its stake begins."""

    network: Hash
    account: Node


class TransferCredits(Value, frozen=True, tag="transfer"):
    """Moves money from the signer's free balance to `to`. `nonce` makes equal transfers distinct. After `expires_ms`
    the ledger refuses the transfer, so that it need not remember it for ever."""

    network: Hash
    to: Node
    amount_micro: Micro
    expires_ms: Ms
    nonce: Bytes32


class DepositStake(Value, frozen=True, tag="deposit"):
    """Moves money from the signer's free balance to its stake, which backs its bonds. It expires like a transfer."""

    network: Hash
    amount_micro: Micro
    expires_ms: Ms
    nonce: Bytes32


class TakeStake(Value, frozen=True, tag="take_stake"):
    """Starts a withdrawal from the signer's stake to its free balance. It expires like a transfer."""

    network: Hash
    amount_micro: Micro
    expires_ms: Ms
    nonce: Bytes32


class PostOffer(Value, frozen=True, tag="post_offer"):
    """Puts a signed Offer of the signer on the ledger, where it is valid until it expires."""

    network: Hash
    offer: Signed


class WithdrawOffer(Value, frozen=True, tag="withdraw_offer"):
    """Withdraws every offer of the signer that was issued at `issued_ms` or before. Nobody can post them again. Running
    jobs go on."""

    network: Hash
    issued_ms: Ms


class OpenEscrow(Value, frozen=True, tag="open_escrow"):
    """Opens the escrow of an agreement. The requester's node signs the transaction, and thereby the agreement. `job` is
    signed by the requester. `roster` may be omitted if the ledger already has it. `offers` are the roster's responses
    to `ask`, a request for offers. They are included because they were never posted on the ledger. For a check, they
    are the last offers of sleeping providers, which the ledger has dropped."""

    network: Hash
    job: Signed
    agreement: Agreement
    roster: Roster | None
    ask: Ask | None
    offers: Annotated[tuple[Signed, ...], msgspec.Meta(max_length=BIDS_MAX)]


class Deploy(Value, frozen=True, tag="deploy"):
    """Puts a contract on the ledger, as its deployer signed it."""

    network: Hash
    deployment: Signed


class DrawPanel(Value, frozen=True, tag="draw_panel"):
    """Asks the ledger to draw a new *panel* for a contract: the providers that run its calls. `after_ms` is the time of
    the panel that it replaces, or 0 for the first one."""

    network: Hash
    contract: Hash
    after_ms: Ms


class CallRoll(Value, frozen=True, tag="call_roll"):
    """Starts a roll call: a contract call's members must show that they are online. The requester's node sends it."""

    network: Hash
    agreement: Hash


class Present(Value, frozen=True, tag="present"):
    """A member's response to the roll call of `agreement` that ends at `answer_by_ms`. That deadline is included so
    that a response to an earlier roll call cannot be replayed."""

    network: Hash
    agreement: Hash
    answer_by_ms: Ms


class Settle(Value, frozen=True, tag="settle"):
    """Asks the ledger to settle an agreement. Anyone may send it. The evidence is the signed assignments, commits,
    RoundCloses and DeliveryAck, and the openings (message 11). `outcome` is the agreed output of a contract call, whose
    effects the ledger applies. It is empty for other jobs."""

    network: Hash
    agreement: Hash
    evidence: Evidence
    openings: Openings
    outcome: Annotated[bytes, msgspec.Meta(max_length=POSTED_RESULT_BYTES_MAX)]


class Cancel(Value, frozen=True, tag="cancel"):
    """The requester's side cancels the agreement, with the signed commitments and CancelAcks of members (R6). In the
    window that follows, a member that had started posts its Assignment and its CancelAck in the same way."""

    network: Hash
    agreement: Hash
    evidence: Evidence


class Expire(Value, frozen=True, tag="expire"):
    """Asks for a refund of the escrow. Anyone may send it after `settle_by_ms`. Valid openings in the evidence still
    earn attempt fees, and reported use earns its price."""

    network: Hash
    agreement: Hash


SealedOpening = Annotated[bytes, msgspec.Meta(max_length=4096)]


class ForceRound(Value, frozen=True, tag="force_round"):
    """Starts a *forced round*, which votes on the ledger, by opening its commit and reveal windows. A member sends it,
    with its assignment and commitment, if the requester's side stalls or cheats. `sealed_opening` is an optional backup
    that only the member can decrypt, in case it loses its store while its bond is at stake."""

    network: Hash
    agreement: Hash
    round: Count
    evidence: Evidence
    sealed_opening: SealedOpening


class ForceCommit(Value, frozen=True, tag="force_commit"):
    """A member's commitment inside the commit window. `sealed_opening` is as in ForceRound."""

    network: Hash
    agreement: Hash
    round: Count
    evidence: Evidence
    sealed_opening: SealedOpening


class ForceReveal(Value, frozen=True, tag="force_reveal"):
    """A member's opening inside the reveal window. `result` is its sealed result, which replaces a DeliveryAck."""

    network: Hash
    agreement: Hash
    round: Count
    opening: Opening
    result: Annotated[bytes, msgspec.Meta(max_length=POSTED_RESULT_BYTES_MAX)]


class PostResultPart(Value, frozen=True, tag="post_result_part"):
    """One part of a member's result that is too large for its ForceReveal. `data` belongs at `offset` in the result
    followed by the log. A part without data starts an upload. `nonce` distinguishes the member's attempts."""

    first_protocol = 10
    network: Hash
    agreement: Hash
    nonce: Hash
    result_bytes: Count
    log_bytes: Count
    offset: Count
    data: Annotated[bytes, msgspec.Meta(max_length=RESULT_PART_BYTES)]

    @property
    def left_bytes(self) -> int:
        return self.result_bytes + self.log_bytes - self.offset - len(self.data)


class CloseForced(Value, frozen=True, tag="close_forced"):
    """Asks the ledger to settle a forced round from its evidence. Anyone may send it after the reveal window."""

    network: Hash
    agreement: Hash


class ProofFiles(Part, frozen=True):
    """The files needed to check a claim of a job with proof `stark`: the body of the job, its program, its input, and
    the file that the claim names as its evidence. `proof` is empty for the claim that the run is too long to prove."""

    job: Annotated[bytes, msgspec.Meta(max_length=JOB_BYTES_MAX)]
    program: Annotated[bytes, msgspec.Meta(max_length=BYTECODE_BYTES_MAX)]
    input: Annotated[bytes, msgspec.Meta(max_length=PROVED_INPUT_BYTES_MAX)]
    proof: Annotated[bytes, msgspec.Meta(max_length=JOB_PROOF_BYTES_MAX)]


class CheckProof(Value, frozen=True, tag="check_proof"):
    """Asks the ledger to check a member's claim, once. The member sends it if its result is not acknowledged, and the
    requester's side sends it if the proof is invalid. `opening` opens the member's signed `commit`. A valid claim
    counts as delivered. An invalid claim costs the member its bond."""

    network: Hash
    agreement: Hash
    commit: Signed
    opening: Opening
    files: ProofFiles


class Equivocation(Value, frozen=True, tag="equivocation"):
    """Proves that an account signed two different statements for the same (network, agreement, round, phase). It loses
    its bond for this (R8)."""

    network: Hash
    first: Signed
    second: Signed


NOT_NOW = "not_now"
"""The ledger's status when it has no room for new work. Nothing was decided, so the sender should retry later."""


class Answer(Value, frozen=True, tag="answer"):
    """The ledger's response to the transaction with digest `transaction`. The resulting events arrive separately, as
    `Proven` values with their proofs."""

    network: Hash
    transaction: Hash
    status: Word
    detail: Word
    account: Node


class AskContract(Value, frozen=True, tag="ask_contract"):
    """A node asks for the head of a contract and for balances. `accounts` has the short ids that contracts use."""

    network: Hash
    contract: Hash
    accounts: Annotated[tuple[Id, ...], msgspec.Meta(max_length=BALANCES_MAX)]


class Panel(Part, frozen=True):
    """The current panel of a contract. `members` run the next call: they are the first providers of the draw at
    `drawn_ms` that have a valid offer. `prices` has the prices of these offers, in the same order. The agreement of a
    call must cover them. `due` means that the panel may be replaced with a `DrawPanel`."""

    members: Members
    prices: Annotated[tuple[Prices, ...], msgspec.Meta(max_length=COHORT_MAX)]
    engine: Word
    drawn_ms: Ms
    due: bool


class Head(Part, frozen=True):
    """The head of a contract: the key of its state, the number of calls that led to it, its balance, and the panel that
    runs the next call. `holders` should have the bytes of the state: the members that agreed on the last call, and the
    node of its caller."""

    deployment: Deployment
    state: Hash
    version: Count
    balance_micro: Micro
    holders: Members
    panel: Panel


class ContractHead(Value, frozen=True, tag="contract_head"):
    """The ledger's response to `AskContract`, at `height`. `head` is None if there is no such contract. `balances`
    covers the requested accounts that exist, in order."""

    network: Hash
    contract: Hash
    head: Head | None
    balances: Annotated[tuple[Balance, ...], msgspec.Meta(max_length=BALANCES_MAX)]
    epoch: Count
    height: Count


class AskStanding(Value, frozen=True, tag="ask_standing"):
    """A node asks for the valid offers and the reputation of the `providers` that it names."""

    network: Hash
    providers: Annotated[tuple[Node, ...], msgspec.Meta(max_length=KNOWN_MAX)]


class AskOffer(Value, frozen=True, tag="ask_offer"):
    """A node asks a provider for an offer of which it has only the digest."""

    network: Hash
    offer: Hash


class StandingEntry(Part, frozen=True):
    """A provider's valid offer, its reputation (0 to 10,000), its operator and its neighbourhood. `free_stake_micro` is
    the part of its stake that is still available for sureties, which are bonds above the network's usual bond."""

    provider: Node
    operator: Word
    neighbourhood: Word
    offer: Hash
    reputation: Count
    free_stake_micro: Annotated[Count, Since(10)] = 0


class Standing(Value, frozen=True, tag="standing"):
    """The ledger's response to `AskStanding` at `height`, sorted by provider. The `sleepers` have no valid offer, but
    had one recently. Their `offer` is zeros."""

    network: Hash
    height: Count
    entries: Annotated[tuple[StandingEntry, ...], msgspec.Meta(max_length=4096)]
    sleepers: Annotated[tuple[StandingEntry, ...], msgspec.Meta(max_length=KNOWN_MAX), Since(16)] = ()
