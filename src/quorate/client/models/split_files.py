"""The client's files for split models, of which a provider runs only some layers. No file is ever overwritten.

client/budgets/<model>/<n>   the privacy budget (epsilon) that the first n jobs on this model have spent together
client/tails/<digest>        the tail, or last layers, of a model, which the client runs
client/splits/<job>          the tail that finishes this job, and that tail's other inputs
inversions/<cut>/<samples>   how well a test could reconstruct the sample inputs from the activations at this cut
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import NamedTuple, TypeVar

import msgspec

from quorate.client.draft import SplitEnds
from quorate.client.keys.keyring import owner_folder
from quorate.crypto.digests import blob_digest
from quorate.errors import BudgetSpent, MissingKey, MissingTail, PolicyRefused, WrongKey
from quorate.execute.models.split.worker_messages import Recovery, TailNeeds
from quorate.files.keys import read_secret, write_secret
from quorate.model.job_parts.model_split import epsilon_text
from quorate.model.units import MIB, Count, Digest, Hash, JobId

BUDGET_MILLI = 1_000_000  # the differential privacy budget of each model, in thousandths of epsilon
JOBS_MAX = 1000
"""The limit of jobs per model. The privacy parameter delta adds up too, and reaches 1 in 100 after this many."""
TAIL_BYTES_MAX = 2048 * MIB
_Kept = TypeVar("_Kept")


class Spent(NamedTuple):
    """The privacy budget spent on one model. Epsilons are simply added, which never underestimates the loss."""

    jobs: int
    epsilon_milli: int  # the total epsilon, in thousandths

    @property
    def left_milli(self) -> int:
        return BUDGET_MILLI - self.epsilon_milli if self.jobs < JOBS_MAX else 0


class KeptSplit(msgspec.Struct, frozen=True):
    model: Hash
    tail: Hash
    needs: TailNeeds  # the tail's other inputs


class OwnSplits:
    """The split-model files of one identity. Pseudonyms and tickets use their owner's budgets, because the inputs
    belong to the same person."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._budgets = owner_folder(folder) / "budgets"

    def spent(self, model: Digest) -> Spent:
        folder = self._budgets / model.hex()
        jobs = max((int(path.name) for path in folder.glob("[0-9]*") if path.name.isdecimal()), default=0)
        return Spent(jobs, _read(folder / str(jobs), Count) if jobs else 0)

    def affordable(self, model: Digest, epsilon_milli: int) -> Spent:
        """Return the total that would be spent after one more job. Raises BudgetSpent if that exceeds the budget."""
        before = self.spent(model)
        if epsilon_milli > before.left_milli:
            left = epsilon_text(before.left_milli)
            message = (
                f"{before.jobs} jobs on this model have left {left} of its privacy budget (epsilon), and this one "
                f"needs {epsilon_text(epsilon_milli)}"
            )
            limit = f"{epsilon_text(BUDGET_MILLI)} in at most {JOBS_MAX} jobs"
            fix = (
                f"pass --epsilon {left} or less"
                if before.left_milli
                else "run it with --here, because each further job would reveal more"
            )
            raise BudgetSpent(message, field="epsilon", limit=limit, fix=fix)
        return Spent(before.jobs + 1, before.epsilon_milli + epsilon_milli)

    def spend(self, model: Digest, epsilon_milli: int) -> None:
        """Charge a job to the budget. Only one process can create the next file, so concurrent jobs cannot exceed
        it."""
        while True:
            after = self.affordable(model, epsilon_milli)
            path = self._budgets / model.hex() / str(after.jobs)
            try:
                return write_secret(path, b"%d\n" % after.epsilon_milli)
            except PolicyRefused:
                if not path.exists():
                    raise

    def begin(self, job: JobId, ends: SplitEnds) -> None:
        """Charge the budget and store the tail. Call this before sending the job; a failed job is not refunded."""
        if ends.terms.epsilon_milli:
            self.spend(ends.model, ends.terms.epsilon_milli)
        if not (path := self._folder / "tails" / ends.tail_digest.hex()).exists():
            with contextlib.suppress(PolicyRefused):  # another process was faster
                write_secret(path, ends.tail, TAIL_BYTES_MAX)
        kept = msgspec.json.encode(KeptSplit(ends.model, ends.tail_digest, ends.needs))
        write_secret(self._folder / "splits" / job.hex(), kept, TAIL_BYTES_MAX)

    def of_job(self, job: JobId) -> KeptSplit:
        """Return the record of a split job. Raises MissingTail."""
        try:
            return _read(self._folder / "splits" / job.hex(), KeptSplit)
        except MissingKey:
            raise _missing() from None

    def tail(self, digest: Digest) -> bytes:
        """Return the stored tail with this digest. Raises MissingTail."""
        with contextlib.suppress(MissingKey):
            if blob_digest(tail := read_secret(self._folder / "tails" / digest.hex(), TAIL_BYTES_MAX)) == digest:
                return tail
        raise _missing()


def _missing() -> MissingTail:
    message = (
        "the result contains intermediate activations, not the model's output, and the model's last layers are not on "
        "this device"
    )
    return MissingTail(
        message,
        field="result",
        fix="open it on the device that submitted the job; in Python, activations() returns them",
    )


def recoveries(home: Path, cut: Digest) -> dict[str, Recovery]:
    """Return the stored results of the input reconstruction test for a cut, by the digest of their samples."""
    return {path.name: _read(path, Recovery) for path in (home / "inversions" / cut.hex()).glob("[0-9a-f]" * 64)}


def keep_recovery(home: Path, cut: Digest, samples: Digest, found: Recovery) -> None:
    with contextlib.suppress(PolicyRefused):  # it was measured before
        write_secret(home / "inversions" / cut.hex() / samples.hex(), msgspec.json.encode(found))


def _read(path: Path, kind: type[_Kept]) -> _Kept:
    try:
        return msgspec.json.decode(read_secret(path, TAIL_BYTES_MAX), type=kind)
    except (msgspec.MsgspecError, UnicodeDecodeError):
        raise WrongKey(
            f"the split model's local file {path} is damaged", field="key", fix="restore it from a backup"
        ) from None
