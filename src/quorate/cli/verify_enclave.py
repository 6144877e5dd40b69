"""The options and output of `quorate verify` for an enclave's attestation report."""

from __future__ import annotations

from dataclasses import dataclass, fields
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from cyclopts import Group, Parameter

from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import render
from quorate.errors import ContradictoryOptions

if TYPE_CHECKING:
    from quorate.client.checks.enclave_reports import EvidenceCheck, EvidenceQuestion

_REPORTS = Parameter(group=Group("For an enclave report"))


@Parameter(name="*")
@dataclass(frozen=True)
class EvidenceOptions:
    certificates: Annotated[tuple[Path, ...], _REPORTS] = ()
    """The certificates of the chip and of its vendor, as PEM or DER (AMD, NVIDIA). Repeatable."""
    collateral: Annotated[Path | None, _REPORTS] = None
    """The vendor's current status data: Intel's collateral as JSON, or AMD's certificate revocation list."""
    anchor: Annotated[tuple[Path, ...], _REPORTS] = ()
    """The public key of an Arm CCA platform that you trust, as JWK, PEM or DER. Repeatable."""
    at: Annotated[str, _REPORTS] = ""
    """Check the report as of this time, such as 2025-07-01 (default: now)."""
    nonce: Annotated[str | None, _REPORTS] = None
    """The required report data, in hex, padded with zeros. For a proof: the --nonce with which it was created."""
    measurement: Annotated[tuple[str, ...], _REPORTS] = ()
    """The measurement that the enclave must have, in hex. Repeat it to accept several."""
    firmware: Annotated[tuple[str, ...], _REPORTS] = ()
    """The minimum version of a firmware component, such as microcode=219. Repeatable."""
    allow: Annotated[tuple[str, ...], _REPORTS] = ()
    """Accept a weakness by name: sim-enclave, debug, or an Intel status such as SWHardeningNeeded. Repeatable."""

    def question(self) -> EvidenceQuestion:
        from quorate.client.checks.enclave_reports import EvidenceQuestion

        files = self.certificates, self.collateral or b"", self.anchor
        return EvidenceQuestion(*files, self.at, self.nonce or "", self.measurement, self.firmware, self.allow)


NO_EVIDENCE = EvidenceOptions()


def is_report(data: bytes, options: EvidenceOptions) -> bool:
    """Return whether to treat the file as an enclave report. JSON is never one. Any other file is, if it has the format
    of a report or if options for reports were passed."""
    given = [field.name for field in fields(options) if getattr(options, field.name)]
    if data.lstrip().startswith(b"{"):
        if given:
            raise ContradictoryOptions(
                "this option applies only to an enclave report, and the file is not one",
                field=given[0],
                fix=f"omit --{given[0]}",
            )
        return False
    from quorate.client.checks.enclave_reports import family_in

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
            render.say(f"{name:<12} {text}")  # keep hex on one line, so that it can be copied
