"""Jobs in an enclave: sealed like any private job, but the input key is wrapped for a key that only the enclave has
(docs/guides/privacy/enclaves.md). The member's side therefore runs inside the enclave.

No provider can make a vendor's evidence yet. So every such job is SIMULATED, and every text about it must say so.
"""

from __future__ import annotations

from quorate.errors import ContradictoryOptions, InvalidField, NoAttestedMachine
from quorate.execute.kinds import kind_of
from quorate.model.job import Job, JobCore
from quorate.model.offer import SIM_ENCLAVE, Offer, enclave_classes
from quorate.privacy.tier import Tier, TierCells, TierWords
from quorate.privacy.tiers.sealed import SEALED, SealedPublic

WARNING = "SIMULATED enclave: its operator can read everything"


class EnclavePublic(SealedPublic):
    def require_options(self, core: JobCore) -> None:
        kind = kind_of(core.program)
        if not kind.runs_in_enclave or core.data:
            what = "a data set cannot be read" if core.data else f"a {kind.word} cannot run"
            fix = "send the files with --file or --dir" if core.data else "leave it out: the providers see the input"
            raise ContradictoryOptions(f"{what} in an enclave", field="privacy", fix=fix)
        if SIM_ENCLAVE not in core.demands.allow:
            raise NoAttestedMachine(
                "no attested machine here, and nothing weaker is used instead",
                field="privacy",
                fix=f"--allow {SIM_ENCLAVE} accepts a {WARNING}",
            )
        if not core.demands.enclave_code:
            raise InvalidField("empty", field="enclave_code", fix="name the measurement that an enclave must report")

    def verify(self, job: Job) -> None:
        self.require_options(job.core)
        super().verify(job)

    def unfit(self, offer: Offer) -> str:
        if offer.enclave is None:
            return "has no enclave"
        family, classes = offer.enclave.family, enclave_classes(offer.enclave.family)
        if offer.device_class not in classes:
            return f"is of class {offer.device_class}, {family} needs {classes[0]} or above"
        if family != SIM_ENCLAVE:
            return f"has an enclave of {family}, in which this version runs no jobs"
        dear = any(price.name in ENCLAVE.privacy and price.per_mille > 1000 for price in offer.tiers)
        return "asks a premium for a simulated enclave" if dear else ""


ENCLAVE = Tier(
    name="enclave",
    level="private",
    privacy=("enclave",),
    wraps_keys=True,
    owner=SEALED.owner,
    member=SEALED.member,
    public=EnclavePublic(),
    capability=SIM_ENCLAVE,
    enclave=SIM_ENCLAVE,
    words=TierWords(
        summary="the data is open only in an enclave; here it is SIMULATED, and its operator can read everything",
        compared=TierCells(
            sees="SIMULATED: the operators that run it",
            one_dishonest="reads it, can forge evidence",
            two_dishonest="the same",
            hardware="none, since it is SIMULATED",
            extra_work="a process, and evidence",
        ),
        note="{providers} will open them in a simulated enclave",
        warning=WARNING,
        who_sees=(
            f"{WARNING}. Input, result and log are open only in a process of its own and in its workers. The "
            "provider's process sees ciphertext, but no hardware enforces that."
        ),
        asked=(
            "{drawn} drawn members could get the input key for their enclaves; {asked} were asked to run the job, "
            "whether their claims counted or not."
        ),
        dispute=SEALED.words.dispute,
        others_see=SEALED.words.others_see,
        caveats=(
            "The private key of the simulated root is public, so anybody can make its evidence.",
            "The ledger does not verify evidence. Sizes, times and the status of the run are not hidden.",
            *SEALED.words.caveats,
        ),
    ),
)
