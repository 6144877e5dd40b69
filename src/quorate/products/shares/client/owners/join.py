"""One data owner's side of a proposal. It needs the genesis and the owner's keys, but no node and no foreign code.

Joining publishes only ciphertext. The second step is the binding one: the owner verifies the job and its draw, and
encrypts its keys for those three operators. It does this for only one job, and first records that job in its keyring. A
"paper" there is such a saved step, whereas `papers` is the proposal's shared directory.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import Callable, Collection
from typing import Any, NamedTuple

import msgspec
import numpy as np

from quorate import errors
from quorate.client.checks.draw_verifier import Drawn, DrawVerifier
from quorate.client.gaussian_noise import gaussian
from quorate.client.keys.keyring import Keyring, owner_folder
from quorate.client.policies import require_members, rulebook_in
from quorate.crypto.digests import KEY_BYTES, blob_digest, body_digest, value_digest
from quorate.crypto.signing import RandomBytes
from quorate.model.job import Job
from quorate.model.proposal_files import JobFile, JoinedFile, LastWord, LastWordFile
from quorate.model.serialization.codec import decode, encode
from quorate.model.shares.mpc_owners import CONSENT_DOMAIN, Consent, Gathering, SignedConsent, has_owners
from quorate.model.units import Digest, JobId
from quorate.mpc.dealer import deal_own
from quorate.privacy.tiers import tier_named, tier_of
from quorate.privacy.tiers.shares.input_parts import deal_seed, seal_part
from quorate.privacy.tiers.shares.owners import owner_wraps
from quorate.products.shares.client.owners.budgets import Budget, open_table_budget
from quorate.products.shares.client.owners.inputs import OwnNumbers, numbers_of
from quorate.products.shares.client.owners.noise import EPSILON_BUDGET
from quorate.products.shares.client.owners.proposal_folder import (
    JOB,
    POLL_S,
    FolderName,
    ProposalFolder,
    put,
    require_time,
    signed_by,
)
from quorate.products.shares.client.owners.proposal_summary import ProposalReading, ProposedWork

REPEATED = "repeated-data"  # the value of --allow that permits data that was used before
WITHDRAWN = b"withdrawn"


class Demands(NamedTuple):
    """What an owner requires of a proposal. `qs.join` explains each field."""

    epsilon_budget: float = EPSILON_BUDGET
    min_rows: int | None = None
    max_bits: int | None = None
    protect: str | None = None
    table_budget: float | None = None


class _KeptJoin(msgspec.Struct, frozen=True):
    key: bytes
    prints: list[bytes]  # the digests of the owner's columns or vector
    file: bytes
    numbers: bytes = b""
    """A digest of the parsed values, which depend on the decimal mark. Releases up to 0.2.0 did not store it."""


def _digest_of(numbers: OwnNumbers) -> bytes:
    return blob_digest(b"".join(np.sort(array).tobytes() for array in numbers.arrays))


def _list_marks(numbers: OwnNumbers) -> list[str]:
    """Return the names under which the keyring records that these columns were contributed."""
    return [f"used-{one.hex()[:32]}" for one in numbers.prints]


def require_aligned(papers: ProposalFolder, consents: Collection[Consent]) -> None:
    if len({consent.rows for consent in consents}) > 1:
        who = " and ".join(papers.names[consent.owner] for consent in consents)
        text, fix = (
            f"{who} do not have the same values in the key column",
            "agree on the rows first, and spell their keys identically",
        )
        raise errors.RowsNotAligned(text, field=f"column {papers.sheet.key}", fix=fix)


class Joiner:
    """One owner's steps in a proposal. Each can be repeated after a restart. Raises BadProposal or RevealingPlan."""

    def __init__(
        self, folder: FolderName | ProposalFolder, draw_verifier: DrawVerifier, keyring: Keyring, draw: RandomBytes
    ) -> None:
        self.papers = papers = (
            folder if isinstance(folder, ProposalFolder) else ProposalFolder(folder, draw_verifier.network)
        )
        self._draw_verifier = draw_verifier
        self._keyring = keyring
        self._draw = draw
        if (position := papers.position(draw_verifier.identity.node_id)) is None:
            text = f"the proposal does not list your key {draw_verifier.identity.node_id.hex()[:16]} as an owner"
            raise errors.BadProposal(
                text, field="proposal", fix="send the proposer your id from quorate key show, or use --as"
            )
        self.work = ProposedWork(papers)
        self.position = position
        self.name = papers.names[position]
        self.epsilon_budget = EPSILON_BUDGET
        self.table_budget: Budget | None = None

    def demand(self, demands: Demands) -> None:
        """Raise RevealingPlan unless the proposal meets the owner's demands, and use its budgets from now on."""
        self.epsilon_budget = demands.epsilon_budget
        if demands.min_rows is not None:
            self.work.require_suppression(demands.min_rows)
        if demands.max_bits is not None:
            self.work.require_few_bits(self.position, demands.max_bits)
        if demands.protect is None:
            if demands.table_budget is not None:
                message = "--table-budget needs the name of the table"
                raise errors.ContradictoryOptions(message, field="table-budget", fix="add --protect NAME")
            return
        if self.work.is_average or demands.epsilon_budget != EPSILON_BUDGET:
            message = "--protect and --table-budget are for studies, and --epsilon-budget is for averages"
            raise errors.ContradictoryOptions(message, field="protect", fix="omit the options of the other kind")
        if not self._study_epsilon_milli:
            fix = "ask the proposer for a study with --epsilon"
            raise errors.RevealingPlan("the proposal adds no noise for your table", field="protect", fix=fix)
        self.table_budget = open_table_budget(self._keyring, self._has_withdrawn, demands.protect, demands.table_budget)
        if self.has_joined and not self.table_budget.has_charge(self.papers.id):
            message = f"you have already joined this study, and it was not charged to {demands.protect}"
            raise errors.InvalidField(message, field="protect", fix="pass the same name as before, or omit --protect")

    @property
    def _study_epsilon_milli(self) -> int:
        """The epsilon for which this owner adds noise to a study, or 0."""
        return self.work.noise.epsilon_milli if self.work.noise and self.position in self.work.others else 0

    @property
    def reading(self) -> ProposalReading:
        return self.work.reading(self.position)

    @property
    def has_joined(self) -> bool:
        return self._keyring.has_paper(self.papers.id, "joined")

    def join(self, source: Any, allow: Collection[str] = ()) -> None:
        """Seal shares of the table or vector, and sign the proposal. In later calls, `source` may be None."""
        for word in sorted(set(allow) - {REPEATED}):
            raise errors.InvalidField(
                f"{word[:40]!r} is not a valid value for --allow in this command",
                field="allow",
                limit=REPEATED,
                fix="omit it from --allow",
            )
        self._require_active()
        if source is None and not self.has_joined:
            raise errors.WrongArguments(
                f"{self.name} has not contributed a table yet", field="table", fix="pass the file of your table"
            )
        numbers = None if source is None else self._read(source)
        if numbers and not self.has_joined:
            self.papers.require_open()
            self._keyring.keep_paper(self.papers.id, "joined", self._seal(numbers, allow))
        if numbers:
            self._require_same(numbers)
        put(self.papers.folder, f"{self.name}.joined", self._load_join().file)

    def _read(self, source: Any) -> OwnNumbers:
        try:
            return numbers_of(self.work, self.position, source)
        except (errors.BadTable, errors.OwnerRange, errors.RowsNotAligned) as error:
            if self._study_epsilon_milli:
                error.extend_fix("but noise does not hide what you tell the proposer, so better change the cells")
            raise

    def check(self, source: Any) -> None:
        """Raise the error that `join` would raise for the vector of an average without noise. Write nothing."""
        self._require_active()
        numbers = numbers_of(self.work, self.position, source)
        if self.has_joined:
            self._require_same(numbers)
            return
        self.papers.require_open()
        self._draw_verifier.identity.require_first_keys("a consent")
        if self.position in self.work.others:
            self._require_unused(numbers, "refuse the request; the same numbers can be added to only one sum")

    def _require_same(self, numbers: OwnNumbers) -> None:
        kept = self._load_join()
        if numbers.prints != kept.prints or kept.numbers not in (b"", _digest_of(numbers)):
            raise errors.InvalidField(
                "you have already joined this proposal with different data",
                field="table",
                fix="omit the table, or withdraw from the proposal",
            )

    def _load_join(self) -> _KeptJoin:
        return msgspec.msgpack.decode(self._keyring.paper(self.papers.id, "joined"), type=_KeptJoin)

    def _seal(self, numbers: OwnNumbers, allow: Collection[str]) -> bytes:
        """Split the numbers into sealed shares, sign the consent, and return the record to save in the keyring."""
        papers = self.papers
        identity = self._draw_verifier.identity
        key = self._draw(KEY_BYTES)
        dealt = deal_own(
            [*self._add_noise(numbers.arrays), np.ones(1, np.int64)],
            papers.inputs.circuit.primes,
            deal_seed(key),
        )
        named, blobs = zip(*(seal_part(key, at, one, papers.id) for at, one in enumerate(dealt, 1)), strict=True)
        consent = Consent(papers.id, self.position, named, numbers.rows)
        for at in range(len(papers.names)) if papers.sheet.key else ():
            other = None
            with contextlib.suppress(errors.QuorateError):  # the proposer reports a damaged file
                other = papers.joined(at)
            require_aligned(papers, [consent, other.signed.consent] if other else [])
        identity.require_first_keys("a consent")
        if papers.sheet.epsilon_milli:
            self._budget_of_averages.charge(papers.id, papers.sheet.epsilon_milli)
        elif self._study_epsilon_milli:
            self._table_budget_or_fail().charge(papers.id, self._study_epsilon_milli)
            self._note_use(numbers, {REPEATED})  # The budget bounds what repeated studies reveal.
        elif self.position in self.work.others:
            self._note_use(numbers, allow)
        signature = identity.sign(CONSENT_DOMAIN, self._draw_verifier.network, value_digest(consent))
        file = JoinedFile(SignedConsent(consent, identity.bundle, signature), blobs)
        return msgspec.msgpack.encode(_KeptJoin(key, list(numbers.prints), encode(file), _digest_of(numbers)))

    def _add_noise(self, arrays: list[Any]) -> list[Any]:
        if self._study_epsilon_milli:
            # An operator can know how each position is rounded, so a row's position must not depend on other rows.
            order = secrets.SystemRandom().sample(range(len(arrays[0])), len(arrays[0]))
            terms = self.work.list_noise_terms(self.position)
            return [*(array[order] for array in arrays), *(part for term in terms for part in term.draw())]
        if not (deviation := self.work.deviation):
            return arrays
        (array,) = arrays
        noise, asked = [gaussian(deviation, secrets.randbelow) for _ in range(array.size)], self.work.columns[0]
        return [np.clip(array + np.array(noise, np.int64), asked.low, asked.high)]

    def require_budget(self) -> None:
        """Raise unless a study with noise can be charged to a table. This tells the owner before it consents."""
        if self._study_epsilon_milli and not self.has_joined:
            self._table_budget_or_fail().require_room(self.papers.id, self._study_epsilon_milli)

    def _table_budget_or_fail(self) -> Budget:
        if self.table_budget is None:
            message = "a study with noise is charged to the privacy budget of your table, which needs a name"
            raise errors.WrongArguments(message, field="protect", fix="pass one, as in --protect patients")
        return self.table_budget

    @property
    def _budget_of_averages(self) -> Budget:
        return Budget(self._keyring, self._has_withdrawn, self.epsilon_budget)

    @property
    def epsilon_spent(self) -> float:
        """The total epsilon of all noisy averages that this user has joined and not withdrawn from."""
        return self._budget_of_averages.spent

    def _list_active(self, step: str) -> list[Digest]:
        """Return the proposals that have a saved record of `step`, except those that this user withdrew from."""
        return [one for one in self._keyring.proposals_with(step) if not self._has_withdrawn(one)]

    def _has_withdrawn(self, proposal: Digest) -> bool:
        return self._keyring.paper(proposal, "decided") == WITHDRAWN

    def _note_use(self, numbers: OwnNumbers, allow: Collection[str]) -> None:
        """Record that these columns were contributed. Reject a repeated use unless `allow` accepts it."""
        if REPEATED not in allow:
            self._require_unused(numbers, f"to accept that risk, pass --allow {REPEATED}")
        for mark in _list_marks(numbers):
            self._keyring.keep_paper(self.papers.id, mark, b"1")

    def _require_unused(self, numbers: OwnNumbers, fix: str) -> None:
        for mark in _list_marks(numbers):
            for earlier in self._list_active(mark):
                if earlier != self.papers.id:
                    text = (
                        f"you already contributed this data to proposal {earlier.hex()[:12]}, and subtracting the two "
                        "results could reveal it"
                    )
                    raise errors.RevealingPlan(text, field="table", fix=fix)

    async def keys_when_drawn(self, wait_s: float, waiting: Callable[[], None] = lambda: None) -> str:
        """Wait up to `wait_s` for the job, and release the keys to it. Return its id, or "" if none appeared."""
        require_time(wait_s, "wait")
        now_s = asyncio.get_running_loop().time
        until_s = now_s() + wait_s
        if wait_s and not self.papers.has(JOB):
            waiting()
        while not self.papers.has(JOB):
            if now_s() >= until_s:
                return ""
            self._require_active()
            await asyncio.sleep(POLL_S)
        return self.give_keys()

    def give_keys(self) -> str:
        """Release the keys. Raises NotAsProposed for an invalid job or draw, and KeysGiven for a second one."""
        self._require_active()
        self.papers.require_open()
        kept = self._load_join()
        try:
            job, job_id, drawn = self._verify_job(decode(kept.file, JoinedFile).signed.consent)
        except errors.QuorateError as error:
            text, fix = (
                f"{error.field}: {error.message}".removeprefix(": "),
                "tell the proposer; your keys were not released",
            )
            raise errors.NotAsProposed(text, field="job", fix=fix) from None
        require_members(rulebook_in(owner_folder(self._keyring.folder).parent), lambda offer: {}, job, drawn)
        if self._keyring.keep_paper(self.papers.id, "decided", job_id + drawn.agreement) != job_id + drawn.agreement:
            self._require_active()
            text = (
                "you already released your keys to another job or draw of this proposal, and subtracting two results "
                "could reveal your data"
            )
            raise errors.KeysGiven(text, field="job", fix="ask the proposer why there is a second job")
        self._publish(
            "keys", owner_wraps(job, drawn.agreement, self._draw_verifier.identity.node_id, kept.key, drawn.offers)
        )
        return job_id.hex()

    def _verify_job(self, own: Consent) -> tuple[Job, JobId, Drawn]:
        file = self.papers.read(JOB, JobFile)
        job, job_id = decode(file.job, Job), JobId(body_digest("job", file.job))
        core, tier = job.core, tier_named("private", ("shares",))
        if tier_of(core) is not tier or not has_owners(core) or core.program.digest != blob_digest(file.program):
            raise errors.BadCommitment(
                "the submitted job is not the proposed computation on secret shares", field="program"
            )
        gathering = decode(file.program, Gathering)
        consents = [signed.consent for signed in gathering.consents]
        if gathering.proposal != self.papers.proposal:
            raise errors.BadCommitment(
                "the submitted job contains a different proposal than the one that you signed", field="proposal"
            )
        if own not in consents or len(consents) < gathering.proposal.least:
            raise errors.BadCommitment(
                "the job that the proposer submitted for the joint computation is missing your consent, or has too "
                "few consents",
                field="consents",
            )
        tier.public.verify(job)
        tier.public.session(core, file.program)  # verifies the signatures, the requester and the operators
        require_aligned(self.papers, consents)
        if len(file.draws.draws) != 1:
            raise errors.BadCommitment(
                "the job that the proposer submitted for the joint computation does not have exactly one draw of "
                "operators (the selection of who receives the secret shares)",
                field="draw",
            )
        return (
            job,
            job_id,
            self._draw_verifier.check(file.draws.draws[0], self._draw_verifier.evidence(file.draws), job, job_id),
        )

    def withdraw(self) -> None:
        """Refuse ever to release the keys, so the shares stay unreadable. Raises KeysGiven if it is too late."""
        if (decided := self._keyring.keep_paper(self.papers.id, "decided", WITHDRAWN)) != WITHDRAWN:
            text = f"your keys were already released to job {decided.hex()[:12]}, and cannot be taken back"
            raise errors.KeysGiven(text, field="proposal", fix="ask the proposer to cancel the job")
        self._publish("withdrawn", ())

    def _require_active(self) -> None:
        if self._has_withdrawn(self.papers.id):
            raise errors.OwnerWithdrew(
                "you have withdrawn from this proposal", field="proposal", fix="ask the proposer for a new proposal"
            )

    def _publish(self, suffix: str, wraps: tuple[bytes, ...]) -> None:
        """Write this owner's signed final response: its encrypted keys, or none for a withdrawal."""
        word = LastWord(self.papers.id, wraps)
        file = LastWordFile(word, *signed_by(self._draw_verifier.identity, self._draw_verifier.network, word))
        self.papers.write(f"{self.name}.{suffix}", file)
