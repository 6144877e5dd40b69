"""Lists what a reader of a receipt still has to trust, and which parts were simulated (design 5, protocol R11 to R15).

The lists follow from the signed parts. `receipt/verify.py` computes them again, so that nobody can leave a sentence
out. The quote uses the same sentences.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.crypto.checkpoints import last_era, tolerance, trust_of
from quorate.execute.kinds import kind_of
from quorate.model.demands import OWN_SEQUENCER
from quorate.model.job import JobCore
from quorate.model.network import Genesis
from quorate.model.offer import ON_RAY, RAY_WEAKENS, Offer
from quorate.model.outcome import Receipt
from quorate.model.resources import PLAIN
from quorate.model.split import split_lines
from quorate.model.validators import ValidatorSet
from quorate.privacy.tiers import tier_of
from quorate.receipt import jury
from quorate.receipt.channel import CHOSEN, VOUCHED
from quorate.receipt.enclaves import root_lines
from quorate.receipt.exam import Exam, short
from quorate.receipt.session import session_lines
from quorate.verify.methods import method_of

OPERATORS = (
    "Operators are named when their nodes are admitted. Nothing proves that two operators are not the same, or that "
    "members compute results themselves instead of sharing them."
)
WEIGHTS = (
    "The requester's node chose the offers in the roster and their weights in the draw, from published reputation and "
    "from the load that it saw."
)
AUCTION = (
    "The requester's node held an auction, and this receipt does not show the bids that lost. The price chose the "
    "members, not chance: whoever bids least gets a place."
)
TLS = (
    "Connections between nodes use classical TLS 1.3. Only signed and sealed messages are protected against quantum "
    "computers."
)
USAGE = (
    "The executors report the usage themselves. It is public, rounded up to a power of two. Sizes and timing are "
    "visible too."
)
KEEPER = (
    "The requester's node made this receipt. It may have left out acknowledgements, the last members that it asked in "
    "vain, and openings that it received. Members without an opening look silent."
)

RESOURCES = (
    "Cores, storage, bandwidth and GPUs are what each provider says that it has measured. They cap the job, and "
    "nothing is reserved for it. Nobody measures the line to a provider."
)


def machine(core: JobCore) -> str:
    """What demands on the machine guarantee. Empty for a job without such demands."""
    return RESOURCES if core.resources != PLAIN else ""


def data_sets(core: JobCore) -> str:
    """Names the data sets of a job. Empty if it has none."""
    if not core.data:
        return ""
    named = ", ".join(f"{use.digest.hex()[:16]} ({use.size_bytes} bytes)" for use in core.data)
    return f"Data sets: {named}. Whoever could read the input can read them. Others can see that jobs share a set."


def ledger_trusted(core: JobCore, genesis: Genesis, validators: ValidatorSet | None = None) -> str:
    own = " It belongs to the requester's side, which the job allowed." if OWN_SEQUENCER in core.demands.allow else ""
    ledger = f"the ledger of network {genesis.name[:32]}"
    if genesis.validators:
        who = f"Validators order {ledger} and set its time. {tolerance(validators) + ' ' if validators else ''}"
        return (
            f"{who}Those with over a third of the stake could steer the draw. Such a group, of this or any "
            f"earlier era, could sign a false history; the genesis names {len(genesis.ledger)}.{own}"
        )
    return (
        f"One sequencer, {short(trust_of(genesis).signers[0])}, orders {ledger} and sets its time. It could refuse "
        "transactions, influence the draw, or show two histories. Two different signed checkpoints would prove the "
        f"latter.{own}"
    )


def trust_list(receipt: Receipt) -> tuple[str, ...]:
    """Every assumption that `receipt` rests on, in a fixed order."""
    exam = Exam(receipt)
    core = exam.job.core
    words = tier_of(core).words
    lines = [
        ledger_trusted(core, receipt.genesis, exam.lineage.of(last_era([receipt.escrow]))),
        *session_lines(exam),
        words.who_sees,
        *split_lines(core.split),
        words.asked.format(asked=len(exam.asked), drawn=len(exam.offers)),
        method_of(exam.agreement.proof).trusted(receipt.verdict),
        *root_lines(exam),
        method_of(exam.agreement.proof).penalty or words.dispute,
        jury.LEDGER_SAYS if core.disputes else "",
        OPERATORS,
        *((CHOSEN, VOUCHED) if exam.agreement.channel else (AUCTION if core.buy and core.buy.is_auction else WEIGHTS,)),
        _engine(exam),
        _jail(exam),
        clusters(exam.offers.values()),
        machine(core),
        data_sets(core),
        core.cause.line if core.cause else "",
        USAGE,
        _suites(exam),
        TLS,
        *words.caveats,
        *kind_of(core.program).caveats,
        *kind_of(core.program).trusted(core.program),
        KEEPER,
    ]
    return tuple(line for line in lines if line)


def simulated_list(receipt: Receipt) -> tuple[str, ...]:
    """The names of all simulated parts of the job's tier, and of the members that were asked."""
    exam = Exam(receipt)
    asked = set(exam.asked)
    offered = {word for member, offer in exam.offers.items() if member in asked for word in offer.simulated}
    return tuple(sorted({*offered, *tier_of(exam.job.core).simulated}))


def _engine(exam: Exam) -> str:
    if not exam.agreement.engine:
        return kind_of(exam.job.core.program).other_engines
    return f"All members say that they ran {exam.agreement.engine}. If this engine has a fault, all of them have it."


def _jail(exam: Exam) -> str:
    agreed = {member for ended in exam.receipt.verdict.rounds for member in ended.agreed}
    claims = [
        set(opening.body.isolation)
        for record in exam.receipt.rounds
        for opening in record.openings
        if opening.member in agreed
    ]
    if not claims:
        return ""
    held = ", ".join(sorted(set.intersection(*claims))) or "none"
    return f"Jail layers that every agreeing member reports: {held[:256]}. Nothing proves this to others."


def clusters(offers: Iterable[Offer]) -> str:
    """Empty unless some of these providers run their guests on Ray."""
    count = sum(ON_RAY in offer.capabilities for offer in offers)
    return f"Guests of {count} of the providers run on a Ray cluster. {RAY_WEAKENS}" if count else ""


def _suites(exam: Exam) -> str:
    suites = sorted({str(bundle.suite) for bundle in exam.receipt.bundles})
    classical = any(not bundle.suite.post_quantum for bundle in exam.receipt.bundles)
    weak = " If somebody breaks a classical one, they can forge signatures." if classical else ""
    return f"Signatures are {', '.join(suites)}.{weak}"
