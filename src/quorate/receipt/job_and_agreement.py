"""Steps 0 to 7 of checking a receipt: its form, the network, keys and signatures, the job, the agreement, the roster of
candidate providers, and the escrow.

Each step is a function. It returns a sentence about what it found, or raises if something is wrong.
"""

from __future__ import annotations

from itertools import pairwise

from quorate.cohort.selection import operators
from quorate.crypto.checkpoints import last_era, trust_of
from quorate.crypto.digests import body_digest, value_digest
from quorate.crypto.signing import check_bundle, node_id
from quorate.execute.kinds import agreed_engine, kind_of
from quorate.market.offer_fit import broken_terms, compute_usable_until_ms, misfit
from quorate.market.pricing import escrow_micro, job_price_at_most, prices_for, spend_at_most
from quorate.model.agreement import EscrowOpened, RosterEntry
from quorate.model.checks import ConfirmersDrawn
from quorate.model.demands import OWN_SEQUENCER
from quorate.model.network import Checkpoint, check_caps
from quorate.model.offer import Offer
from quorate.model.outcome import Receipt
from quorate.model.payments.channel import ChannelOpened
from quorate.model.serialization.codec import decode, encode
from quorate.model.serialization.minimum_protocol import protocol_of
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import ROUNDS_MAX, Digest
from quorate.model.users.key_recovery import KeysReplaced
from quorate.privacy.tiers import tier_of
from quorate.receipt.channel import check_opening
from quorate.receipt.contract_call import check_panel
from quorate.receipt.events import verify_event_inclusion
from quorate.receipt.parsed_receipt import ParsedReceipt, StepFailed, body_of, require, short
from quorate.verify.methods import method_of, uses_check


def check_form(parsed: ParsedReceipt) -> str:
    """Check that a receipt is canonical and within its size limit, with sorted lists and numbered rounds (step 0).

    Returns a summary sentence for the verification report, or raises StepFailed.
    """
    data = encode(parsed.receipt)
    require(decode(data, Receipt) == parsed.receipt, "the receipt changes when it is encoded and decoded again")
    stamps = [value_digest(stamp) for stamp in parsed.receipt.stamps]
    keys = [node_id(bundle) for bundle in parsed.receipt.bundles]
    for name, items in (("stamps", stamps), ("key bundles", keys)):
        require(
            all(low < high for low, high in pairwise(items)),
            f"the receipt's {name} are not sorted, or one appears twice",
        )
    numbers = [record.round for record in parsed.receipt.rounds]
    require(numbers == [*range(1, len(numbers) + 1)], "the receipt's rounds are not numbered consecutively from 1")
    return f"a receipt of {len(data)} bytes, {len(numbers)} round(s)"


def check_network(parsed: ParsedReceipt, pinned: Digest | None) -> str:
    """Check that a receipt belongs to the network that the reader trusts (step 1).

    `pinned` is that network's id; with None, any network passes. Returns a summary sentence for the verification
    report, or raises StepFailed.
    """
    if pinned is None:
        return f"the receipt claims network {parsed.network.hex()}, which is not verified: no network id was given"
    require(parsed.network == pinned, f"the receipt belongs to network {parsed.network.hex()}, not to {pinned.hex()}")
    return f"of network {parsed.network.hex()}"


def check_keys(parsed: ParsedReceipt) -> str:
    """Check that a receipt has exactly one valid bundle of public keys for each signer, in an accepted suite (step 2).

    Returns a summary sentence for the verification report, or raises StepFailed.

    The digest of a bundle must be its signer's NodeId. Only the requester may have replaced its keys, which step 7
    proves.
    """
    require(len(parsed.keys) == len(parsed.receipt.bundles), "one signer has two key bundles")
    signers = {signed.signer for signed in parsed.signed}
    known = {node_id(account.bundle) for account in parsed.receipt.genesis.accounts} | parsed.ledger
    for signer, bundle in parsed.keys.items():
        name = short(signer)
        require(
            bundle.suite in parsed.receipt.genesis.suites,
            f"{name} signs with {bundle.suite}, which the network does not accept",
        )
        require(signer in signers, f"the key bundle of {name} signs nothing")
        check_bundle(bundle)
    missing = signers - parsed.keys.keys()
    require(not missing, f"the key bundle of {short(min(missing, default=b''))} is missing")
    if signers <= known:
        return f"{len(signers)} signers, all of them in the genesis"
    return (
        f"{len(signers)} signers, {len(signers & known)} of them in the genesis; the ledger registered the others "
        "before accepting their statements"
    )


def check_signatures(parsed: ParsedReceipt) -> str:
    """Check that each statement in a receipt is validly signed, and that no signature is unused (step 3).

    Returns a summary sentence for the verification report. Raises StepFailed or PeerError.
    """
    for signed in parsed.signed:
        parsed.verify(signed)
    unused = {value_digest(stamp) for stamp in parsed.receipt.stamps} - {signed.stamp for signed in parsed.signed}
    require(not unused, f"the batch signature {short(min(unused, default=b''))} signs nothing")
    return f"{len(parsed.signed)} statements under {len(parsed.receipt.stamps)} signatures"


def check_job(parsed: ParsedReceipt) -> str:
    """Check that a receipt's job is signed by its requester, and is within the network's limits (step 4).

    A private job must also prove that the requester owns its input. Returns a summary sentence for the verification
    report. Raises StepFailed or a QuorateError.
    """
    job = parsed.job
    core = parsed.job.core
    require(parsed.receipt.job.signer == core.requester, "the job is not signed by its requester")
    require(core.network == parsed.network, "the job is for another network")
    check_caps(job, parsed.receipt.genesis)
    kind_of(core.program)  # raises for an unknown kind, whose trust assumptions cannot be listed
    tier_of(core).public.verify(job)
    session = tier_of(core).public.session(core, parsed.receipt.program)
    is_proved = method_of(core.proof).is_proved
    # No later step would verify these fields, so a forger could use them to show anything in a valid receipt.
    require(is_proved or parsed.receipt.proved is None, "the receipt has a proof statement, but the job uses no proof")
    require(
        session is not None or is_proved or not parsed.receipt.program,
        "the receipt includes a program that no step verifies",
    )
    return f"{' '.join(core.privacy) or core.privacy_level} job {parsed.job_id.hex()} of {short(core.requester)}"


def check_agreement(parsed: ParsedReceipt) -> str:
    """Check that a receipt's agreement is signed by the requester's node, on the job's terms and budget (step 5).

    Returns a summary sentence for the verification report, or raises StepFailed.
    """
    terms = parsed.agreement
    core = parsed.job.core
    require(parsed.receipt.agreement.signer == core.node, "the agreement is not signed by the node that the job names")
    named = (terms.network, terms.job, terms.requester, terms.node)
    require(named == (parsed.network, parsed.job_id, core.requester, core.node), "the agreement belongs to another job")
    # The node signs the agreement, but the requester pays. So the node must not weaken the proof method, change the
    # timeouts or the bond, or exceed the budget.
    expected_proof = method_of(core.proof).agreed(parsed.receipt.genesis)
    require(
        terms.proof == expected_proof,
        "the agreement's proof method differs from the one that the job and its network specify",
    )
    require(terms.timeouts == core.timeouts, "the agreement's timeouts differ from those of the job")
    require(
        terms.bond_micro == parsed.receipt.genesis.bond_micro, "the agreement's bond differs from the network's bond"
    )
    require(spend_at_most(terms) <= core.budget_micro, "the agreement may cost more than the budget of the job")
    trust = terms.ledger_trust
    require(
        trust == trust_of(parsed.receipt.genesis), "the agreement trusts a ledger that does not belong to this network"
    )
    # A requester that orders the ledger could influence the draw, so the job must allow that explicitly.
    own_signers = {terms.requester, terms.node} & set(trust.signers)
    require(
        not own_signers or OWN_SEQUENCER in core.demands.allow,
        "the requester's side orders the ledger itself, which the job does not allow",
    )
    return f"{terms.proof.method}, up to {terms.rounds} round(s), at most {spend_at_most(terms)} micro-credits"


def check_roster(parsed: ParsedReceipt) -> str:
    """Check a receipt's roster, the list of candidate providers, against the agreement and their offers (step 6).

    Each offer must be in the roster and fit the job. Returns a summary sentence for the verification report, or raises
    StepFailed.
    """
    roster = parsed.receipt.roster
    terms = parsed.agreement
    panel = parsed.panel
    if panel:
        require(roster == panel.roster, "the members are not those that the ledger named")
    else:
        require(parsed.job.core.disputes is None, "the ledger has not drawn this jury")
        require(value_digest(roster) == terms.roster, "the roster differs from the one in the agreement")
    require(roster.network == parsed.network, "the roster belongs to another network")
    providers = [entry.provider for entry in roster.entries]
    require(bool(providers), "the roster is empty")
    require(all(low < high for low, high in pairwise(providers)), "the roster is not sorted, or lists a provider twice")
    entries = {entry.provider: entry for entry in roster.entries}
    # A round takes one member per operator. With a false operator name, one party could cast several votes.
    admitted = {node_id(account.bundle): account for account in parsed.receipt.genesis.accounts}
    founders = [(entry, admitted[entry.provider]) for entry in roster.entries if entry.provider in admitted]
    renamed = [
        entry
        for entry, account in founders
        if (entry.operator, entry.neighbourhood) != (account.operator, account.neighbourhood)
    ]
    require(not renamed, f"the roster names another operator than the genesis in {len(renamed)} place(s)")
    if broken := broken_terms(parsed.job, terms, roster):
        raise StepFailed(broken.sentence)
    for signed in parsed.receipt.offers:
        _check_offer(parsed, signed, entries.get(signed.signer))
    require(len(parsed.offers) == len(parsed.receipt.offers), "the receipt has two offers from one provider")
    if panel:
        return check_panel(parsed, panel)
    replicas = terms.proof.replicas
    operator_count = operators(roster)
    require(
        terms.rounds <= min(ROUNDS_MAX, operator_count // replicas),
        f"the agreement allows {terms.rounds} rounds, which is too many with {operator_count} operators",
    )
    require(
        terms.reserves <= operator_count - terms.rounds * replicas,
        f"the agreement has {terms.reserves} reserve members, which is too many with {operator_count} operators",
    )
    return f"{len(providers)} providers of {operator_count} operators, {len(parsed.receipt.offers)} offers shown"


def _check_offer(parsed: ParsedReceipt, signed: Signed, entry: RosterEntry | None) -> None:
    """Raise StepFailed unless a provider's offer is the listed one, fits the job, and is within the agreed prices.

    `entry` is the provider's entry in the roster of candidates, or None if it has none.
    """
    offer = body_of(signed, Offer)
    terms = parsed.agreement
    name = short(signed.signer)
    if entry is None or body_digest("offer", signed.body) != entry.offer:
        raise StepFailed(f"the offer of {name} is not the one in the roster")
    named = (offer.network, offer.provider)
    require(
        named == (parsed.network, entry.provider),
        f"the offer of {name} names another network or provider than the roster",
    )
    core = parsed.job.core
    engine = agreed_engine(core.program.kind, offer.engine_for(core.program))
    require(
        engine == terms.engine,
        f"{name} offers engine {engine or offer.engine}, but the agreement specifies {terms.engine or 'any'}",
    )
    if mismatch := misfit(core, offer):
        raise StepFailed(f"{name} {mismatch.sentence}")
    prices = prices_for(core, offer)
    is_too_expensive = (
        job_price_at_most(prices, parsed.job) > terms.price_max_micro or prices.attempt_micro > terms.attempt_max_micro
    )
    require(not is_too_expensive, f"{name} charges more than the agreement covers")
    is_too_weak = core.demands.require_post_quantum and not parsed.keys[offer.provider].suite.post_quantum
    require(
        not is_too_weak,
        f"{name} signs with {parsed.keys[offer.provider].suite}, but the job demands post-quantum signatures",
    )


def verify_inclusion(parsed: ParsedReceipt, proven: Proven, pinned: Checkpoint | None) -> Checkpoint:
    """Verify that the event in `proven` is in the ledger's log, and return the signed checkpoint that proves it.

    `pinned` is a ledger checkpoint that the reader already trusts, if any. Raises PeerError if the proof is invalid,
    and StepFailed if it contradicts `pinned`.
    """
    checkpoint = verify_event_inclusion(proven, parsed.history, parsed.verify)
    # Two signed roots for a log of the same size prove that the ledger keeps two histories.
    if pinned is not None and pinned.size == checkpoint.size:
        require(pinned.root == checkpoint.root, f"the ledger has shown another log of {pinned.size} events")
    return checkpoint


def _check_later_keys(parsed: ParsedReceipt, proven: Proven, pinned: Checkpoint | None) -> None:
    """Check that a requester who replaced its keys did so on the ledger before the job's escrow was opened.

    `proven` is the ledger's record of the replacement, which must name the keys that signed the job. `pinned` is a
    ledger checkpoint that the reader already trusts, if any. Raises StepFailed or PeerError.
    """
    verify_inclusion(parsed, proven, pinned)
    event = decode(proven.event, KeysReplaced)
    requester = parsed.job.core.requester
    named = (event.network, event.account, event.bundle)
    require(
        named == (parsed.network, requester, parsed.keys[requester]),
        "the key replacement in the receipt is not for the keys that signed the job",
    )
    is_early = bool(parsed.agreement.channel) or event.height < parsed.opened.height
    require(is_early, "the keys that signed the job were not yet valid when the escrow was opened")


def _check_second_draw(parsed: ParsedReceipt, proven: Proven, pinned: Checkpoint | None) -> None:
    """Check that the ledger drew the order of this job's confirmers. Raises StepFailed or PeerError."""
    require(uses_check(parsed.agreement.proof), "the receipt has a draw of confirmers, but its proof method has none")
    verify_inclusion(parsed, proven, pinned)
    drawn = decode(proven.event, ConfirmersDrawn)
    named = (drawn.network, drawn.agreement)
    require(named == (parsed.network, parsed.agreement_id), "the draw of confirmers belongs to another agreement")


def check_escrow(parsed: ParsedReceipt, pinned: Checkpoint | None) -> str:
    """Check that the ledger locked a job's funds (escrow or channel) before job and offers expired (step 7).

    `pinned` is a ledger checkpoint that the reader already trusts, if any. Returns a summary sentence for the
    verification report. Raises StepFailed or PeerError.
    """
    checkpoint = verify_inclusion(parsed, parsed.receipt.escrow, pinned)
    opened = parsed.opened
    terms = parsed.agreement
    if isinstance(opened, EscrowOpened):
        named = (opened.network, opened.agreement, opened.job)
        require(
            named == (parsed.network, parsed.agreement_id, parsed.job_id), "the escrow belongs to another agreement"
        )
        call = parsed.job.core.effective_call
        required_micro = escrow_micro(terms) + (call.deposit_micro if call else 0)
        require(
            opened.escrow_micro == required_micro, "the escrow holds a different amount than the agreement requires"
        )
        # The job, agreement and offers predate an escrow, so its protocol version must support them. This check does
        # not apply to a channel, which may have been opened under an earlier protocol.
        is_in_force = protocol_of((parsed.job, terms, *parsed.offers.values())) <= checkpoint.protocol
        require(
            is_in_force,
            f"the receipt uses a field that does not exist in protocol {checkpoint.protocol} of its checkpoint",
        )
    if parsed.receipt.handovers:
        needed = last_era(
            (parsed.receipt.escrow, parsed.receipt.settlement, parsed.receipt.replaced, parsed.receipt.confirmers)
        )
        require(
            len(parsed.receipt.handovers) == needed,
            f"the receipt's checkpoints need {needed} handover(s) between validator sets",
        )
    if parsed.receipt.replaced:
        _check_later_keys(parsed, parsed.receipt.replaced, pinned)
    if parsed.receipt.confirmers:
        _check_second_draw(parsed, parsed.receipt.confirmers, pinned)
    early = opened.height <= checkpoint.height and opened.time_ms <= checkpoint.time_ms
    require(early, "the escrow is dated after its checkpoint")
    require(opened.time_ms < min(parsed.job.core.expires_ms, terms.settle_by_ms), "the escrow was opened too late")
    expired = [offer for offer in parsed.offers.values() if compute_usable_until_ms(offer, terms) <= opened.time_ms]
    require(not expired, f"the offer of {short(expired[0].provider) if expired else ''} had expired")
    if isinstance(opened, ChannelOpened):
        return check_opening(parsed, opened, checkpoint)
    return f"{opened.escrow_micro} micro-credits held at height {opened.height}, as of checkpoint {checkpoint.height}"
