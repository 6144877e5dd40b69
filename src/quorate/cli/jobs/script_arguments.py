"""Divides the arguments of `run`, `submit` and `quote` between Quorate and the user's script.

Options before the script's name go to Quorate, and those after `--` to the script. An option in between goes to Quorate
if Quorate defines it, and otherwise to the script. If both define it, the user must disambiguate. For backward
compatibility, Quorate takes the options in `BEFORE_PROGRAM` only before the name; later, they go to the script.
"""

from __future__ import annotations

import dataclasses
import inspect
import itertools
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from quorate.cli.options.converters import typed_path
from quorate.cli.options.usage_errors import TAKE_PROGRAMS, WrongUsage
from quorate.cli.terminal.confirmation import command_of
from quorate.client.batches.table_layout import LAYOUT_OPTIONS

if TYPE_CHECKING:
    from quorate.scripts.languages.python.declared_options import DeclaredOptions

_EVERYWHERE = {"--home": True, "--as": True, "--help": False, "--help-all": False, "-h": False, "--version": False}
_PYTHON_FLAGS = ("-u", "-B")
"""Interpreter flags that are ignored, because jobs always run as if they were set."""
_ONLY_ON_SHARES = ("--rows", "--skip-rows", "--where", "--footnotes", "--hidden", "--uneven")
"""Quorate takes these only with --privacy shares, because many scripts have options with the same names."""
_TAKEN_AFTER_NON_SCRIPTS = ("--package", "--render-to", "--octave")
"""`submit` and `quote` take these also after a program that is not a script."""
_OF_PROJECT_RUNS = ("--save", "--bundle", "--on", "--slurm", "--seeds")
_OTHER_KINDS = re.compile(r"--(container|wasm)(=.*)?|--privacy[= ]shares|--proof[= ]stark")


class Phrase(NamedTuple):
    """A Quorate option with its value, or any other single argument. `option` is the Quorate option's name, or ""."""

    words: tuple[str, ...]
    option: str = ""


class Command(NamedTuple):
    """A command line, split around the program.

    `head` has the words before the program, `between` those after it up to `--`, and `behind` the rest, or None if
    there is no `--`.
    """

    head: list[str]
    program: list[str]
    between: list[Phrase]
    behind: list[str] | None

    def words(self, theirs: Sequence[Phrase] = (), program: Sequence[str] = ()) -> list[str]:
        """Return the command with the script's arguments, and the Quorate options in `theirs`, after `--`."""
        ours = [item for item in self.between if item.option and item not in theirs]
        rest = [*_words([item for item in self.between if item not in ours]), *(self.behind or ())]
        if program:
            return [*self.head, *_words(ours), "--", *program, *rest]
        return [*self.head, *_words(ours), *self.program, *(["--", *rest] if rest else ())]


def _is_interpreter(word: str) -> bool:
    from quorate.scripts.languages.table import INTERPRETER  # slow import

    return bool(INTERPRETER.fullmatch(word)) and not os.path.lexists(word)


def split_arguments(given: list[str]) -> list[str]:
    """Reorder a command line so that cyclopts passes a script's arguments on to it.

    Command lines for other kinds of program are unchanged. Raise WrongUsage if it is unclear who gets an argument.
    """
    at = find_job_command(given)
    if at is None:
        return given
    subcommand = given[at]
    known = _options_of(subcommand)
    not_ours = () if re.search("--privacy[= ]shares", " ".join(given)) else _ONLY_ON_SHARES
    own = {name: takes_value for name, takes_value in known.items() if name not in not_ours}
    head = itertools.takewhile(lambda item: item.option, _items(given[at + 1 :], known))
    if any(item.option == "--each-row" for item in head):  # the options of its table count only before the program
        own = {
            name: takes_value for name, takes_value in own.items() if name[2:].replace("-", "_") not in LAYOUT_OPTIONS
        }
    else:
        known = own
    _refuse_expanded_pattern(given[at + 1 :], known, subcommand)
    known_later = {name: takes_value for name, takes_value in own.items() if not _is_late(name, subcommand)}
    if not (command := _command(given, at + 1, known, known_later)):
        return given
    program = " ".join(command.program[-2:]) if command.program[-2:-1] == ["-m"] else command.program[-1]
    is_plain = command.program == [program] and not any(item.words[0].startswith("-") for item in command.between)
    program = typed_path(program)
    if not is_plain and _is_plain_command(command, list(_items(command.head, known))):
        _refuse_words_after_step(command, subcommand)
        _refuse_shared_options(command, subcommand)
        return command.words(program=[program])
    if is_plain or not _is_script(program, list(_items(command.head, known))):
        _refuse_late_options(command, subcommand)
        return given
    _refuse_words_after_step(command, subcommand)
    _refuse_ambiguous_options(command, program, known_later, subcommand)
    if command.program[1:] and (version := re.fullmatch(r"python(3\.\d+)", command.program[0])):
        command = command._replace(head=[*command.head, f"--python-version={version[1]}"])
    if _is_script(program, command.between):
        return command.words(program=[program])
    _refuse_late_options(command, subcommand)
    return given


def _options_of(subcommand: str) -> dict[str, bool]:
    """Map each option of the subcommand to whether it takes a value. Getting this from cyclopts would be too slow."""
    from quorate.cli.jobs import run
    from quorate.cli.options.option_checks import spell_option

    defaults: dict[str, object] = {}
    for name, parameter in inspect.signature(getattr(run, subcommand)).parameters.items():
        if dataclasses.is_dataclass(parameter.default):
            defaults |= {field.name: field.default for field in dataclasses.fields(parameter.default)}
        elif parameter.kind is parameter.KEYWORD_ONLY:
            defaults[name] = parameter.default
    return _EVERYWHERE | {spell_option(name): one is not False for name, one in defaults.items()}


def _items(words: Sequence[str], known: Mapping[str, bool]) -> Iterator[Phrase]:
    at = 0
    while at < len(words):
        name, equals, _ = words[at].replace("_", "-").partition("=")
        count = 2 if known.get(name) and not equals and not _is_option("".join(words[at + 1 : at + 2]), name) else 1
        yield Phrase(tuple(words[at : at + count]), name if name in known else "")
        at += count


def _is_option(word: str, after: str) -> bool:
    return word.startswith("--") and after not in ("--arg", "--slurm")


def _command(
    given: list[str], start: int, known: Mapping[str, bool], known_later: Mapping[str, bool]
) -> Command | None:
    """Split the command line around the program. Return None if there is none, or an unknown option precedes it.

    `known` has Quorate's options before the program, and `known_later` those after it.
    """
    end = given.index("--") if "--" in given else len(given)
    at = start
    for item in _items(given[start:end], known):
        if not item.option:
            break
        at += len(item.words)
    rest = given[at:end] if at < end else given[end + 1 :]
    count = 0
    if rest[1:] and _is_interpreter(rest[0]):
        count = next((place for place, word in enumerate(rest) if place and word not in _PYTHON_FLAGS), 0)
        if rest[count].startswith("-") and rest[count] != "-m":  # as in python -c, the interpreter is the program
            count = 0
    count += rest[count : count + 1] == ["-m"]
    if count >= len(rest) or rest[count].startswith("-"):
        return None
    program = rest[: count + 1]
    rest = rest[count + 1 :]
    if at >= end:
        return Command(given[:at], program, [], rest)
    between = [Phrase(item.words) if _asks_for_all_cores(item) else item for item in _items(rest, known_later)]
    return Command(given[:at], program, between, given[end + 1 :] if "--" in given else None)


def _asks_for_all_cores(item: Phrase) -> bool:
    """Return whether this is Snakemake's usual `--cores all`. Quorate's own --cores takes only a number."""
    return "=".join(item.words) == "--cores=all"


def _is_script(program: str, items: Sequence[Phrase]) -> bool:
    from quorate.client.drafting.input_sources import is_contract
    from quorate.scripts.steps.job_step import MAKE, is_step

    is_other = any(_OTHER_KINDS.match(" ".join(item.words)) for item in items if item.option)
    return not is_other and (program == MAKE or is_step(program)) and not is_contract(Path(program))


def _is_plain_command(command: Command, head: Sequence[Phrase]) -> bool:
    """Return whether this is a project run of an arbitrary command, as opposed to a script."""
    from quorate.scripts.steps.job_step import is_plain_command

    options = {item.option for item in (*head, *command.between)}
    if command.program[1:] or options.isdisjoint(_OF_PROJECT_RUNS) or options & {"--container", "--wasm"}:
        return False
    arguments = [*_words([item for item in command.between if not item.option]), *(command.behind or ())]
    return is_plain_command(command.program[0], arguments)


def _refuse_shared_options(command: Command, subcommand: str) -> None:
    """Raise WrongUsage if a Quorate option follows an arbitrary command, which might accept that option too."""
    ours = ("", "--then", "--bundle")
    if both := [item for item in command.between if item.option not in ours and not _is_settled(item, command.behind)]:
        name = command.program[0]
        fix = f"for {name}, run `{command_of(command.words(both))}`; for Quorate, run `{command_of(command.words())}`"
        raise WrongUsage(f"it is not clear whether {both[0].option} is for Quorate or for {name}", subcommand, fix=fix)


def _is_late(word: str, subcommand: str) -> bool:
    """Return whether the argument is an option that Quorate accepts only before the program."""
    from quorate.cli.options.batch_options import BATCH_OPTIONS
    from quorate.cli.options.option_checks import BEFORE_PROGRAM  # slow import

    return word.replace("_", "-").partition("=")[0] in {*BEFORE_PROGRAM, *BATCH_OPTIONS.get(subcommand, ())}


def _refuse_late_options(command: Command, subcommand: str) -> None:
    """Raise WrongUsage if an option that must precede the program follows a non-script. cyclopts would accept it."""
    taken = () if subcommand == "run" else _TAKEN_AFTER_NON_SCRIPTS
    words = (item.words[0] for item in command.between if _is_late(item.words[0], subcommand))
    if late := next((word for word in words if word.replace("_", "-").partition("=")[0] not in taken), None):
        fix = f"if it is for Quorate, put it before {command.program[0]}; put options for your program after --"
        raise WrongUsage(f"Unknown option: {late.partition('=')[0]}", subcommand, fix=fix)


def _refuse_expanded_pattern(given: list[str], known: Mapping[str, bool], subcommand: str) -> None:
    """Raise WrongUsage if the shell seems to have expanded a pattern of --vote-on. Its second match would otherwise
    become the program, or an argument of the image's entry point."""
    own = given[: given.index("--")] if "--" in given else given
    has_own_command = "--" in given and any(word.partition("=")[0] == "--container" for word in own)
    head = list(itertools.takewhile(lambda item: item.option, _items(own, known)))
    following = own[len(_words(head)) :]
    if not head or head[-1].option != "--vote-on" or len(head[-1].words) == 1 or not following:
        return
    pattern, word = head[-1].words[1], following[0]
    are_alike = word != pattern and os.path.splitext(pattern)[1] == os.path.splitext(word)[1]
    are_matches = are_alike and os.path.lexists(pattern) and os.path.lexists(word)
    if not word.startswith("-") and (has_own_command or are_matches):
        fix = "put each pattern in quotes, with its own option and an equals sign: --vote-on='out/*.csv'"
        raise WrongUsage(f"--vote-on takes one pattern, but {word} follows {pattern}", subcommand, fix=fix)


def _refuse_words_after_step(command: Command, subcommand: str) -> None:
    """Raise WrongUsage if arguments follow a --then step, because they would unexpectedly go to the first step."""
    items = itertools.dropwhile(lambda item: item.option != "--then", command.between)
    if stray := next((item.words[0] for item in items if not item.option), None):
        fix = f'quote it with its step, as in --then "fit.R {stray}", or put it before --then for the first step'
        if _is_late(stray, subcommand):
            fix = f"if it is for Quorate, put it before {command.program[0]}; otherwise {fix}"
        raise WrongUsage(f"it is not clear which step should get the argument {stray}", subcommand, fix=fix)


def _refuse_ambiguous_options(command: Command, program: str, known: Mapping[str, bool], subcommand: str) -> None:
    shared = [item for item in command.between if item.option and not _is_settled(item, command.behind)]
    unknown = [item.words[0].partition("=")[0] for item in command.between if not item.option]
    unknown = [name for name in unknown if name.startswith("--")]
    if not (shared or unknown) or not (declared := _declared(program)):
        return
    name = command.program[-1]
    if both := [item for item in shared if declared.takes(item.option) and not _is_alike(item, declared)]:
        what = f"both Quorate and {name} accept {' and '.join(dict.fromkeys(item.option for item in both))}"
        theirs = command_of(command.words(both))
        ours = command_of(command.words())
        raise WrongUsage(what, subcommand, fix=f"for the script, run `{theirs}`; for Quorate, run `{ours}`")
    for option in (option for option in unknown if not declared.takes(option)):
        fix = f"if it is for the script, run `{command_of(command.words())}`"
        if not _is_late(option, subcommand) and (meant := _suggest_option(option, known)):
            raise WrongUsage(
                f"Unknown option: {option}. Did you mean {meant}?", subcommand, fix=f"correct the option; {fix}"
            )
        if not declared.reads_arguments and not program.startswith("-m "):
            what = f"Unknown option: {option}, and {name} reads no arguments"
            ours = f"put it before {command.program[0]}" if _is_late(option, subcommand) else ""
            raise WrongUsage(what, subcommand, fix=f"{ours or f'see quorate {subcommand} --help'}; {fix}")


def _is_settled(item: Phrase, behind: Sequence[str] | None) -> bool:
    """Return whether the use of `--` shows that this option is meant for Quorate.

    That is so if `--` is last, or is followed by an option or by this option's value. In other cases, `--` may be meant
    for the script, to end its own options.
    """
    return behind is not None and (not behind or any(word.startswith("-") or word in item.words[1:] for word in behind))


def _is_alike(item: Phrase, declared: DeclaredOptions) -> bool:
    """Return whether this --file or --dir names the same path as the script's default for that option.

    Then Quorate sends exactly what the script reads without the option.
    """
    return item.option in ("--file", "--dir") and item.words[1:] == (declared.default_of(item.option),)


def _suggest_option(option: str, known: Mapping[str, bool]) -> str:
    from difflib import get_close_matches

    close = get_close_matches(option[2:].lower(), [name[2:] for name in known], 1, 0.8)
    return f"--{close[0]}" if close else next((name for name in known if option[5:] and name.startswith(option)), "")


def _declared(program: str) -> DeclaredOptions | None:
    """Return the options that a Python script declares, or None for another language or an invalid script."""
    from quorate.errors import UserError
    from quorate.scripts.languages.python.declared_options import DeclaredOptions
    from quorate.scripts.languages.python.entry_points import is_python, script_of
    from quorate.scripts.languages.python.script import own_modules
    from quorate.scripts.languages.python.source_analysis import PythonFile

    if not is_python(program):
        return None
    try:
        files = [module.file for module in own_modules(script_of(program)).found.values()]
    except UserError:
        return None
    parsed = [file for file in files if isinstance(file, PythonFile)]
    return DeclaredOptions(parsed) if isinstance(files[0], PythonFile) else None


def _words(items: Sequence[Phrase]) -> list[str]:
    return [word for item in items for word in item.words]


def find_job_command(given: Sequence[str]) -> int | None:
    """Return the index of `run`, `submit` or `quote` in the arguments, or None for any other command."""
    at = 0
    while at < len(given) and given[at].partition("=")[0] in ("--home", "--as", "compute"):
        at += 2 if given[at] in ("--home", "--as") else 1
    return at if at < len(given) and given[at] in TAKE_PROGRAMS else None
