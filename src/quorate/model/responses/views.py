"""The JSON views in which a node shows jobs, quotes and the network to its users. Unlike a `Value`, a view is never
hashed or signed, and it holds no key."""

from collections import Counter
from typing import Literal

import msgspec

from quorate.model.job_parts.model_split import SplitTerms
from quorate.model.nodes.node_problems import NodeProblem
from quorate.model.offer import DeviceClass, Offer
from quorate.model.outcome import ENDINGS
from quorate.model.responses.waits import Wait
from quorate.model.runs.live_log import StreamName
from quorate.model.serialization.codec import Value
from quorate.model.units import Count, Small, format_roughly

SpotMark = Literal["", "right", "wrong", "doubted"]
"""The result of a spot check. `doubted` means unchecked, from an operator whose latest checked result was wrong."""
VERIFYING = "verifying"  # a value of `JobView.doing`
LOST = "lost"  # the `doing` of a job that was lost when its node was restored
NO_STAKE = "a stake: have credits sent to the id that quorate account shows, then quorate stake add AMOUNT"
"""The `waits_for` text of a provider that has joined without an invitation, or has lost its stake."""
DISAGREE = "the providers disagree"
"""The `detail` of a job whose vote is split, and whose node has fetched the results. The client adds cause and fix."""


class NoteView(msgspec.Struct, frozen=True):
    """One line of the job's own history."""

    time_ms: int
    text: str


class JobView(msgspec.Struct, frozen=True):
    """The state of one job, as its node reports it. Amounts are in micro-credits.

    Attributes:
        job: The id of the job, in hexadecimal.
        state: The state of the job, as one of eight fixed words.
        outcome: How the program ended, as the providers agreed, such as `success` or `out_of_fuel`.
        doing: The state in more detail, for people.
        round: The number of the current round of voting, or 0 before the first.
        rounds_max: The maximum number of rounds.
        replied: How many providers of this round have committed to their results or, later, revealed them.
        replicas: How many providers run the job in this round.
        elements: The number of runs: 1 unless the job is an array.
        elapsed_ms: How long the job has taken so far, in milliseconds.
        submitted_ms: When the job was submitted, in milliseconds since 1970.
        ended_ms: When the job ended, in milliseconds since 1970, or 0.
        clock: The phase whose timeout is running.
        error: The name of the error that ended the job, or empty.
        detail: An explanation of that error, for people.
        private: Whether each provider decrypts the whole input. It is false for a job on secret shares, whose input
            only two operators together could read.
        privacy: The name of the privacy tier.
        proof: The name of the proof method.
        program: The digest of the program, in hexadecimal.
        input_media: The media type of the input, or empty.
        output_media: The media type of the output, or empty.
        fuel_max: The fuel limit of one run.
        run_ms_max: The time limit of one run, in milliseconds.
        memory_bytes_max: The memory limit of one run, in bytes.
        output_bytes_max: The output limit of one run, in bytes.
        price_max_micro: The maximum that the job can cost.
        paid_micro: What the providers were paid.
        settled: Whether all payments are final, so that the job will not change any more.
        needs_wraps: Whether the node is waiting for the client to encrypt the input key for the drawn providers.
        agreed: How many providers agree on the accepted result.
        setbacks: What went wrong with each other provider of that round.
        notes: Remarks of the node about the job.
        name: The name under which the node lists the job.
        requester: Who submitted the job.
        split: The terms of a split model, if the job is the middle of one.
        operator: The operator that computed the result, if a single provider did.
        check: What spot checks have found.
        is_call: Whether the job is a contract call.
        disputes: For the job of a jury, the id of the disputed job.
        refuted_by: The id of the jury's job that refuted this result, or empty.
        refuted: The providers whose result a jury refuted.
        jurors: The size of that jury.
        is_upheld: For the job of a jury, whether it upheld the disputed result.
        phase: The name in release 0.1.0 for `doing`.
        outvoted: The operators whose result differed from the accepted one.
        due_micro: For a job without a result that is not settled yet, what it will cost according to its providers.
        kind: The kind of the program, such as `wasm`.
        entry: The entry point of the program.
        contract: The id of the contract that the job calls, or empty.
        seals_program: Whether the compiled program or the model is encrypted.
        runs_failed: How many runs of a `completed` array, or calls of a `map`, have failed. Only a client that can
            open the result knows that. It is None otherwise, and for other jobs.
        runs: The number of runs or calls among which `runs_failed` were counted, or None.
        away: How many providers of this round are offline, and keep their places until they return.
        has_split_vote: Whether the providers of the latest round have revealed different results, and the lack of a
            quorum is not due to providers that were away.
        wait: What the job waits for, and for about how long. It is None unless a provider reports that it has no free
            slot, or too few are online. Providers report that from protocol 14 on.
        votes_on_files: Whether the vote covers only the exit code and the files that the requester has named. The log,
            the printed output and all other files are then one provider's, and unchecked.
        is_checkpoint: Whether the job is a segment of a chain that has asked for another. Its state is `failed`, as for
            any exit code but 0.
        awaited: The operators that are offline, if the job can have no result until some of them return.
        is_disputed: Whether the results of an unfinished check differ.
        is_held: Whether the result waits for an earlier job of yours that one of its operators leads.
        lacks_credits: Whether the job needs a further run, for which your free credits are too few.
    """

    job: str
    state: str
    outcome: str
    doing: str
    round: Small
    rounds_max: Small
    replied: Small
    replicas: Small
    elements: Small
    elapsed_ms: int
    submitted_ms: int
    ended_ms: int
    clock: str
    error: str
    detail: str
    private: bool
    privacy: str
    proof: str
    program: str
    input_media: str
    output_media: str
    fuel_max: int
    run_ms_max: int
    memory_bytes_max: int
    output_bytes_max: int
    price_max_micro: int
    paid_micro: int
    settled: bool
    needs_wraps: bool
    agreed: Small
    setbacks: tuple[str, ...]
    notes: tuple[NoteView, ...] = ()
    name: str = ""
    requester: str = ""
    split: SplitTerms | None = None
    operator: str = ""
    check: SpotMark = ""
    is_call: bool = False
    disputes: str = ""
    refuted_by: str = ""
    refuted: tuple[str, ...] = ()
    jurors: Small = 0
    is_upheld: bool = False
    phase: str = ""
    outvoted: tuple[str, ...] = ()
    due_micro: int = 0
    kind: str = ""
    entry: str = ""
    contract: str = ""
    seals_program: bool = False
    runs_failed: int | None = None
    runs: int | None = None
    away: Small = 0
    has_split_vote: bool = False
    wait: Wait | None = None
    votes_on_files: bool = False
    is_checkpoint: bool = False
    awaited: tuple[str, ...] = ()
    is_disputed: bool = False
    is_held: bool = False
    lacks_credits: bool = False

    def __post_init__(self) -> None:
        """`phase` equals `doing`. A node of release 0.2.0 omits it."""
        msgspec.structs.force_setattr(self, "phase", self.doing)

    @property
    def jury_line(self) -> str:
        """One line about a dispute, in which a jury of other providers runs a job again.

        It says that a jury refuted this job's result or, if this job is itself a jury's run, what it found. Otherwise
        it is empty.
        """
        jury, who = f"a jury of {self.jurors}", ", ".join(member[:8] for member in self.refuted)
        if self.refuted_by:
            return f"a jury refuted this result; {who} lost the bond; the jury is job {self.refuted_by[:12]}"
        if not self.disputes or not self.settled or not self.has_result:
            return self.disputes and f"{jury} has no verdict on job {self.disputes[:12]}"
        if self.refuted:
            return f"{jury} refuted job {self.disputes[:12]}; {who} lost the bond"
        found = "upheld" if self.is_upheld else "took no bond, but contradicts"
        return f"{jury} {found} job {self.disputes[:12]}"

    @property
    def ended(self) -> bool:
        """Whether the job has ended, with or without a result. It may not be settled yet."""
        return self.state in ENDINGS

    @property
    def is_public(self) -> bool:
        """Whether everyone on the network can read the job's data."""
        return self.privacy == "none"

    @property
    def has_result(self) -> bool:
        """Whether the job has ended with an output and a log on which its members agree."""
        return self.agreed > 0

    @property
    def program_failed(self) -> bool:
        """Whether the members agree that the program failed. The job is then paid for, and has an output and a log."""
        return self.state == "failed" and self.has_result

    @property
    def is_lost(self) -> bool:
        """Whether the job was lost when its node was restored. Only lists show such a job, in the state `failed`.

        The ledger knows its id, its requester, its price and the time of its payment. Other fields are placeholders.
        """
        return self.doing == LOST

    @property
    def has_uncounted_runs(self) -> bool:
        """Whether the job is a completed array whose result has not been opened, so that runs may have failed."""
        return self.state == "completed" and self.elements > 1 and self.runs_failed is None

    @property
    def runs_line(self) -> str:
        """A note on failed runs in a `completed` job, such as `1 of 5 runs failed`, or an empty string."""
        if self.runs_failed:
            return f"{self.runs_failed:,} of {self.runs:,} {'run' if self.runs == 1 else 'runs'} failed"
        return "failed runs not counted" if self.has_uncounted_runs else ""

    @property
    def vote_line(self) -> str:
        """The vote in a few words: `3 of 4 agree (1 did not answer)`."""
        return self.describe_vote("the named files")

    def describe_vote(self, files: str) -> str:
        """Return `vote_line`, with `files` as the words for the named files that the vote was on. For internal use."""
        subject = f" on {files}" if self.votes_on_files else ""
        others = ", ".join(f"{count} {what}" for what, count in Counter(self.setbacks).items())
        if self.outvoted:
            others += f"{'; ' if others else ''}outvoted: {', '.join(self.outvoted)}"
        return f"{self.agreed} of {self.agreed + len(self.setbacks)} agree{subject}" + (
            f" ({others})" if others else ""
        )

    @property
    def line(self) -> str:
        """The state in one line, as the command line prints it: `executing (2/3 providers replied)`."""
        if self.runs_line:
            return f"{self.doing} ({self.runs_line})"
        if self.ended or not self.round:
            return self.doing
        what = "results revealed" if self.doing == VERIFYING else "providers replied"
        return self.wait_line or f"{self.doing} ({self.replied}/{self.replicas} {what}{self._delays_text})"

    @property
    def progress_line(self) -> str:
        """The state in plain words, for a person who waits: `executing (2 of 3 providers done)`."""
        if self.ended or not self.round:
            return self.doing
        what = "results shown" if self.doing == VERIFYING else "providers done"
        return self.wait_line or f"{self.doing} ({self.replied} of {self.replicas} {what}{self._delays_text})"

    @property
    def wait_line(self) -> str:
        """What the job waits for, such as `waiting for a slot (4 of 4 providers busy; about 12 min)`, or an empty
        string if enough of its providers can work."""
        if self.awaited:
            limit = f"; gives up after {format_roughly(self.wait.limit_ms)}" if self.wait else ""
            why = ", because results differ" if self.is_disputed else ""
            return f"waiting for operators to return ({', '.join(self.awaited)}{limit}){why}"
        if self.lacks_credits:
            return self.doing
        if self.is_held:
            return "waiting for an earlier job of yours that one of its operators leads"
        if self.wait is None or not self.wait.cause:
            return ""
        if self.wait.cause == "offline":
            return f"waiting for providers to return ({self.away} of {self.replicas} offline; {self.wait.length})"
        return f"waiting for a slot ({self.wait.summary})"

    @property
    def _delays_text(self) -> str:
        offline = f", {self.away} offline" if self.away else ""
        return offline + (f", {self.wait.busy} waiting for a slot" if self.wait and self.wait.busy else "")


class MemberPulse(msgspec.Struct, frozen=True):
    """One member of the current round. `stage` is asked, fetching, preparing, running, withholding, proving, done, or
    silent after three missed heartbeats. `cpu_ms` and `progress` come from its last heartbeat."""

    node: str
    stage: str
    cpu_ms: int
    progress: bytes


class LivePart(msgspec.Struct, frozen=True):
    """The bytes of a stream before position `end`, as the member `node` sent them: sealed, if the job is private."""

    node: str
    stream: StreamName
    end: int
    data: bytes


class LiveView(msgspec.Struct, frozen=True):
    """What the members of a job report while they work, which is not voted on. The members that are fetching need
    `fetching_bytes` of data sets in total, of which the node has sent about `fetched_bytes`."""

    agreement: str
    ended: bool
    members: tuple[MemberPulse, ...]
    parts: tuple[LivePart, ...]
    fetched_bytes: int = 0
    fetching_bytes: int = 0


class Ids(msgspec.Struct, frozen=True):
    """Digests in hexadecimal, for requests and responses about blobs."""

    digests: tuple[str, ...]


class Ready(msgspec.Struct, frozen=True):
    """A result that is sent along with the state of its job. `result` is the encoded `Outcome`, and `copy` is the first
    member's copy of the output. If `copy` is empty, the client has to fetch it."""

    result: bytes
    copy: bytes


class JobList(msgspec.Struct, frozen=True):
    """Jobs without their notes, newest first or in the order of the request. `results` are included only on request.
    `next` is the cursor of the next page, or empty at the end."""

    jobs: tuple[JobView, ...]
    results: tuple[Ready, ...] = ()
    next: str = ""


class RemovedNode(msgspec.Struct, frozen=True):
    """A node that was left out, and the first rule of `market.matching` that it failed."""

    node: str
    rule: str
    why: str
    time_ms: int


class Member(msgspec.Struct, frozen=True):
    """One member of a round. `said` is its last message (nothing, ack, started, commit, opening), or the reason why it
    was dropped."""

    node: str
    round: Small
    said: str
    holds: bool  # whether it still has its position, and was not dropped


class RankedNode(msgspec.Struct, frozen=True, kw_only=True):
    """A provider in the roster, the list of a job's candidates. Its chance in the draw is set by `weight`, which
    depends on its score and its price. `drawn` is its position in the draw from 1, or 0. A run there costs at most
    `most_micro`. `answer_ms` is its last measured response time."""

    node: str
    operator: str
    weight: int
    drawn: Small
    most_micro: int | None
    stated_region: str
    answer_ms: int | None


class Explanation(msgspec.Struct, frozen=True, kw_only=True):
    """Why a job is in its state. `clock` is the phase whose timeout is running, or `none`, and `clock_left_ms` is the
    time left. `runs_failed` is as in `JobView`."""

    job: str
    state: str
    stage: str
    error: str
    detail: str
    clock: str
    clock_left_ms: int
    round: Small
    rounds_max: Small
    removed: tuple[RemovedNode, ...]
    members: tuple[Member, ...]
    notes: tuple[NoteView, ...]
    ranking: tuple[RankedNode, ...] = ()
    runs_failed: int | None = None


class OfferLine(msgspec.Struct, frozen=True):
    """One offer of the roster: its prices for a run and per 10^6 fuel (rounded up), the least and the most that a run
    costs there, and its fee for an attempt. Minutes and mebibytes are billed only for a function. `is_exact` is false
    if the provider declares that the function's results differ between machines."""

    provider: str
    operator: str
    device_class: str
    region: str
    base_micro: int
    per_mega_fuel_micro: int
    per_minute_micro: int
    per_mebibyte_micro: int
    is_exact: bool
    least_micro: int
    most_micro: int
    attempt_micro: int
    memory_bytes_max: int
    fuel_max: int
    simulated: tuple[str, ...]
    storage_bytes: int = 0
    keeps_files_on_disk: bool = False


class Risk(msgspec.Struct, frozen=True):
    """The odds of a wrong result or a stall, in parts per 10^9, if the highest-weighted `colluders` collude."""

    operators: Small
    colluders: Small
    colluders_per_mille: Small
    wrong_ppb: Small
    stall_ppb: Small
    sentence: str
    by_price: bool = False
    """Set for an auction, in which colluders are assumed to bid lowest, and so to be chosen."""
    under_load: str = ""
    """Sentences on how busy or absent providers can raise the odds of a wrong result. Empty if they cannot."""
    worst_wrong_ppb: Small | None = None
    """The odds of a wrong result if every substitute and further round helps the colluders. None if the job is not
    decided by a draw and a vote, or if the node is older than release 0.7.0."""
    mean_wrong_ppb: int | None = None
    """For a check, the mean number of wrong results among any 1,000 of one user, in parts per 10^9. It is None for
    other proof methods, and if the colluders are enough for a result."""
    asleep: tuple[str, ...] = ()
    """The operators of a check's pool that have no valid offer now."""


class SessionQuote(msgspec.Struct, frozen=True):
    """The traffic of a job on secret shares: each member sends `sent_bytes` in `rounds` rounds, and the client sends
    `upload_bytes`. `odds_ppb` are the odds, in parts per 10^9, that enough colluders are drawn to read the data.
    `sentence` states these odds in words."""

    rounds: Small
    sent_bytes: int
    upload_bytes: int
    odds_ppb: Small = 0
    sentence: str = ""


class Setting(msgspec.Struct, frozen=True):
    """One proof method. `state` is `chosen`, `available`, `not for this job` or `not built`."""

    name: str
    state: str
    meaning: str


class TierLine(msgspec.Struct, frozen=True):
    """One privacy tier, with the job's price in it at the providers of the roster. `state` is `chosen`, `available` or
    `not for this job`. If there is no price, `why_not` gives the reason. The other fields do not depend on the job."""

    name: str
    state: str
    meaning: str
    why_not: str
    least_micro: int
    most_micro: int
    sees: str  # who can read the data
    one_dishonest: str  # what one dishonest operator can do with the data
    two_dishonest: str  # the same for two
    hardware: str
    extra_work: str


class WayLine(msgspec.Struct, frozen=True):
    """One way to buy a job, named as for `--buy`. Its providers are chosen within `starts_in_ms`. It may then
    still wait for their slots, as `Quote.wait` says."""

    way: str
    least_micro: int
    most_micro: int
    is_estimate: bool
    starts_in_ms: int
    note: str


class Quote(msgspec.Struct, frozen=True, kw_only=True):
    """The price of a job, who could read its data, and the odds of a wrong result. Amounts are in micro-credits.

    Attributes:
        error: Empty if the job could be matched now. Otherwise the name of the error, and the amounts and odds are
            missing.
        detail: An explanation of that error, for people.
        needed_micro: If the budget is too small, a budget that would be enough.
        least_micro: The lower bound of the job's price.
        most_micro: The upper bound of the job's price.
        attempts_micro: What is held for the fees of runs that give no accepted result.
        bond_micro: The network's bond.
        escrow_micro: The total that is held in escrow until the job is settled.
        budget_micro: The budget of the job.
        replicas: How many providers run the job in a round.
        elements: The number of runs: 1 unless the job is an array.
        needed: How many providers must agree.
        rounds: The maximum number of rounds.
        reserves: How many further providers can replace one that fails.
        engine: The engine that runs the program.
        offers: The offers of the providers that can run the job.
        who_sees: Sentences that state who can read which data.
        risk: The odds that colluding operators get a wrong result accepted.
        privacy: The privacy tiers, for comparison.
        proof: The proof methods, for comparison.
        sentences: A summary of the quote, for people.
        removed: Why other providers were excluded.
        session: For a job on secret shares, the bytes and rounds that the operators exchange.
        is_here: Whether your own node would run the job.
        checks: Sentences that describe the spot checks, and a vote that is limited to named files.
        ways: The ways to buy the job, for comparison.
        proving_least_micro: The part of `least_micro` that pays for a proof of the run.
        proving_most_micro: The part of `most_micro` that pays for a proof of the run.
        surety_micro: How much the bond that the job specifies exceeds `bond_micro`.
        bond_fees_micro: What that additional bond costs, on top of the escrow.
        seals_program: Whether the compiled program or the model is encrypted. A script is part of the input instead.
        wait: Whether the job would wait for a slot, and for about how long. It is None if the providers have not said
            so, as on networks before protocol 14.
    """

    error: str
    detail: str
    needed_micro: int
    least_micro: int
    most_micro: int
    attempts_micro: int
    bond_micro: int
    escrow_micro: int
    budget_micro: int
    replicas: Small
    elements: Small
    needed: Small
    rounds: Small
    reserves: Small
    engine: str
    offers: tuple[OfferLine, ...]
    who_sees: tuple[str, ...]
    risk: Risk | None
    privacy: tuple[TierLine, ...]
    proof: tuple[Setting, ...]
    sentences: tuple[str, ...]
    removed: tuple[str, ...]
    session: SessionQuote | None = None
    is_here: bool = False
    checks: tuple[str, ...] = ()
    ways: tuple[WayLine, ...] = ()
    proving_least_micro: int = 0
    proving_most_micro: int = 0
    surety_micro: int = 0
    bond_fees_micro: int = 0
    seals_program: bool = False
    wait: Wait | None = None


class DeploymentQuote(msgspec.Struct, frozen=True):
    """The quote for the calls of a contract that is not deployed yet, and the price of its deployment."""

    calls: Quote
    storage_micro: int


class HeldData(msgspec.Struct, frozen=True):
    """A data set that a node keeps for a user."""

    digest: str
    size_bytes: int
    missing_chunks: Small


class ResultData(msgspec.Struct, frozen=True):
    """The large files of a result, as a data set at the node. `digest` is empty until a member has listed the chunks,
    and `chunks` has their digests once none is missing. `is_confirmed` is true if most of the agreeing members have
    sent this list."""

    digest: str
    chunks: tuple[str, ...]
    missing_chunks: Small
    is_confirmed: bool


class ChunkCheck(msgspec.Struct, frozen=True):
    """Whether the node has a chunk with the right digest."""

    is_sound: bool


class NodeView(msgspec.Struct, frozen=True):
    """A node's own status. It is healthy if it has no `problems`, which are listed most serious first. `waits_for` is
    what it still needs before it can work. `capabilities` come from its own posted offer. A requester's node has
    `offers` offers, and lacks `offers_missing` more that the ledger lists. `removed_founders` names the genesis members
    that were removed. `copies` is the backlog of its bucket, if any. `ledger_copies` says who stores ledger copies."""

    network: str
    node: str
    name: str
    operator: str
    roles: tuple[str, ...]
    removed: bool
    service: str  # serving, drained, recovering or left
    waits_for: str
    peers: Small
    jobs_open: Small
    capabilities: tuple[str, ...]
    offers: Small
    offers_missing: Small
    removed_founders: tuple[str, ...]
    copies: str = ""
    protocol: Small = 9
    problems: tuple[NodeProblem, ...] = ()
    ledger_copies: str = ""


class ValidatorView(msgspec.Struct, frozen=True):
    """A validator. Its `power` is 0 if it does not vote. `reached` is whether this node is connected to it."""

    id: str
    name: str
    operator: str
    power: int
    reached: bool


class LedgerView(msgspec.Struct, frozen=True):
    """Who orders the ledger, as one node sees it. `halted` is the reason why the ledger has stopped, or empty. Only a
    validator reports `height`, the last block of its consensus engine."""

    kind: str
    era: int  # rises with each handover to another set of validators
    validators: tuple[ValidatorView, ...]
    faults_tolerated: Small
    tolerance: str  # `faults_tolerated` as a sentence
    halted: str
    height: int


class NetworkView(msgspec.Struct, frozen=True):
    """The network as one node sees it. `lacks` says why the node takes no new work, or is empty. `clocks_off_ms` has
    the peers whose clocks differ too much from the node's."""

    network: str
    name: str
    node: str
    sequencer: str
    peers: Small
    standing_offers: Small  # the offers that are known here and valid on the ledger
    jobs_open: Small
    ledger_height: int
    lacks: str
    clocks_off_ms: dict[str, int]
    runs_jobs: bool = False


class OwnMachine(Value, frozen=True, tag="own_machine"):
    """A node's ability to run its owner's jobs. `offer` has its self-test results and the key for wrapping inputs, or
    is None if it runs no jobs for this caller. `busy` jobs run or wait there, and a job takes about `usual_ms`."""

    device_class: DeviceClass
    offer: Offer | None
    busy: Count
    usual_ms: Count
