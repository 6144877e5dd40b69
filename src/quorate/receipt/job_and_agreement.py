"""Steps 0 to 7 of checking a receipt: its form, the network, keys and signatures, the job, the agreement, the roster,
the escrow.

Each step is a function. It returns a sentence about what it found, or raises if something is wrong.
"""

from __future__ import annotations

from itertools import pairwise

from quorate.cohort.selection import operators
from quorate.crypto.checkpoints import last_era, trust_of
from quorate.crypto.digests import body_digest, value_digest
from quorate.crypto.signing import check_bundle, node_id
from quorate.execute.kinds import agreed_engine, kind_of
from quorate.market.offer_fit import broken_terms, misfit
from quorate.market.pricing import escrow_micro, job_price_at_most, prices_for, spend_at_most
from quorate.model.agreement import EscrowOpened, RosterEntry
from quorate.model.channel import ChannelOpened
from quorate.model.codec import decode, encode
from quorate.model.demands import OWN_SEQUENCER
from quorate.model.key_recovery import KeysReplaced
from quorate.model.minimum_protocol import protocol_of
from quorate.model.network import Checkpoint, check_caps
from quorate.model.offer import Offer
from quorate.model.outcome import Receipt
from quorate.model.signed_statements import Proven, Signed
from quorate.model.units import ROUNDS_MAX, Digest
from quorate.privacy.tiers import tier_of
from quorate.receipt.channel import check_opening
from quorate.receipt.contract_call import check_panel
from quorate.receipt.events import proving_checkpoint
from quorate.receipt.parsed_receipt import ParsedReceipt, StepFailed, body_of, require, short
from quorate.verify.methods import method_of


def check_form(parsed: ParsedReceipt) -> str:
    """Step 0. The receipt has the canonical form and an allowed size. Its lists are sorted and its rounds numbered."""
    data = encode(parsed.receipt)
    require(decode(data, Receipt) == parsed.receipt, "it does not decode to itself")
    stamps = [value_digest(stamp) for stamp in parsed.receipt.stamps]
    keys = [node_id(bundle) for bundle in parsed.receipt.bundles]
    for name, items in (("stamps", stamps), ("key bundles", keys)):
        require(all(low < high for low, high in pairwise(items)), f"its {name} are not sorted, or one is there twice")
    numbers = [record.round for record in parsed.receipt.rounds]
    require(numbers == [*range(1, len(numbers) + 1)], "its rounds are not numbered from 1 on")
    return f"a receipt of {len(data)} bytes, {len(numbers)} round(s)"


def check_network(parsed: ParsedReceipt, pinned: Digest | None) -> str:
    """Step 1. The genesis in the receipt belongs to the network with the given id."""
    if pinned is None:
        return f"it speaks of network {parsed.network.hex()}, which nothing vouches for: no network id was given"
    require(parsed.network == pinned, f"it is of network {parsed.network.hex()}, not of {pinned.hex()}")
    return f"of network {parsed.network.hex()}"


def check_keys(parsed: ParsedReceipt) -> str:
    """Step 2. Each key bundle has a signature suite that the network accepts, and its NodeId as digest. Only the
    requester may have later keys, which step 7 proves."""
    require(len(parsed.keys) == len(parsed.receipt.bundles), "one signer has two key bundles")
    signers = {signed.signer for signed in parsed.signed}
    known = {node_id(account.bundle) for account in parsed.receipt.genesis.accounts} | parsed.ledger
    for signer, bundle in parsed.keys.items():
        name = short(signer)
        require(bundle.suite in parsed.receipt.genesis.suites, f"{name} has {bundle.suite}, which the network refuses")
        require(signer in signers, f"the key bundle of {name} signs nothing")
        check_bundle(bundle)
    missing = signers - parsed.keys.keys()
    require(not missing, f"the key bundle of {short(min(missing, default=b''))} is missing")
    if signers <= known:
        return f"{len(signers)} signers, all of them in the genesis"
    return (
        f"{len(signers)} signers, {len(signers & known)} of them in the genesis; the ledger registered the others "
        "before it took their word"
    )


def check_signatures(parsed: ParsedReceipt) -> str:
    """Step 3. A stamp of its signer covers each statement, and no stamp is left over."""
    for signed in parsed.signed:
        parsed.verify(signed)
    idle = {value_digest(stamp) for stamp in parsed.receipt.stamps} - {signed.stamp for signed in parsed.signed}
    require(not idle, f"stamp {short(min(idle, default=b''))} signs nothing")
    return f"{len(parsed.signed)} statements under {len(parsed.receipt.stamps)} signatures"


def check_job(parsed: ParsedReceipt) -> str:
    """Step 4. The requester signed the job, and the job respects the network's caps. A private job has its ownership
    proof."""
    job, core = parsed.job, parsed.job.core
    require(parsed.receipt.job.signer == core.requester, "the job is not signed by its requester")
    require(core.network == parsed.network, "the job is for another network")
    check_caps(job, parsed.receipt.genesis)
    kind_of(core.program)  # this reader cannot say what an unknown kind leaves to trust
    tier_of(core).public.verify(job)
    session = tier_of(core).public.session(core, parsed.receipt.program)
    is_proved = method_of(core.proof).is_proved
    require(is_proved or parsed.receipt.proved is None, "it shows a statement that nothing checks")
    require(session is not None or is_proved or not parsed.receipt.program, "it shows a program that nothing checks")
    return f"{' '.join(core.privacy) or core.privacy_level} job {parsed.job_id.hex()} of {short(core.requester)}"


def check_agreement(parsed: ParsedReceipt) -> str:
    """Step 5. The agreement is for this job and on its terms. The node that the job names signed it."""
    terms, core = parsed.agreement, parsed.job.core
    require(parsed.receipt.agreement.signer == core.node, "the agreement is not signed by the node that the job names")
    named = (terms.network, terms.job, terms.requester, terms.node)
    require(named == (parsed.network, parsed.job_id, core.requester, core.node), "the agreement is of another job")
    asked = method_of(core.proof).agreed(parsed.receipt.genesis)
    require(terms.proof == asked, "the agreement has another proof than the job and its network")
    require(terms.timeouts == core.timeouts, "the agreement has other clocks than the job")
    require(terms.bond_micro == parsed.receipt.genesis.bond_micro, "the bond is not that of the network")
    require(spend_at_most(terms) <= core.budget_micro, "the agreement may cost more than the budget of the job")
    trust = terms.ledger_trust
    require(trust == trust_of(parsed.receipt.genesis), "the agreement trusts a ledger that is not of this network")
    own = {terms.requester, terms.node} & set(trust.signers)
    require(not own or OWN_SEQUENCER in core.demands.allow, "the requester's side orders the ledger itself")
    return f"{terms.proof.method}, up to {terms.rounds} round(s), at most {spend_at_most(terms)} micro-credits"


def check_roster(parsed: ParsedReceipt) -> str:
    """Step 6. The roster is the one of the agreement. Each offer is in it, is signed by its provider, and fits the
    job."""
    roster, terms = parsed.receipt.roster, parsed.agreement
    panel = parsed.panel
    if panel:
        require(roster == panel.roster, "the members are not those that the ledger named")
    else:
        require(parsed.job.core.disputes is None, "the ledger has not drawn this jury")
        require(value_digest(roster) == terms.roster, "the roster is not the one of the agreement")
    require(roster.network == parsed.network, "the roster is of another network")
    providers = [entry.provider for entry in roster.entries]
    require(bool(providers), "the roster is empty")
    require(all(low < high for low, high in pairwise(providers)), "the roster is not sorted, or names one twice")
    entries = {entry.provider: entry for entry in roster.entries}
    admitted = {node_id(account.bundle): account for account in parsed.receipt.genesis.accounts}
    founders = [(entry, admitted[entry.provider]) for entry in roster.entries if entry.provider in admitted]
    renamed = [one for one, was in founders if (one.operator, one.neighbourhood) != (was.operator, was.neighbourhood)]
    require(not renamed, f"the roster names another operator than the genesis in {len(renamed)} place(s)")
    if broken := broken_terms(parsed.job, terms, roster):
        raise StepFailed(broken.sentence)
    for signed in parsed.receipt.offers:
        _check_offer(parsed, signed, entries.get(signed.signer))
    require(len(parsed.offers) == len(parsed.receipt.offers), "two offers of one provider")
    if panel:
        return check_panel(parsed, panel)
    replicas, found = terms.proof.replicas, operators(roster)
    require(terms.rounds <= min(ROUNDS_MAX, found // replicas), f"{terms.rounds} rounds, {found} operators")
    require(terms.reserves <= found - terms.rounds * replicas, f"{terms.reserves} reserves, {found} operators")
    return f"{len(providers)} providers of {found} operators, {len(parsed.receipt.offers)} offers shown"


def _check_offer(parsed: ParsedReceipt, signed: Signed, entry: RosterEntry | None) -> None:
    offer = body_of(signed, Offer)
    terms = parsed.agreement
    name = short(signed.signer)
    if entry is None or body_digest("offer", signed.body) != entry.offer:
        raise StepFailed(f"the offer of {name} is not the one in the roster")
    named = (offer.network, offer.provider)
    require(named == (parsed.network, entry.provider), f"the offer of {name} is not as the roster says")
    core = parsed.job.core
    engine = agreed_engine(core.program.kind, offer.engine_for(core.program))
    require(
        engine == terms.engine, f"{name} offers engine {engine or offer.engine}, agreed was {terms.engine or 'any'}"
    )
    if found := misfit(core, offer):
        raise StepFailed(f"{name} {found.sentence}")
    prices = prices_for(core, offer)
    dear = job_price_at_most(prices, parsed.job) > terms.price_max_micro
    dear = dear or prices.attempt_micro > terms.attempt_max_micro
    require(not dear, f"{name} asks for more than the agreement covers")
    weak = core.demands.require_post_quantum and not parsed.keys[offer.provider].suite.post_quantum
    require(not weak, f"{name} signs with {parsed.keys[offer.provider].suite}, the job demands post-quantum signatures")


def checkpoint_of(parsed: ParsedReceipt, proven: Proven, pinned: Checkpoint | None) -> Checkpoint:
    """The checkpoint that proves that an event is in the ledger's log. Raises if it does not."""
    checkpoint = proving_checkpoint(proven, parsed.history, parsed.verify)
    if pinned is not None and pinned.size == checkpoint.size:
        require(pinned.root == checkpoint.root, f"the ledger has shown another log of {pinned.size} events")
    return checkpoint


def _check_later_keys(parsed: ParsedReceipt, proven: Proven, pinned: Checkpoint | None) -> None:
    """The ledger gave the keys that signed the job to its requester, and did so before it opened the escrow."""
    checkpoint_of(parsed, proven, pinned)
    event, requester = decode(proven.event, KeysReplaced), parsed.job.core.requester
    named = (event.network, event.account, event.bundle)
    require(named == (parsed.network, requester, parsed.keys[requester]), "it shows a replacement of other keys")
    is_early = bool(parsed.agreement.channel) or event.height < parsed.opened.height
    require(is_early, "the keys that signed the job did not hold yet when the escrow was opened")


def check_escrow(parsed: ParsedReceipt, pinned: Checkpoint | None) -> str:
    """Step 7. The ledger opened the escrow of this agreement, or its channel, while offers and job were alive."""
    checkpoint = checkpoint_of(parsed, parsed.receipt.escrow, pinned)
    opened = parsed.opened
    terms = parsed.agreement
    if isinstance(opened, EscrowOpened):
        named = (opened.network, opened.agreement, opened.job)
        require(named == (parsed.network, parsed.agreement_id, parsed.job_id), "the escrow is of another agreement")
        asked = escrow_micro(terms) + (call.deposit_micro if (call := parsed.job.core.effective_call) else 0)
        require(opened.escrow_micro == asked, "the escrow holds another sum than the agreement asks for")
        # Only an escrow comes after these. A channel may have been opened under an earlier protocol.
        is_in_force = protocol_of((parsed.job, terms, *parsed.offers.values())) <= checkpoint.protocol
        require(is_in_force, f"it has a field that protocol {checkpoint.protocol} of its checkpoint lacks")
    if parsed.receipt.handovers:
        needed = last_era((parsed.receipt.escrow, parsed.receipt.settlement, parsed.receipt.replaced))
        require(len(parsed.receipt.handovers) == needed, f"its checkpoints need {needed} handover(s)")
    if parsed.receipt.replaced:
        _check_later_keys(parsed, parsed.receipt.replaced, pinned)
    early = opened.height <= checkpoint.height and opened.time_ms <= checkpoint.time_ms
    require(early, "the escrow is dated after its checkpoint")
    require(opened.time_ms < min(parsed.job.core.expires_ms, terms.settle_by_ms), "the escrow was opened too late")
    late = [offer for offer in parsed.offers.values() if offer.expires_ms <= opened.time_ms]
    require(not late, f"the offer of {short(late[0].provider) if late else ''} had expired")
    if isinstance(opened, ChannelOpened):
        return check_opening(parsed, opened, checkpoint)
    return f"{opened.escrow_micro} micro-credits held at height {opened.height}, as of checkpoint {checkpoint.height}"
