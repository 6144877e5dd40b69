"""`quorate request new`: runs a script on an owner's mock (invented) data, and writes the signed request."""

import contextlib
import dataclasses
import os
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import Annotated, Any

from cyclopts import App, Parameter

from quorate import errors
from quorate.bundle.reader import open_bundle
from quorate.bundle.signatures import did_of_key
from quorate.bundle.writer import write_bundle
from quorate.cli.jobs.bundle_making import run_and_publish
from quorate.cli.jobs.result_output import destination
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.options.job_options import JobOptions
from quorate.cli.options.modes import Mode
from quorate.cli.options.option_checks import list_typed, require_honoured
from quorate.cli.terminal import confirmation, render
from quorate.client.local.local_run import RanHere
from quorate.client.results.array_elements import Element
from quorate.files.file_formatting import some
from quorate.model.demands import KNOWN_SEED, SCRIPT_WORDS
from quorate.model.units import HOUR_MS
from quorate.products.requests.client.admission import list_unknown_wheels, require_equal_tables, require_only_mocks
from quorate.products.requests.client.output_checks import check_unread
from quorate.products.requests.client.output_notes import build_notes, parse_notes
from quorate.products.requests.client.published import Published, read_published
from quorate.products.requests.client.real_runs import refuse_downloads
from quorate.products.requests.client.request_files import (
    BUNDLE_FOLDER,
    REQUEST_FILE,
    check_request,
    name_description_file,
    open_request,
)
from quorate.products.requests.rules import documents
from quorate.products.requests.rules.description import ReleaseRules
from quorate.products.requests.rules.documents import STDOUT_NAME, Request, name_output
from quorate.publishing.making import BundleMaker, FirstRun, require_script
from quorate.publishing.private_data.decisions import read_decisions
from quorate.publishing.private_data.disclosure import PublicFile
from quorate.publishing.private_data.secret_settings import list_typed_arguments, require_no_secret_arguments
from quorate.publishing.recipe_runs import RecipeRun
from quorate.publishing.signing_key import load_signing_key
from quorate.publishing.writing import require_free_place

DAYS_MAX = 3650

app = App(
    name="new",
    help_epilogue=epilogue(
        'quorate request new clinic/ study.py --purpose "sugar by age" --out request.zip\n'
        'quorate request new clinic/ study.py --purpose "risk" --describe "n.csv=Patients by age" --out request.zip\n'
        'quorate request new north/ south/ fit.R --purpose "risk" --ask fit.csv --out request.zip',
        errors.InvalidField,
        errors.PolicyRefused,
        errors.JobFailed,
        errors.RerunDiffers,
    ),
)


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class RequestOptions:
    """What the request says."""

    purpose: str
    """Why you need the results. The owner's checkers read this."""
    out: Path
    """The zip file to write."""
    ask: tuple[str, ...] = ()
    """An output that you ask for, or stdout (default: all). Repeatable."""
    describe: tuple[str, ...] = ()
    """Tell the checkers what an output shows, and how many people are behind its numbers: NAME=TEXT. Repeatable."""
    days: int = 90
    """The number of days until the request expires."""
    results: Path | None = None
    """Save the results on the mock data in this directory."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class ScriptOptions:
    """The options of `quorate run` that apply to a request."""

    file: tuple[str, ...] = ()
    """A further file for the script. Repeatable."""
    dir: tuple[str, ...] = ()
    """A further directory for the script. Repeatable."""
    send_needed: bool = False
    """Include the files that the script needs, without asking."""
    skip_missing: bool = False
    """Accept that the script looks for files that it lacks."""
    env: tuple[str, ...] = ()
    """An environment variable: NAME=value. Repeatable."""
    then: tuple[str, ...] = ()
    """A further step, with its arguments. Repeatable."""
    packages_from: Path | None = None
    """Read the packages from this file only."""
    as_of: str = ""
    """Give unpinned packages their newest versions on this date."""
    nearest_versions: bool = False
    """Accept the nearest usable version of a pinned package."""
    python_version: str = ""
    """The Python version, for a project that specifies none."""
    seed: int | None = None
    """The random seed on the mock data. The real run has a secret one."""
    cores: int | None = None
    """The number of cores that the script uses (default: 1)."""


NO_OPTIONS = ScriptOptions()


class _RequestMaker(BundleMaker):
    """Writes a bundle of the run on the mock data to a temporary `path`, and builds the request from that bundle."""

    def __init__(self, path: Path, owners: Sequence[Published], wanted: RequestOptions, *, sends_needed: bool) -> None:
        super().__init__(path, (), lambda label, line: None)
        self._sends_needed = sends_needed
        self._agreed = set(read_decisions().public_inputs)
        self._owners = owners
        self._wanted = wanted

    def review_recipe(self, run: RecipeRun) -> None:
        """Raise a UserError for a run that owners would refuse."""
        require_only_mocks(run.recipe, self._owners[0].description)
        if run.large:
            raise errors.TooLarge("the files of the request are too large", field="file", limit="64 MiB")

    def review_found(self, files: Sequence[PublicFile]) -> None:
        """The answer is not saved, because it does not allow a later bundle to publish the files."""
        names = sorted({file.name for file in files} - self._agreed)
        if self._sends_needed or not names:
            return
        message = f"the request would show {some(names, 20)} to the owner and its checkers"
        ask = confirmation.asker(default=False)
        if not (ask and ask(f"You did not name these data files, but {message}. Include them?")):
            fix = errors.Fix("to include them, add ", errors.Options(files=names))
            raise errors.PolicyRefused(message, field="file", fix=fix)
        self._agreed.update(names)

    def review_result(self, result: Element) -> None:
        refuse_downloads(result)

    def write_request(self, first: FirstRun, output: OutputOptions) -> dict[str, Any]:
        """Confirm the run, and write the request. Return the fields for --json."""
        asked = self._choose_outputs(first.ran)
        described = parse_notes(self._wanted.describe, asked, "describe")
        notes = build_notes(described, asked, "describe")
        self.publish(first)
        with open_bundle(self._path) as bundle:
            files = {BUNDLE_FOLDER + name: bundle.read(name) for name in bundle.contents}
        request = Request(
            format=documents.REQUEST_FORMAT,
            descriptions=tuple(owner.signed.digest for owner in self._owners),
            recipe=bundle.recipe_sha256,
            outcome=bundle.outcome_sha256,
            purpose=self._wanted.purpose,
            asked=asked,
            expires_ms=bundle.recipe.clock_ms + self._wanted.days * 24 * HOUR_MS,
            described=notes,
        )
        files[REQUEST_FILE] = documents.sign_document(documents.REQUEST_TYPE, request, self._key).to_bytes()
        files |= {name_description_file(owner.signed.digest): owner.signed.to_bytes() for owner in self._owners}
        opened = check_request(files)
        unknown = list_unknown_wheels(bundle.recipe)
        write_bundle(self._wanted.out, files)
        if not output.json:
            if unknown:
                render.note_field("note", f"an owner must allow these packages by name: {some(unknown)}")
            for message in dict.fromkeys(advise_on_types(asked, owner.description.rules) for owner in self._owners):
                if message:
                    render.note_field("note", message)
            if bare := [name for name in asked if name not in described]:
                render.note_field("note", f"checkers get no description of {some(bare)}; add --describe NAME=TEXT")
            shown = [file.path for file in (*opened.report.code, *opened.report.data)]
            render.note_field("signed", f"as {opened.analyst}; the owner can read {some(shown)}")
            render.note_field("request", f"{self._wanted.out} ran on the mock data; it asks for {some(asked)}")
        facts = {"path": str(self._wanted.out), "digest": opened.sha256, "analyst": opened.analyst, "asked": asked}
        return {"request": facts | {"unknown_packages": unknown, "described": described}}

    def _choose_outputs(self, ran: RanHere) -> tuple[str, ...]:
        result = ran.elements[0]
        files = sorted(map(name_output, result.files))
        asked = tuple(dict.fromkeys(self._wanted.ask or [*files, *([STDOUT_NAME] if result.written else [])]))
        if absent := [name for name in asked if name not in (STDOUT_NAME, *files)]:
            fix = f"pass --ask one of {some([STDOUT_NAME, *files])}"
            raise errors.InvalidField(f"the run on the mock data gave no output {some(absent)}", field="ask", fix=fix)
        if not asked:
            message = "there is nothing to ask for, because the script printed nothing and wrote no file"
            raise errors.InvalidField(message, field="ask", fix="let the script print or save its results")
        if len(asked) > documents.ASKED_MAX:
            message = f"the request would ask for {len(asked):,} outputs"
            raise errors.AboveCap(message, field="ask", limit=str(documents.ASKED_MAX), fix="choose some with --ask")
        return asked


def advise_on_types(asked: Sequence[str], rules: ReleaseRules) -> str:
    """Return advice about requested outputs whose file types the owner does not release, or "" if there are none."""
    others = [name for name in asked if not check_unread(name, 0, rules).is_type_allowed]
    if not others:
        return ""
    suffixes = sorted({Path(name).suffix[1:].lower() or "txt" for name in others})
    fix = "save the results as one of those types"
    if any(Path(name).name.startswith("Rplots") for name in others):
        fix = 'call png("figure%d.png") before the first plot'
    message = f"the owner releases only files of the types {some(sorted(rules.types), 10)}, so not {some(others)}"
    return f"{message}; {fix}, or ask the owner to add {some(suffixes)} to the types in [rules]"


@app.default
def new(
    *words: Annotated[
        str, Parameter(name="DIR... SCRIPT", help="Each owner's published directory, then a script and its arguments.")
    ],
    wanted: RequestOptions,
    script: ScriptOptions = NO_OPTIONS,
    allow: Annotated[
        tuple[str, ...],
        Parameter(
            help="secret-argument: include an argument that looks like a password. unsent-variables: the script does "
            "not get a variable that it reads and that you have set."
        ),
    ] = (),
    output: OutputOptions = PLAIN,
) -> int:
    """Run a script on an owner's mock data, and write a signed request.

    The script can be Python, R or a notebook, and gets the project's packages. It cannot download anything.
    """
    folders = [Path(word) for word in takewhile(os.path.isdir, words)]
    program = words[len(folders) :]
    if not folders or not program:
        message = "the command needs the directory that the owner published, and then a script"
        raise errors.InvalidField(message, field="arguments", fix="write it like quorate request new clinic/ study.py")
    _require_valid_options(wanted)
    owners = list({owner.signed.digest: owner for owner in map(read_published, folders)}.values())
    if len(owners) < len(folders) or len(owners) > documents.OWNERS_MAX:
        limit = f"{documents.OWNERS_MAX} different ones"
        raise errors.InvalidField("a directory is named twice, or there are too many", field="arguments", limit=limit)
    require_equal_tables([owner.description for owner in owners])
    mocks = tuple(f"{table.path}={folders[0] / table.path}" for table in owners[0].description.tables)
    options = JobOptions(**dataclasses.asdict(dataclasses.replace(script, file=(*mocks, *script.file))))
    require_honoured(Mode.BUNDLE, list_typed(options))
    # Only the real run's numbers must be secret.
    options = dataclasses.replace(options, allow=(KNOWN_SEED, *(word for word in allow if word in SCRIPT_WORDS)))
    require_script(program[0], program[1:])
    require_no_secret_arguments(list_typed_arguments(program[1:], script.then), allow, "the request", script.env)
    with tempfile.TemporaryDirectory() as folder:
        maker = _RequestMaker(Path(folder, "mock.zip"), owners, wanted, sends_needed=script.send_needed)
        where = destination(wanted.results)._replace(saves_files=wanted.results is not None)
        return run_and_publish(program, options, maker, partial(maker.write_request, output=output), where, output)


def _require_valid_options(wanted: RequestOptions) -> None:
    """Validate the options before anything runs. --out may overwrite only an earlier request of the same analyst."""
    purpose = wanted.purpose
    is_text = purpose.encode(errors="replace").decode() == purpose
    if not (purpose.strip() and is_text and len(purpose) <= documents.PURPOSE_CHARACTERS_MAX):
        limit = f"1 to {documents.PURPOSE_CHARACTERS_MAX:,} characters"
        raise errors.InvalidField("the purpose is empty, too long or not UTF-8", field="purpose", limit=limit)
    for word in wanted.describe:
        if not word.partition("=")[2].strip() or not word.isprintable():
            message = f"{word[:80]!r} is not a name and one line of text"
            raise errors.InvalidField(message, field="describe", fix='write it like "table.csv=Patients by age group"')
    if not 1 <= wanted.days <= DAYS_MAX:
        raise errors.InvalidField(f"{wanted.days} days are out of range", field="days", limit=f"1 to {DAYS_MAX}")
    key = load_signing_key()
    with contextlib.suppress(errors.QuorateError):
        if wanted.out.is_file() and open_request(wanted.out).analyst == did_of_key(key):
            return
    if os.path.lexists(wanted.out):
        raise errors.InvalidField(
            f"{wanted.out} exists, and is not a request of yours", field="out", fix="choose another name"
        )
    try:
        require_free_place(wanted.out, key)
    except errors.InvalidField as error:
        error.field = "out"
        raise
