"""`quorate proof`: commits to hidden values and proves runs, on this machine. It sends nothing."""

from __future__ import annotations

import os
import sys
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import Annotated, TypeAlias

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli import foreground, render
from quorate.cli.global_options import PLAIN, OutputOptions
from quorate.cli.help_pages import epilogue
from quorate.cli.output_files import require_place, write_whole
from quorate.cli.proofs.arguments import named_values, secret_values, shows_secret
from quorate.client.proofs import openings
from quorate.client.proofs.endorsements import endorse, issuer_at, new_issuer, read_endorsement
from quorate.client.proofs.openings import read_opening
from quorate.client.proofs.prove import MadeProof, PlannedProof, ProofOptions, plan
from quorate.client.proofs.verify import plain_statement
from quorate.model.grant import did_of
from quorate.verify.stark.statements import BETA, argument_line, argument_of

MAKE = (
    "quorate proof make score.py at_least --secret income=90000 \\\n    --secret debts=4000 --arg years=9 --arg bar=700"
)
COMMIT = 'quorate proof commit ada --secrets figures.txt --key bank.key \\\n    --about "Ada Byron, 2026"'
IN_PS = "--secret shows in ps and in the history of your shell; --secrets FILE and --secrets - do not"
LONG_ROWS = 16_384
"""From this class on, proving takes long enough to be announced."""

SecretWords: TypeAlias = Annotated[
    tuple[str, ...],
    Parameter(
        help="One hidden value as NAME=VALUE. Other users of this machine see it in ps, and your shell keeps it in its "
        "history. NAME=@FILE hides the bytes of a file."
    ),
]
SecretsFile: TypeAlias = Annotated[
    str | None,
    Parameter(
        allow_leading_hyphen=True,
        help="A file with one hidden NAME=VALUE on each line, or - for standard input. Use it for real secrets.",
    ),
]

app = App(
    name="proof",
    help="Prove the result of a function on this machine, also with hidden inputs. Beta: not audited.",
    help_epilogue=epilogue(f"{MAKE}\nquorate verify score.proof --program score.mhb", errors.NotProvable),
)
MAKE_PAGE = epilogue(
    f"{MAKE}\nquorate proof make score.py at_least --opening ada.opening \\\n"
    "    --arg years=9 --arg bar=700 --challenge loan-4711",
    errors.UnreadableFile,
    errors.BadContract,
    errors.CompileError,
    errors.NotProvable,
    errors.UnknownFunction,
    errors.WrongArguments,
    errors.ProofTooLong,
    done="proved, also if the function trapped",
)


@app.command(help_epilogue=MAKE_PAGE)
def make(
    program: Path,
    function: str,
    /,
    *,
    arg: tuple[str, ...] = (),
    secret: SecretWords = (),
    secrets: SecretsFile = None,
    opening: Path | None = None,
    challenge: str | None = None,
    clause: str | None = None,
    nonce: str | None = None,
    cycles: int | None = None,
    rows: int | None = None,
    out: Annotated[Path | None, Parameter(name=("--out", "-o"))] = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Run one function, and write a proof of how it ended. Anybody can check it with `quorate verify`.

    A proof does not say that a hidden value is true. Somebody has to vouch for it: see `quorate proof commit`.

    Parameters
    ----------
    program
        A contract (.py, .mha, .mhb), or a WebAssembly module of i32 functions (.wasm, .wat). Bytecode that has to be
        built is written beside the proof, as .mhb.
    function
        An exported function. It must not reach state, hashes, signatures, balances, LOG or EMIT.
    arg
        One argument that the proof shows, as NAME=VALUE. Write bytes as text, as hexadecimal after 0x, or as @FILE.
    opening
        Hide the values in this file of `quorate proof commit`, under its commitment.
    challenge
        A text that the reader has given you. The proof holds for no other, so an old proof cannot answer it.
    clause
        The file or the digest of the clause that the proof is for. It holds for no other.
    nonce
        A text that tells this proof from others of the same purpose (default: random).
    cycles
        A lower limit of cycles than the program's own.
    rows
        The class: 256, 1024, 4096, 16384, 65536 or 262144. It is public and tells roughly how long the run was, so
        choose one that fits all inputs (default: the least that fits; with hidden values at least 1024).
    out
        The file to write (default: the name of the program with .proof, in this folder).
    """
    if opening is not None and (secret or secrets is not None):
        fix = "leave out --secret and --secrets; a proof has one commitment"
        raise errors.ContradictoryOptions("has all the hidden values", field="opening", fix=fix)
    hidden = secret_values(secret, secrets) if opening is None else read_opening(opening)
    options = ProofOptions(challenge=challenge, clause=clause, nonce=nonce, cycles=cycles, rows=rows)
    planned = plan(program, function, named_values(arg, "arg"), hidden, options)
    path, bytecode = _places(program, out, planned, opening)
    with _progress(planned):
        made = planned.prove()
    foreground.on_interruption(f"interrupted; {path} is whole, or as it was")
    if bytecode is not None:
        write_whole(bytecode, made.program, secret=False)
    write_whole(path, made.data, secret=False)
    _say_made(made, path, bytecode, output, is_opened=opening is not None)
    if shows_secret(secret):
        render.note(IN_PS)
    return 0


def _places(program: Path, out: Path | None, planned: PlannedProof, opening: Path | None) -> tuple[Path, Path | None]:
    """Where proof and bytecode go. A wrong place is refused before the slow part."""
    path = out or Path(f"{program.stem}.proof")
    bytecode = path.parent / f"{program.stem}.mhb" if planned.program.is_built else None
    require_place(path)
    if path.exists() and (not path.is_file() or os.path.samestat(path.stat(), os.fstat(1))):
        raise errors.InvalidField(f"{path} is a pipe, a device or the output", field="out", fix="name a file")
    if path.resolve() in [file.resolve() for file in (program, bytecode, opening) if file]:
        raise errors.InvalidField(f"{path} is program or opening", field="out", fix="name another file")
    if bytecode is not None:
        require_place(bytecode)
        if bytecode.resolve() == program.resolve():
            raise errors.InvalidField(f"its bytecode would replace {program}", field="program", fix="rename it")
    return path, bytecode


def _progress(planned: PlannedProof) -> AbstractContextManager[object]:
    """The prover cannot tell how far it is, so a terminal shows the time."""
    rows = planned.terms.rows or 0
    if not render.wants_motion(sys.stderr):
        if rows >= LONG_ROWS:
            render.note(f"proving   {rows:,} rows")
        return nullcontext()
    from rich.progress import Progress, SpinnerColumn, TimeElapsedColumn

    columns = (SpinnerColumn(), f"proving {rows:,} rows", TimeElapsedColumn())
    progress = Progress(*columns, console=render.console(sys.stderr), transient=True, redirect_stdout=False)
    progress.add_task("")
    return progress


def _say_made(made: MadeProof, path: Path, bytecode: Path | None, output: OutputOptions, *, is_opened: bool) -> None:
    if output.json:
        files = {"file": str(path), "bytes": len(made.data), "program_file": bytecode and str(bytecode)}
        render.say_json({"line": made.line, "notes": made.notes, **files, "statement": plain_statement(made.statement)})
        return
    who = "nobody but this machine saw the hidden values"
    if is_opened or made.statement.commitment is None:
        who = "it does not show the hidden values" if is_opened else "it shows every argument"
    render.say(f"proved    {made.line}")
    render.say(f"wrote {path}, {made.statement.rows:,} rows, {-(-len(made.data) // 1024):,} KiB; {who}")
    if bytecode is not None:
        render.note(f"wrote {bytecode}, the bytecode that the proof is about")
    for sentence in made.notes:
        render.note(sentence)


@app.command(
    help_epilogue=epilogue(
        f"{COMMIT}\nquorate proof commit model --secret model=@model.bin",
        errors.UnreadableFile,
        errors.WrongArguments,
        errors.MissingKey,
        errors.NameTaken,
    )
)
def commit(
    name: Path,
    /,
    *,
    secret: SecretWords = (),
    secrets: SecretsFile = None,
    about: str | None = None,
    key: Path | None = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Commit to values, so that their owner can prove things about them. With --about, also vouch for them.

    Give each value the name of the parameter that will take it. A value is an integer, 0xHEX or @FILE.

    Parameters
    ----------
    name
        NAME.opening gets values and salt: give it only to their owner. NAME.endorsement gets your signature, and shows
        no value.
    about
        Whose values these are. You sign that they are true, and every reader of the endorsement sees this text.
    key
        Sign with this file of `quorate proof key` (default: your identity under QUORATE_HOME).
    """
    if key is not None and about is None:
        raise errors.ContradictoryOptions("signs only with --about", field="key", fix="say whose values these are")
    if not secret and secrets is None:
        raise errors.WrongArguments("there is nothing to commit to", field="secret", fix="add --secrets FILE")
    kept, signed = _new_file(Path(f"{name}.opening")), None if about is None else _new_file(Path(f"{name}.endorsement"))
    opening = openings.commit(secret_values(secret, secrets))
    envelope = b"" if about is None else endorse(opening, about, key)
    issuer = read_endorsement(envelope).issuer if envelope else None
    foreground.on_interruption(f"interrupted; delete {kept} if it is there, and commit again")
    write_whole(kept, opening.to_bytes(), secret=True, field="name")
    if signed is not None:
        write_whole(signed, envelope, secret=False, field="name")
    if output.json:
        files = {"opening": str(kept), "endorsement": signed and str(signed)}
        render.say_json({"commitment": opening.commitment, **files, "issuer": issuer, "notes": [BETA]})
        return 0
    render.say(f"committed {', '.join(opening.values)} as {opening.commitment}")
    render.say(f"wrote {kept}, with values and salt; give it only to their owner")
    render.say(f"wrote {signed}, signed by {issuer}" if signed else "nobody vouches that the values are true")
    for sentence in (BETA, IN_PS) if shows_secret(secret) else (BETA,):
        render.note(sentence)
    return 0


def _new_file(path: Path) -> Path:
    """A salt that is overwritten is lost, and its commitment can never be opened again."""
    require_place(path)
    if path.exists() or path.is_symlink():
        raise errors.NameTaken(f"{path} exists, and is never overwritten", field="name", fix="choose another name")
    return path


@app.command(
    name="open",
    help_epilogue=epilogue(
        "quorate proof open ada.opening", errors.UnreadableFile, errors.BadText, errors.BadCommitment
    ),
)
def open_commitment(opening: Path, /, *, output: OutputOptions = PLAIN) -> int:
    """Print the values of an opening, and the commitment that they give with its salt.

    Parameters
    ----------
    opening
        A file of `quorate proof commit`.
    """
    opened = read_opening(opening)
    values = ", ".join(argument_line(argument_of(name, value)) for name, value in opened.values.items())
    return output.answer(
        {"commitment": opened.commitment, "values": opened.plain_values()}, f"{opened.commitment} opens as {values}"
    )


@app.command(
    name="key", help_epilogue=epilogue("quorate proof key bank.key", errors.UnreadableFile, errors.InvalidField)
)
def issuer_key(file: Path, /, *, output: OutputOptions = PLAIN) -> int:
    """Print the name of a key that signs endorsements. Readers give that name as --issuer.

    Parameters
    ----------
    file
        The key. It is made if it does not exist. Keep it secret.
    """
    if is_new := not (file.exists() or file.is_symlink()):
        write_whole(file, new_issuer().to_bytes(), secret=True, field="file")
        render.note(f"wrote {file}; whoever has it can vouch in your name")
    did = did_of(issuer_at(file).node_id)
    return output.answer({"issuer": did, "file": str(file), "new": is_new}, did)
