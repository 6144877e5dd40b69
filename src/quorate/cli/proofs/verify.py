"""The options and output of `quorate verify` for a proof."""

from __future__ import annotations

import re
import sys
from dataclasses import dataclass, fields
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from cyclopts import Group, Parameter

from quorate.cli.options.global_options import OutputOptions
from quorate.cli.proofs.arguments import named_values
from quorate.cli.terminal import render

if TYPE_CHECKING:
    from quorate.client.proofs.verify import ProofCheck

_PROOFS = Parameter(group=Group("For a proof"))


@Parameter(name="*")
@dataclass(frozen=True)
class ProofDemands:
    program: Annotated[Path | None, _PROOFS] = None
    """For a proof: your own copy of the program, as source or bytecode. Without it, a proof is at best
    unauthenticated."""
    function: Annotated[str | None, _PROOFS] = None
    """The function that must have run."""
    arg: Annotated[tuple[str, ...], _PROOFS] = ()
    """An argument that the proof must show, as NAME=VALUE or NAME=@FILE. Repeatable."""
    expect: Annotated[str | None, _PROOFS, Parameter(allow_leading_hyphen=True)] = None
    """For a proof: the required result, such as 1, True, 3,4 or OVERFLOW. Without it, a proof of any result is valid,
    even of 0 or a trap."""
    challenge: Annotated[str | None, _PROOFS] = None
    """The challenge string that you gave to the author of the proof."""
    clause: Annotated[str | None, _PROOFS] = None
    """The file or the digest of the clause that the proof must be for."""
    job: Annotated[str | None, _PROOFS] = None
    """The complete id of the job that the proof must be for."""
    commitment: Annotated[str | None, _PROOFS] = None
    """The commitment that the hidden values must have, in hex."""
    endorsement: Annotated[Path | None, _PROOFS] = None
    """The file in which an issuer vouches for that commitment."""
    issuer: Annotated[str | None, _PROOFS] = None
    """The did:quorate that must have signed the endorsement. Get it from the issuer, not from the author of the
    proof."""
    about: Annotated[str | None, _PROOFS] = None
    """Whom the hidden values must belong to, in the exact words of the endorsement."""
    verifier: Annotated[Path | None, _PROOFS] = None
    """The stark.wasm of the Quorate version that created the proof, if that differs from this version."""
    verifier_id: Annotated[str | None, _PROOFS] = None
    """The digest of the --verifier file. Get it from someone you trust: a tampered verifier can call anything valid."""

    def given(self) -> list[str]:
        """Return the names of the options that are set."""
        return [field.name.replace("_", "-") for field in fields(self) if getattr(self, field.name) != field.default]


NO_DEMANDS = ProofDemands()


def check_proof(data: bytes, file: Path, demands: ProofDemands, nonce: str | None) -> ProofCheck:
    from quorate.client.proofs.verify import Expected, check_bytes

    same = {name: getattr(demands, name) for name in Expected.__struct_fields__ if hasattr(demands, name)}
    arguments, result = named_values(demands.arg, "arg"), _result_of(demands.expect)
    expected = Expected(**same, arguments=arguments, result=result, nonce=nonce)
    return check_bytes(data, file, demands.program, expected)


def _result_of(text: str | None) -> tuple[int, ...] | str | None:
    from quorate.client.proofs.arguments import TRUTH_VALUES

    parts = [TRUTH_VALUES.get(part.lower(), part) for part in re.split(", ?", text or "")]
    return tuple(map(int, parts)) if all(re.fullmatch(r"-?[0-9]{1,19}", part) for part in parts) else text


def print_proof_check(check: ProofCheck, colour: str, output: OutputOptions) -> None:
    if output.json:
        render.say_json(check.to_dict())
        return
    if sys.stdout.isatty():
        render.console().print(render.printable(check.line), style=f"bold {colour}", soft_wrap=True)
    else:
        render.say(render.printable(check.line))  # Importing rich takes longer than checking a proof.
    for sentence in check.notes:
        render.say(render.printable(sentence))
