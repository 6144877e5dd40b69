"""The privacy tier `enclave` (docs/guides/privacy/enclaves.md).

It works like `sealed`, but the input key is encrypted to a key that only the enclave has. The tier's `MemberSide`
therefore runs inside the enclave.

A job that lists launch measurements (digests of trusted machine images) runs in hardware (docs/adr/privacy.md). For any
other job the enclave is SIMULATED, and every text about it must say so.
"""

from __future__ import annotations

from quorate.errors import ContradictoryOptions, InvalidField, NoAttestedMachine
from quorate.execute.kinds import kind_of
from quorate.model.attestation import UNTESTED, VM_FAMILIES
from quorate.model.demands import UNTESTED_ENCLAVE
from quorate.model.job import Job, JobCore
from quorate.model.offer import SIM_ENCLAVE, Offer, enclave_classes
from quorate.model.protocols import rules_among
from quorate.privacy.tier import Tier, TierCells, TierWords
from quorate.privacy.tiers.sealed import SEALED, SealedPublic

WARNING = "SIMULATED enclave: its operator can read everything"


class EnclavePublic(SealedPublic):
    def require_options(self, core: JobCore) -> None:
        kind = kind_of(core.program)
        if core.program.function:
            message = "a function cannot run in an enclave: no measurement covers what its provider has installed"
            fix = "send an .onnx model of your own, or omit --privacy; the providers then see the input"
            raise ContradictoryOptions(message, field="privacy", fix=fix)
        if not kind.runs_in_enclave or core.data:
            what = "a data set cannot be read" if core.data else f"a {kind.word} cannot run"
            fix = (
                "send the files with --file or --dir"
                if core.data
                else "omit --privacy; the providers then see the input"
            )
            raise ContradictoryOptions(f"{what} in an enclave", field="privacy", fix=fix)
        self._require_demands(core)

    def _require_demands(self, core: JobCore) -> None:
        if UNTESTED_ENCLAVE in core.demands.allow:
            fix = "pass the launch measurement of each image that you trust"
            raise InvalidField(f"{UNTESTED_ENCLAVE} needs a launch measurement", field="measurement", fix=fix)
        if SIM_ENCLAVE not in core.demands.allow:
            raise NoAttestedMachine(
                "there is no attested machine here, and nothing weaker is used instead",
                field="privacy",
                fix=f"--allow {SIM_ENCLAVE} accepts a {WARNING}",
            )
        if not core.demands.enclave_code:
            raise InvalidField(
                "the measurement of the enclave's code is empty",
                field="enclave_code",
                fix="specify the measurement that an enclave must report",
            )

    def verify(self, job: Job) -> None:
        self.require_options(job.core)
        super().verify(job)

    def unfit(self, offer: Offer) -> str:
        if offer.enclave is None:
            return "has no enclave"
        family, classes = offer.enclave.family, enclave_classes(offer.enclave.family)
        if offer.device_class not in classes:
            return f"is of class {offer.device_class}, {family} needs {classes[0]} or above"
        return self._unfit_family(offer, family)

    def _unfit_family(self, offer: Offer, family: str) -> str:
        if family != SIM_ENCLAVE:
            return f"has an enclave of {family}, and the job names no launch measurement"
        has_premium = any(price.name in ENCLAVE.privacy and price.per_mille > 1000 for price in offer.tiers)
        return "asks a premium for a simulated enclave" if has_premium else ""


class HardwareEnclavePublic(EnclavePublic):
    def _require_demands(self, core: JobCore) -> None:
        demands = core.demands
        if SIM_ENCLAVE in demands.allow or demands.enclave_code:
            fix = f"omit {'enclave_code' if demands.enclave_code else f'--allow {SIM_ENCLAVE}'}"
            raise ContradictoryOptions(
                "a job for enclave hardware cannot also accept a simulated enclave", field="measurement", fix=fix
            )
        if UNTESTED_ENCLAVE not in demands.allow:
            message = f"this part of Quorate was {UNTESTED}"
            raise NoAttestedMachine(message, field="measurement", fix=f"pass --allow {UNTESTED_ENCLAVE} to accept that")

    def _unfit_family(self, offer: Offer, family: str) -> str:
        if family not in VM_FAMILIES:
            return f"has an enclave of {family}, the job needs {' or '.join(VM_FAMILIES)}"
        return "" if rules_among([offer.protocol]).has_hardware_enclaves else f"speaks protocol {offer.protocol}"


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

HARDWARE_ENCLAVE = ENCLAVE._replace(
    name="hardware-enclave",
    public=HardwareEnclavePublic(),
    capability="",
    enclave=UNTESTED_ENCLAVE,
    words=ENCLAVE.words._replace(
        summary=f"the data is open only in a measured virtual machine; {UNTESTED}",
        compared=TierCells(
            sees="the measured image",
            one_dishonest="must break chip or image",
            two_dishonest="the same",
            hardware=f"SEV-SNP or TDX; {UNTESTED}",
            extra_work="a process, and evidence",
        ),
        note=f"{{providers}} will open them in an enclave ({UNTESTED})",
        warning=f"UNTESTED enclave: this part of Quorate was {UNTESTED}",
        who_sees=(
            "Enclave in AMD SEV-SNP or Intel TDX: this part of Quorate was never run on real hardware. Input, result "
            "and log are open inside a virtual machine with one of the job's launch measurements."
        ),
        caveats=(
            "A launch measurement names an image. Nothing here shows that this image keeps its operator out.",
            "Whoever breaks the chip or the image, or escapes from a jail in it, can read jobs and forge evidence.",
            "The ledger does not verify evidence. Sizes, times and the status of the run are not hidden.",
            *SEALED.words.caveats,
        ),
    ),
)
