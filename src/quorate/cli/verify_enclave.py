"""The part of `quorate verify` for the report of an enclave: its options, and what it prints."""

from __future__ import annotations

from dataclasses import dataclass, fields
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from cyclopts import Group, Parameter

from quorate.cli import render
from quorate.cli.global_options import OutputOptions
from quorate.errors import ContradictoryOptions

if TYPE_CHECKING:
    from quorate.client.enclave_reports import EvidenceCheck, EvidenceQuestion

_REPORTS = Parameter(group=Group("For the report of an enclave"))


@Parameter(name="*")
@dataclass(frozen=True)
class EvidenceOptions:
    certificates: Annotated[tuple[Path, ...], _REPORTS] = ()
    """The certificates of the chip and of its vendor, as PEM or DER (AMD, NVIDIA). Repeat it for each file."""
    collateral: Annotated[Path | None, _REPORTS] = None
    """What the vendor says at present: Intel's collateral as JSON, or AMD's list of revocations."""
    anchor: Annotated[tuple[Path, ...], _REPORTS] = ()
    """The public key of an Arm CCA platform that you trust, as JWK, PEM or DER. Repeat it for each."""
    at: Annotated[str, _REPORTS] = ""
    """Judge the report at this time, such as 2025-07-01 (default: now)."""
    nonce: Annotated[str | None, _REPORTS] = None
    """What the report data must be, in hex. Zeros fill it up. For a proof: the --nonce that it was made with."""
    measurement: Annotated[tuple[str, ...], _REPORTS] = ()
    """The measurement that the enclave must have, in hex. Repeat it to accept several."""
    firmware: Annotated[tuple[str, ...], _REPORTS] = ()
    """The least version of a part of the firmware, such as microcode=219. Repeat it for each part."""
    allow: Annotated[tuple[str, ...], _REPORTS] = ()
    """Accept a weakness by its name: sim-enclave, debug, or a status of Intel such as SWHardeningNeeded."""

    def question(self) -> EvidenceQuestion:
        from quorate.client.enclave_reports import EvidenceQuestion

        files = self.certificates, self.collateral or b"", self.anchor
        return EvidenceQuestion(*files, self.at, self.nonce or "", self.measurement, self.firmware, self.allow)


NO_EVIDENCE = EvidenceOptions()


def is_report(data: bytes, options: EvidenceOptions) -> bool:
    """A file that is neither a receipt nor a report is taken for what the options are for."""
    given = [field.name for field in fields(options) if getattr(options, field.name)]
    if data.lstrip().startswith(b"{"):
        if given:
            raise ContradictoryOptions("is for the report of an enclave", field=given[0], fix="leave it out")
        return False
    from quorate.client.enclave_reports import family_in

    return bool(given or family_in(data))


def print_check(check: EvidenceCheck, colour: str, output: OutputOptions) -> None:
    if output.json:
        from msgspec import to_builtins

        render.say_json(to_builtins(check, builtin_types=(bytes,)))
        return
    render.console().print(check.line, style=f"bold {colour}", soft_wrap=True, markup=False)
    for name, text in check.facts().items():
        if " " in text:
            render.say_field(name, text, names=12)
        else:
            render.say(f"{name:<12} {text}")  # hex stays on one line, to be copied
