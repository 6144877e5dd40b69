"""Makes the *plain run*: it runs the author's command once without the sandbox, and compares that with the job.

That reveals what the job lacks, whatever the cause is. The command runs with all rights of the user, so only the
author's own request to publish may lead here, and never a reader's rerun or somebody else's request.
"""

from __future__ import annotations

import contextlib
import filecmp
import os
import re
import shutil
import tempfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from quorate import errors
from quorate.client.results.large_files import FileContent, list_contents
from quorate.execute.sandbox.overlaid_run import CommandEnd, OverlaidOrder, OverlaidRun, run_overlaid
from quorate.files.file_formatting import plural, printable, some
from quorate.files.job_paths import name_of
from quorate.files.tilde import expanded
from quorate.files.user_notes import ImportantNote
from quorate.guest.starter import tool_state
from quorate.publishing.progress import Progress
from quorate.publishing.project_record import ProjectRecord
from quorate.publishing.project_view import SHOWN_FIGURE
from quorate.publishing.projects.author_results import NAMES_MAX, PRINTED_OUTPUT, compare_file
from quorate.publishing.projects.project_results import ProjectRun
from quorate.scripts.excluded_files import NEVER_MISSED, is_tool_directory
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.job_step import split_command
from quorate.scripts.steps.own_commands import build_own_command, is_notebook
from quorate.scripts.steps.unsupported_programs import RENDER_VARIABLE

OFFER = (
    "A run outside the sandbox (--plain-run) shows whether the bundle has your results. Your files stay unchanged,\n"
    "but the code can read all of them and use the network, so you must trust it. Run it?"
)
LABEL = "plain"
DETAILS_SHOWN = 3
LOG_TAIL_BYTES = 300
_DECLINED = "declined plain run"
_CAUSES = {
    "draws random numbers without a seed": ("random", "secret"),
    "may draw random numbers without a seed": ("suspected_random",),
    "reads the clock": ("clock", "clock_seed"),
}
"""Why even two plain runs may differ, with the kinds of entries in a run's record that show it."""


class PlainComparison(NamedTuple):
    """How the plain run differs from the job. The results have the names that the author knows.

    `changed` describes the differences of the results that both have, and `complaint` is the last line of a failed
    run's log. Both quote values, so they must never reach readers. An empty description means that the two differ only
    in dates, metadata and last digits. `shown_figures` are those that the job saved, and a plain run only shows.
    """

    changed: Mapping[str, str] = {}
    only_plain: tuple[str, ...] = ()
    only_job: tuple[str, ...] = ()
    shown_figures: tuple[str, ...] = ()
    causes: tuple[str, ...] = ()
    has_compared_output: bool = True
    failure: str = ""
    complaint: str = ""

    @property
    def differences(self) -> dict[str, str]:
        """The description of each real difference, for the author."""
        found = {name: text for name, text in self.changed.items() if text}
        found |= dict.fromkeys(self.only_plain, "only the plain run wrote it")
        return found | dict.fromkeys(self.only_job, "only the job wrote it")


def require_possible(request: RunRequest, *, is_array: bool) -> None:
    """Raise a UserError or a WorldError if no plain run can be made here."""
    if is_array:
        message = "--plain-run cannot be used with --seeds, --each or --each-row, because no single command runs them"
        raise errors.ContradictoryOptions(message, field="plain-run", fix="omit --plain-run")
    if RENDER_VARIABLE in request.environment:
        message = "--plain-run cannot be used with --render-to, because your own command would render another format"
        fix = "omit --plain-run, or name the format in the document and omit --render-to"
        raise errors.ContradictoryOptions(message, field="plain-run", fix=fix)
    named = (name for name in (*request.files, *request.folders, *request.data) if isinstance(name, str | os.PathLike))
    if renamed := [os.fspath(name) for name in named if "=" in os.fspath(name) and not os.path.lexists(expanded(name))]:
        message = f"--plain-run cannot be used with {some(renamed)}, because only the job would see it under that name"
        fix = "omit --plain-run, or put the file where the script opens it"
        raise errors.ContradictoryOptions(message, field="plain-run", fix=fix)
    with _run_protected(OverlaidOrder()):
        pass


def offer_plain_run(request: RunRequest, record: ProjectRecord, offer: Callable[[str], bool | None] | None) -> bool:
    """Return whether the author at a terminal wants a plain run. A refusal is remembered, but silence is not."""
    if offer is None or record.load(_DECLINED, bool):
        return False
    try:
        require_possible(request, is_array=False)
    except (errors.ContradictoryOptions, errors.UnsupportedMachine):
        return False
    answer = offer(OFFER)
    if answer is False:
        record.store(_DECLINED, True)
    return bool(answer)


@contextlib.contextmanager
def _run_protected(order: OverlaidOrder) -> Iterator[OverlaidRun]:
    try:
        with run_overlaid(order) as done:
            yield done
    except errors.UnsupportedMachine as error:
        message = f"no plain run was made, because it could change your files: {error.message}"
        fix = "omit --plain-run, or use Linux 5.12 or newer with user namespaces, and a TMPDIR on a local disk"
        raise errors.UnsupportedMachine(message, field="plain-run", fix=fix) from None


def compare_plain_run(request: RunRequest, run: ProjectRun, record: ProjectRecord) -> PlainComparison:
    """Run the request's steps plainly, and compare them with `run`. Raises a UserError or a WorldError."""
    steps = [(os.fspath(request.program), tuple(request.arguments)), *map(split_command, request.then)]
    commands = [build_own_command(program, arguments, request.versions.python) for program, arguments in steps]
    results = {name_of(path): content for path, content in list_contents(run.ran.elements[0].files).items()}
    old = [name for name, file in record.state.files.items() if record.is_own_file(name) or file.equivalent]
    old = [name for name in old if record.state.files[name].step in {step.name for step in run.steps}]
    rewritten = {name_of(path): run.view.tree.files.get(path) for path in run.inputs if name_of(path) in results}
    variables = {**_read_own_variables(), **request.environment}
    order = OverlaidOrder(
        commands=[[*map(os.fsencode, words)] for words in commands],
        variables={os.fsencode(name): os.fsencode(value) for name, value in variables.items()},
        stdin=request.inputs[0],
        # The job's results may be saved already, and would let `make` or a script's cache skip the work.
        hidden=[*map(os.fsencode, {*results, *old, *record.state.folders} - run.input_names)],
        replaced={os.fsencode(name): content for name, content in rewritten.items() if isinstance(content, bytes)},
        folders=[
            *map(os.fsencode, {Path.home(), Path(tempfile.gettempdir()), *(Path(name).parent for name in results)})
        ],
    )
    with _run_protected(order) as done:
        if done.ends[-1].exit_code:
            return _describe_failure(len(done.ends), done.ends[-1])
        comparison = _compare_files(done.written, results, run)
        # Jupyter prints nothing, because the output of the cells goes into the notebook, which is compared as a file.
        printing = [number for number, (program, _) in enumerate(steps) if not is_notebook(program)]
        if printing and len(run.steps) == len(steps):
            printed = b"".join(run.steps[number].result.done.output for number in printing)
        elif len(printing) == len(steps):
            printed = run.ran.elements[0].written
        else:  # There are only notebooks, or their part of the output of a shared sandbox is unknown.
            return comparison._replace(has_compared_output=False)
        with tempfile.NamedTemporaryFile() as joined:
            for number in printing:
                with done.ends[number].printed.open("rb") as part:
                    shutil.copyfileobj(part, joined)
            joined.flush()
            difference = compare_file(Path(joined.name), printed, run.find_clock_ms())
    if difference is None:
        return comparison
    return comparison._replace(changed={PRINTED_OUTPUT: difference, **comparison.changed})


def _read_own_variables() -> dict[str, str]:
    """Return the user's variables. In the locale C, Python adds `LC_CTYPE`, which would change how R prints text."""
    variables = dict(os.environ)
    at_start = b"\0" + Path("/proc/self/environ").read_bytes()
    if variables.get("LC_CTYPE") == "C.UTF-8" and b"\0LC_CTYPE=" not in at_start:
        del variables["LC_CTYPE"]
    return variables


def _describe_failure(step_number: int, end: CommandEnd) -> PlainComparison:
    with end.log.open("rb") as log:
        log.seek(max(0, end.log.stat().st_size - LOG_TAIL_BYTES))
        lines = log.read().decode(errors="replace").strip().splitlines()
    how = f"exit code {end.exit_code}" if end.exit_code > 0 else f"signal {-end.exit_code}"
    return PlainComparison(failure=f"step {step_number} ended with {how}", complaint=" ".join(lines[-2:]))


def _compare_files(
    written: Mapping[Path, Path], results: Mapping[str, FileContent], run: ProjectRun
) -> PlainComparison:
    """Compare the files of both runs in both directions. They are matched by their real paths, because of links."""
    places = {name: Path(os.path.realpath(name)) for name in sorted(results)}
    changed = {}
    only_job = []
    for name, place in places.items():
        if place not in written:
            only_job.append(name)
        elif (difference := compare_file(written[place], results[name], run.find_clock_ms(name))) is not None:
            changed[name] = difference
    # An input that was only opened for writing, as a database is, has a copy too.
    opened = written.keys() & {Path(os.path.realpath(name)) for name in run.input_names}
    untouched = {place for place in opened if filecmp.cmp(place, written[place], shallow=False)}
    others = filter(_is_result, written.keys() - places.values() - untouched)
    return PlainComparison(
        changed=changed,
        only_plain=tuple(sorted(map(os.path.relpath, others))),
        only_job=tuple(name for name in only_job if not SHOWN_FIGURE.fullmatch(name)),
        shown_figures=tuple(filter(SHOWN_FIGURE.fullmatch, only_job)),
        causes=tuple(cause for cause, kinds in _CAUSES.items() if any(map(run.list_recorded, kinds))),
    )


def _is_result(place: Path) -> bool:
    """Return whether a file that only the plain run has written counts. Caches and temporary files do not."""
    here = Path.cwd()
    shared = Path(os.path.commonpath([here, place]))
    folders = [folder for folder in place.parents if not shared.is_relative_to(folder)]
    if any(one.name in (*NEVER_MISSED, *tool_state.FOLDERS) or is_tool_directory(one) for one in folders):
        return False
    if shared == here:
        return not any(re.search(tool_state.BUILD_PRODUCT, str(one)) for one in (place, *folders))
    temporary = map(Path, (os.path.realpath(tempfile.gettempdir()), "/tmp", "/dev/shm", "/run", "/var/cache"))
    is_temporary = any(top == shared or top in folders for top in temporary)
    return not is_temporary and not any(one.name.startswith(".") for one in (place, *folders))


def list_remarks(comparison: PlainComparison) -> list[str]:
    """Return what readers are told. The names of the job's results are public anyway, but no value is quoted.

    The plain run can read data that the job never saw. The names of its other files may come from that data, so
    readers get only their number.
    """
    count = len(comparison.only_plain)
    only_plain = f"{plural(count, 'file')} that the bundle does not have" if count else ""
    return _list_findings(comparison, only_plain, "the author's run without Quorate")


def report_comparison(comparison: PlainComparison, progress: Progress) -> None:
    """Tell the author what readers are told, and also the names and values that readers do not get."""
    for line in _list_findings(comparison, some(comparison.only_plain, NAMES_MAX), "your run without Quorate"):
        progress("note", ImportantNote(f"{line}; readers are told"))
    details = [f"in {name}, {text}" for name, text in comparison.changed.items() if text]
    if comparison.complaint:
        details.append(f"its log ends with: {comparison.complaint}")
    for line in details[:DETAILS_SHOWN]:
        progress(LABEL, printable(line))


def _list_findings(comparison: PlainComparison, only_plain: str, subject: str) -> list[str]:
    if comparison.failure:
        return [f"{subject} failed, so nothing was compared: {comparison.failure}"]
    changed = [name for name, text in comparison.changed.items() if text]
    similar = [name for name, text in comparison.changed.items() if not text]
    differences = {
        "differs in": some(changed, NAMES_MAX),
        "also wrote": only_plain,
        "did not write": some(comparison.only_job, NAMES_MAX),
    }
    lines = [f"{subject} {verb} {names}" for verb, names in differences.items() if names]
    if lines and comparison.causes:
        lines.append(f"the script {' and '.join(comparison.causes)}, which may explain the differences")
    if not lines:
        files = "other files" if comparison.shown_figures else "files"
        compared = f"printed output and {files}" if comparison.has_compared_output else files
        lines.append(f"{subject} gave the same {compared}")
    if not comparison.has_compared_output:
        lines[-1] += "; the printed output was not compared"
    if comparison.shown_figures:
        lines[-1] += f"; only the job saved {some(comparison.shown_figures)}, which could not be compared"
    if similar:
        lines[-1] += f"; dates, metadata or last digits were ignored in {some(similar, NAMES_MAX)}"
    return lines
