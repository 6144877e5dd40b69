"""`quorate clause new`, `check` and `sign`: the commands that work on a clause's file before it is published. To *pin*
a file is to write its digest into the clause. A name is *unbound* until the table [names] defines it."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.output_files import write_whole
from quorate.client.drafting.input_sources import module_of
from quorate.client.formatting.units import plural
from quorate.client.keys.keyring import keyring_of
from quorate.client.user_text.signed_text_files import (
    kept_signatures,
    own_name,
    signatures_path,
    text_to_sign,
    with_signatures,
)
from quorate.client.wall_clock import now_ms
from quorate.files.saved_text import read_bytes
from quorate.home.config import home_folder
from quorate.home.paths import is_local
from quorate.home.trust_store import TrustStore
from quorate.model.text_encodings import plain_bytes
from quorate.products.clauses.audit.attachments import SALT_BYTES
from quorate.products.clauses.cli.editions import clause_with_edition, edition_notes, read_draft
from quorate.products.clauses.cli.named_files import named_file
from quorate.products.clauses.rules.clause import SALT, Clause
from quorate.products.clauses.rules.cover import office_choice, steps_behind, unnamed_operators
from quorate.products.clauses.rules.dry_run import TriedEvent, tried_events
from quorate.products.clauses.rules.events import read_event, stamped
from quorate.products.clauses.rules.log_entries import file_name
from quorate.products.clauses.rules.name_bindings import pinned
from quorate.products.clauses.rules.parser import read_clause
from quorate.texts.signed import CLAUSE_TYPE, signers_of

if TYPE_CHECKING:
    from quorate.products.clauses.cli.trial import TriedCase

ClauseFile = Annotated[Path, Parameter(help="The file of the clause.")]
EVENTS_BYTES_MAX = 64 << 20
SHOWN_MAX = 3
RUNS = 10  # for how many events the steps are tried, unless --runs is given


def add_commands(app: App) -> None:
    read_errors = (errors.UnreadableFile, errors.BadText, errors.BadScript)
    example = "quorate clause new flood"
    app.command(
        new,
        help_epilogue=epilogue(example, errors.InvalidField, errors.NameTaken, errors.NoSuchFunction, *SYSTEM_ERRORS),
    )
    example = "quorate clause check flood.toml --try events.jsonl"
    app.command(check, help_epilogue=epilogue(example, *read_errors, errors.BadEvent, errors.JobFailed))
    example = "quorate clause sign flood.toml --as office"
    app.command(sign, help_epilogue=epilogue(example, *read_errors, errors.MissingKey))


def new(
    template: str = "", /, *, files_only: bool = False, describe: str | None = None, output: OutputOptions = PLAIN
) -> int:
    """Write a clause and its programs into this directory, from a template. No existing file is replaced.

    On a localnet it also creates the keys that the template names, and a cover with play money.

    Parameters
    ----------
    template
        flood (an event), warning (a forecast), daily (a schedule) or notice (after another clause).
    files_only
        Write only the files; create no keys and no cover.
    describe
        The clause in a sentence. A language model, bought on the network, proposes values, and you confirm each.
    """
    from quorate.node.deployment.control import is_up
    from quorate.products.clauses.cli import templates
    from quorate.products.clauses.cli.describe import confirmed_fields

    home = home_folder()
    template, values = (template, {}) if describe is None else confirmed_fields(home, template, describe)
    chosen = templates.template_named(template)
    contracts = [templates.COVER] if chosen.witnesses else []
    bare = templates.template_files(template, {}, values)
    known = templates.known_names(home, chosen.keys, contracts)
    for name, data in templates.fitted_to_cover(home, templates.template_files(template, known, values)).items():
        if Path(name).exists() and not (Path(name).is_file() and Path(name).read_bytes() in (data, bare[name])):
            raise errors.NameTaken(
                f"the file {name} already exists", field="template", fix="run the command in an empty directory"
            )
    sets_up = not files_only and is_local(str(home)) and is_up(home)
    created = foreground.run(lambda: templates.create_keys_and_cover(home, chosen)) if sets_up else []
    names = templates.known_names(home, chosen.keys, contracts)
    files = templates.fitted_to_cover(home, templates.template_files(template, names, values))
    for name, data in files.items():
        write_whole(Path(name), data, secret=False, field="template")
    missing = [name for name in (*chosen.keys, *contracts) if name not in names]
    if output.json:
        render.say_json({"files": list(files), "made": created, "names": names, "missing": missing})
        return 0
    render.say(f"wrote {', '.join(files)}")
    if keys := [name for name in created if name not in contracts]:
        render.say(f"created keys for --as: {', '.join(keys)}; in real use each party keeps its own")
    if templates.COVER in created:
        agree = f"{templates.COVER_NEEDS} of {', '.join(chosen.witnesses)} agree"
        render.say(f"created a cover with {render.money(templates.COVER_HOLDS_MICRO)}; it pays when {agree}")
        if int(values.get("payment", 0)) > templates.COVER_PAYS_MICRO_MAX:
            render.note(
                f"the cover pays at most {render.money(templates.COVER_PAYS_MICRO_MAX)} a case, less than `at_most`"
            )
    if chosen.witnesses and not missing and is_local(str(home)):
        render.say(f"after publishing, start {templates.COVER_NEEDS} witnesses, or nothing is paid:")
        for name in chosen.witnesses[: templates.COVER_NEEDS]:
            render.say(f"  quorate witness follow --clause {template}.toml --as {name} > {name}.txt 2>&1 &")
    if chosen.witnesses and not sets_up:
        render.say("the clause's `operators` are those of a localnet: list operators that all parties trust")
    if missing:
        render.say(f"these names are not defined yet: {', '.join(missing)}")
        render.say(f"define them under [names]; or, to try it out: quorate localnet up; quorate clause new {template}")
    tried = " --try events.jsonl" if "events.jsonl" in files else ""
    render.say(f"next: quorate clause check {template}.toml{tried}")
    return 0


def check(
    file: ClauseFile,
    /,
    *,
    events: Annotated[Path | None, Parameter(name="--try")] = None,
    runs: int | None = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Check a clause and its programs, and show the maximum cost of a case. Nothing is sent.

    Parameters
    ----------
    events
        A file with one event on each line, to see which would start a case. Signatures and age are not checked.
        The steps of these cases run on this machine, and nothing is paid.
    runs
        Run the steps for at most this many events (default: 10).
    """
    from quorate.products.clauses.cli.wheels import new_wheel_lists

    if runs is not None and (runs < 0 or events is None):
        raise errors.InvalidField(
            f"--runs {runs} is negative, or was passed without --try",
            field="runs",
            limit="0 or more, with --try",
            fix="pass both options, as in --try FILE --runs 20",
        )
    unbound: list[str] = []
    data = text_to_sign(file)
    clause = read_draft(file, data, unbound)
    lists = new_wheel_lists(file, clause)
    digests = _check_files(file, clause, lists) | _hash_pinned(file, clause, salts=False)
    notes = _collect_notes(file, clause, digests, unbound) + edition_notes(clause, data)
    lines = None if events is None else plain_bytes(read_bytes(events, "try", EVENTS_BYTES_MAX, "try fewer events"))
    tried = [] if lines is None else list(tried_events(clause, lines, now_ms()))
    starting, refused = ([one for one in tried if one.outcome == word] for word in ("starts", "refused"))
    if refused and len(refused) == len(tried):
        message = f"{clause.id} would reject every event; line {refused[0].line}: {refused[0].words}"
        raise errors.BadEvent(
            message, field=str(events), fix="write one event on each line, with the fields that `when` reads"
        )
    cases = _try_cases(file, clause, lists, lines or b"", starting[: RUNS if runs is None else runs])
    if len(cases) < len(starting):
        notes.append(f"the steps were tried for only {len(cases):,} events; --runs {len(starting)} tries all")
    cost = clause.cost_micro_max
    if output.json:
        found = {"clause": clause.id, "digest": clause.digest, "cost_micro_max": cost}
        render.say_json({**found, "starting": len(starting), "events": tried, "cases": cases, "notes": notes})
        return 0
    counted = [] if events is None else [f"{len(starting):,} of {plural(len(tried), 'event')} would start it"]
    counted += [f"{len(refused):,} would be rejected"] if refused else []
    price = "a step has no budget" if cost is None else f"at most {render.money(cost)} a case"
    render.say("; ".join(["good", *counted, price]))
    _print_first_events(refused or starting)
    for case in cases:
        render.say(f"  {case.event}, step {case.step}: {case.end}" + (f": {case.words}" if case.words else ""))
    for note in notes:
        render.note(note)
    return 0


def _try_cases(
    file: Path, clause: Clause, lists: dict[str, bytes], lines: bytes, starting: list[TriedEvent]
) -> list[TriedCase]:
    """Run a local trial case for each event in `starting`. Raise JobFailed for the first case that fails."""
    from quorate.products.clauses.cli.trial import Trial

    cases, texts, paid = [], lines.split(b"\n"), dict[bytes, str]()
    for event in starting:
        cases.append(case := Trial(file, clause, lists, read_event(stamped(texts[event.line - 1], now_ms()))).run(paid))
        if case.end == "failed":
            message = f"the case for this event would fail at step {case.step}: {case.words}"
            raise errors.JobFailed(message, field=f"event {case.event}", fix="fix the step before the clause is signed")
    return cases


def _print_first_events(tried: list[TriedEvent]) -> None:
    for event in tried[:SHOWN_MAX]:
        render.say(f"  {event.id or f'line {event.line}'}: {event.words}")
    if len(tried) > SHOWN_MAX:
        render.say(f"  and {len(tried) - SHOWN_MAX:,} more; --json has all")


def _check_files(file: Path, clause: Clause, unwritten: dict[str, bytes], *, pin: bool = False) -> dict[str, str]:
    """Check each program as `quorate run` would. Return the public files' digests. `unwritten` has new wheel lists."""
    from quorate.products.clauses.cli.wheels import files_of_script

    wheels = {step.wheels for step in clause.all_steps}  # wheel lists were checked in their signed form
    written = (name for name in clause.public_paths if name not in unwritten)
    contents = {
        name: named_file(file, clause, name, pins_anew=pin and name not in wheels) for name in written
    } | unwritten
    for step in clause.all_steps:
        inputs = [each.name for each in step.inputs]
        if step.kind == "module":
            module_of(file.parent / step.program, step.program)
        elif step.kind == "proved":
            from quorate.products.clauses.agent.drafts import require_provable_step

            require_provable_step(step, contents[step.program])
        elif step.kind == "script":
            packed = files_of_script(file, step)
            if loose := sorted(packed - {step.program, *inputs}):
                text = f"{step.program} imports {loose[0]}, which the clause's signatures would not cover"
                raise errors.BadText(text, field=f"{file}: step {step.name}", fix=f'add "{loose[0]}" = "file" to input')
    return {name: file_name(content) for name, content in contents.items()}


def _hash_pinned(file: Path, clause: Clause, *, salts: bool, pin: bool = False) -> dict[str, str]:
    """Return the salted digests of the private files that the clause pins, by path.

    With `salts`, create a salt for each file that has no digest yet, and require every file to exist, because a signer
    vouches for its content. Without `salts`, skip missing files.
    """
    digests = {}
    for path in clause.pinned_paths:
        pair = {name: file.parent / name for name in (path, path + SALT)}
        if salts and path not in clause.files and pair[path].exists() and not pair[path + SALT].exists():
            write_whole(pair[path + SALT], os.urandom(SALT_BYTES), secret=True, field="salt")
        if salts or all(each.exists() for each in pair.values()):
            contents = {name: named_file(file, clause, name, pins_anew=pin) for name in pair}
            if len(contents[path + SALT]) != SALT_BYTES:
                raise errors.BadText(
                    "the salt file has the wrong length (it contains the random bytes that are hashed with a private "
                    "file of the clause)",
                    field=path + SALT,
                    limit=f"{SALT_BYTES} bytes",
                    fix="restore the file from a backup",
                )
            digests[path] = clause.digest_of(path, contents)
    return digests


def _payment_notes(clause: Clause) -> list[str]:
    pay, behind = clause.steps[-1], steps_behind(clause)
    notes = [f"amount and receiver of step {pay.name} are public on the ledger, also after a sealed step"]
    if pay.discloses == "inputs" and (private := [step.name for step in behind if step.private]):
        notes.append(f"the witnesses of the cover can read the sealed inputs of: {', '.join(private)}")
    if choice := office_choice(clause):
        notes.append(f"{choice}, so a witness serves this clause only with --trust-sealed")
    if free := unnamed_operators(clause):
        notes.append(f"{free}; `clause sign` rejects that")
    if clause.on.senders and not pay.once_for:
        notes.append(f"step {pay.name} has no `once_for`, so an event that is signed under two ids is paid twice")
    return notes


def _collect_notes(file: Path, clause: Clause, digests: dict[str, str], unbound: list[str]) -> list[str]:
    notes = _payment_notes(clause) if clause.steps[-1].kind == "pay" else []
    if chosen := ", ".join(clause.unpinned_paths):
        notes.append(
            f"the signatures do not cover a sealed file without `pin`, so whoever publishes chooses it: {chosen}"
        )
    if unbound:
        notes.append(
            f"not under [names] yet: {', '.join(unbound)}; `clause sign` adds your keys and covers of these names"
        )
    if changed := _find_changed(clause, digests):
        notes.append(f"{changed} has changed since its digest was written: quorate clause sign {file} --pin --as NAME")
    if (stored := kept_signatures(file)) and stored.digest != clause.digest:
        notes.append(f"{file} has changed since it was signed, so its signatures are void")
    return notes


def _find_changed(clause: Clause, digests: dict[str, str]) -> str:
    return next((path for path, digest in digests.items() if clause.files.get(path, digest) != digest), "")


def sign(file: ClauseFile, /, *, pin: bool = False, output: OutputOptions = PLAIN) -> int:
    """Sign a clause as one of its authorities. The signatures are stored beside it, and are void if it changes.

    First it writes the digests of the programs into the clause, and the DIDs of those of your keys that it names.

    Parameters
    ----------
    pin
        Write the new digest of a program or pinned file that you changed. Earlier signatures become void.
    """
    home, before = home_folder(), text_to_sign(file)
    identity, data = keyring_of(home).identity(), _complete_text(file, before, home, pin=pin)
    clause, resolve = read_clause(data, str(file)), TrustStore(home).trust().resolver(now_ms())
    dids, needed = clause.authorities
    me = own_name(identity, dids, resolve)
    if me not in dids and clause.version == 1:
        limit = ", ".join(map(clause.name_of, dids))
        raise errors.BadText(
            f"{clause.name_of(me)} is not an authority of {clause.id}",
            field="as",
            limit=limit,
            fix="pass --as NAME with the key of an authority",
        )
    stored, text = kept_signatures(file), with_signatures(file, CLAUSE_TYPE, data).signed_by(identity, me)
    signers = [clause.name_of(did) for did in signers_of(text, resolve) if did in dids]
    if data != before:
        write_whole(file, data, secret=False, field="file")
    write_whole(signatures_path(file), text.to_bytes(), secret=False, field="file")
    if stored and stored.payload != data:
        render.note(f"{file} has changed, so its earlier signatures are void")
    if me not in dids:
        render.note(
            f"you are not an authority of {clause.id}; your signature counts only for the version that it replaces"
        )
    if output.json:
        found = {"clause": clause.id, "digest": clause.digest, "signatures": str(signatures_path(file))}
        render.say_json({**found, "signers": signers, "needed": needed})
        return 0
    others = [name for name in map(clause.name_of, dids) if name not in signers]
    then = f"publish {file}" if len(signers) >= needed else f"sign {file} --as {others[0]}"
    count = f"{len(signers)} of {len(dids)} authorities"
    render.say(f"{clause.id} is signed by {count} and needs {needed}; next: quorate clause {then}")
    return 0


def _complete_text(file: Path, data: bytes, home: Path, *, pin: bool) -> bytes:
    """Return the clause's text with its edition, names and file digests filled in, and write any new wheel lists. A
    changed file is rejected unless `pin` is set, so that a second signer cannot sign another program by accident."""
    from quorate.products.clauses.cli.templates import known_names
    from quorate.products.clauses.cli.wheels import new_wheel_lists

    unbound: list[str] = []
    draft = read_draft(file, data, unbound)
    if free := unnamed_operators(draft):
        fix = (
            'give each of these steps three or more operators that all parties trust: operators = ["a", "b", "c", "d"]'
        )
        raise errors.BadText(free, field=str(file), fix=fix)
    lists = new_wheel_lists(file, draft)
    digests = _check_files(file, draft, lists, pin=pin) | _hash_pinned(file, draft, salts=True, pin=pin)
    if (changed := _find_changed(draft, digests)) and not pin:
        fix = "restore the file; or add --pin, and have every authority sign again"
        raise errors.BadText(f"the file differs from the one whose digest is in {draft.id}", field=changed, fix=fix)
    contracts = [word for word in unbound if any(step.contract == word for step in draft.all_steps)]
    names = known_names(home, [word for word in unbound if word not in contracts], contracts)
    if word := next((word for word in unbound if word not in names), None):
        make, value = ("cover new", "ID") if word in contracts else ("key new", "did:...")
        fix = f'write {word} = "{value}" under [names], or create it here: quorate {make} {word}'
        raise errors.BadText(f"the clause uses the name {word}, which is not defined", field=f"{file}: names", fix=fix)
    completed = pinned(clause_with_edition(file, data), names, digests, str(file))
    for path, content in lists.items():
        write_whole(file.parent / path, content, secret=False, field="file")
        render.note(f"wrote {path}; share it together with the clause")
    return completed
