"""The command line, `quorate`: runs one command, and turns every error into one line and an exit code.

An error is one line on standard error, `quorate: error: field: what; limit: ...; fix: ...`. Its exit code is in the
table of `api/error_codes.py`. QUORATE_DEBUG=1 shows the traceback of a bug in this program. The commands are in
`cli/command_tree.py`, which is loaded inside `main`, so that Ctrl-C gives one line from the start.
"""

from __future__ import annotations

import errno
import os
import re
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from quorate.cli.terminal import broken_pipe, render
from quorate.cli.terminal.foreground import farewell, get_termination_signal
from quorate.errors import DISK_FULL_CODES, BadTable, DiskFull, QuorateError, UnsentFiles, WorldError

if TYPE_CHECKING:
    from quorate.client.local.places import Place

USAGE = 2
INTERNAL = 70
INTERRUPTED = 130
_GLOBAL_OPTIONS = ("--home", "--as")


def main(arguments: Sequence[str] | None = None, place: Place | None = None) -> int:
    """Run one command, and return its exit code. The warm process passes the `place` that has its workers."""
    given = list(sys.argv[1:] if arguments is None else arguments)
    code = 0
    broken_pipe.outlive_readers()
    try:
        code = _run(given, place)
        sys.stdout.flush()
        return code
    except OSError as error:
        render.silence(sys.stdout)
        return code or ended_with(of_the_world(error), given)
    except KeyboardInterrupt:
        return interrupted(given)


def interrupted(given: list[str]) -> int:
    """Tells the user what Ctrl-C has left behind; the answer is the exit code."""
    number = get_termination_signal()
    return _end(128 + number if number else INTERRUPTED, "Interrupted", farewell(), given)


def _run(given: list[str], place: Place | None) -> int:
    from cyclopts import CycloptsError

    from quorate.cli.jobs.script_arguments import divided
    from quorate.cli.options.usage_errors import WrongUsage, usage_line
    from quorate.cli.terminal import confirmation

    confirmation.typed[:] = given
    try:
        words = divided(given) or ["--help"]
        return _dispatch(words, place)
    except CycloptsError as error:
        return _end(USAGE, "Usage", f"error: {usage_line(error)}", given)
    except WrongUsage as error:
        return _end(USAGE, "Usage", f"error: {error}", given)
    except BadTable as error:
        from quorate.cli.jobs.table_questions import ask_for_options

        # A table is read before anything is sent or paid, so the command can start again.
        answered = ask_for_options(error, given)
        return _run(answered, place) if answered else ended_with(error, given)
    except QuorateError as error:
        return ended_with(error, given)
    except broken_pipe.ReaderGone as gone:
        return gone.exit_code
    except OSError as error:
        return ended_with(of_the_world(error), given)
    except Exception as error:
        if os.environ.get("QUORATE_DEBUG"):
            raise
        said = (
            f"error: Quorate has a bug, which raised {type(error).__name__}; fix: rerun with QUORATE_DEBUG=1 to see "
            "the traceback, and report it"
        )
        return _end(INTERNAL, type(error).__name__, said, given)


def _dispatch(words: list[str], place: Place | None) -> int:
    from quorate.cli.command_tree import app
    from quorate.cli.options.global_options import HELP_ALL

    # Commands that are loaded late do not inherit help flags, so cyclopts sees only the one that all of them know.
    own = _own(words)
    app.shows_all_help = HELP_ALL in own
    words = ["--help" if word == HELP_ALL else word for word in own] + words[len(own) :]
    read: dict[str, Any] = {"exit_on_error": False, "print_error": False, "result_action": "return_value"}
    # `app.meta` only takes --home and --as out, and doubles the time of reading the command line.
    if any(word.partition("=")[0] in _GLOBAL_OPTIONS for word in own):
        words = app.meta(_global_options_first(words), **read)
        if words is None:  # it has printed the help or the version
            return 0
    if words[:1] == ["run"]:
        from quorate.cli.jobs.run import run, run_from
        from quorate.cli.named_options import bind_named_options

        if call := bind_named_options(run, words[1:]):
            return run_from(place, *call.args, **call.keywords) if place else call()
    answer = app(words, **read)
    return answer if isinstance(answer, int) else 0


def _global_options_first(words: list[str]) -> list[str]:
    """An invitation may be `-`, so cyclopts would take a --home before it for the invitation."""
    options, rest = list[str](), list[str]()
    each = iter(own := _own(words))
    for word in each:
        if word in _GLOBAL_OPTIONS:
            if (value := next(each, None)) is None:
                return words
            options += word, value
        else:
            (options if word.partition("=")[0] in _GLOBAL_OPTIONS else rest).append(word)
    return [*options, *rest, *words[len(own) :]] if rest[:2] in (["node", "join"], ["ledger", "join"]) else words


def _own(given: list[str]) -> list[str]:
    """The words before `--`. The others belong to the user's program."""
    return given[: given.index("--")] if "--" in given else given


def ended_with(error: QuorateError, given: list[str]) -> int:
    """Prints the error; the answer is its exit code."""
    from quorate.api.error_codes import exit_code, problem_of
    from quorate.cli.jobs.error_sentences import for_people

    choices = {}
    if isinstance(error, BadTable):  # its fix may name a sheet "fuel"
        from quorate.cli.jobs.table_questions import describe_choices

        choices = describe_choices(error)
    else:
        _name_options(error)
    problem = problem_of(error)
    more = {"field": problem.field, "limit": problem.limit, "fix": problem.fix, "detail": problem.detail}
    if error.failed_job:
        from quorate.cli.jobs.error_sentences import note_price

        choices |= {"job": error.failed_job, "paid_micro": error.paid_micro, "due_micro": error.due_micro}
        if "--json" not in _own(given):
            note_price(error)
    return _end(exit_code(error), problem.title, f"error: {for_people(error, given)}", given, **more, **choices)


def _name_options(error: QuorateError) -> None:
    """Replaces the fields of a job by the options that set them."""

    from quorate.cli.options.job_options import OPTION_OF_FIELD

    if isinstance(error, UnsentFiles):  # its fix is the user's own command, which may name fuel.csv
        return
    fields = "|".join(rf"(?<!-)\b{name}\b" for name in OPTION_OF_FIELD)
    error.field = OPTION_OF_FIELD.get(error.field, error.field).removeprefix("--")
    error.fix = re.sub(fields, lambda found: OPTION_OF_FIELD[found[0]], error.fix)


def _end(code: int, title: str, said: str, given: list[str], **more: object) -> int:
    """Prints one line on standard error and, with --json, the same as JSON on standard output."""
    broken_pipe.outlive_readers()  # the front of a warm command comes here without `main`
    line = render.printable(" ".join(f"quorate: {said}".split()))  # it may quote a stranger's file
    if "--json" in _own(given):
        told = more or {"detail": line.removeprefix("quorate: ").removeprefix("error: ")}
        render.say_json({"error": {"title": title, "exit_code": code, **told}})
    render.note(line)
    return code


def of_the_world(error: OSError) -> QuorateError:
    """Turns an error of the operating system that no other code has handled into a QuorateError."""
    kind = DiskFull if error.errno in DISK_FULL_CODES else WorldError
    fixes = {
        errno.EACCES: "choose a directory that you may write to; see --home",
        errno.EROFS: "choose a directory on a writable file system",
    }
    fix = (
        "free some disk space"
        if kind is DiskFull
        else fixes.get(error.errno or 0, "run quorate doctor to see what is missing")
    )
    return kind(error.strerror or type(error).__name__, field=str(error.filename or "system"), fix=fix)
