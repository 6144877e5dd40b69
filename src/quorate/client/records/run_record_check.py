"""Compares a run's record, such as the files that it did not find, with what exists on this machine.

The record comes from providers, so it is untrusted: it can make the client look up a name, but not read or send a file.
"""

from __future__ import annotations

import glob
import os
import posixpath
import re
import shlex
import shutil
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from functools import cached_property
from itertools import islice
from pathlib import Path

from msgspec.structs import replace

from quorate.client.records.clock_and_seed_check import (
    UNSEEDED_DRAWS,
    describe_false_time,
    list_notes,
    require_sound_run,
)
from quorate.client.records.draft_origin import OnUnsent, Origin, Unsent
from quorate.client.records.logged_files import list_logged_names
from quorate.client.records.network_attempts import describe_attempts, list_attempts, stored_result_error
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import FileContent, LargeContent, list_contents
from quorate.client.results.result_files import MayReplace, OwnRules
from quorate.client.results.run_entries import list_entries, list_lost
from quorate.client.results.tree_entries import Folder, hash_entry
from quorate.environments.conda.r_description import OPTIONAL_MARK
from quorate.environments.conda.system_packages import COMPILER_PROGRAMS, PACKAGE_OF_PROGRAM
from quorate.environments.projects.known_packages import LESS_USED, PACKAGE_OF
from quorate.environments.projects.local_pythons import Environment
from quorate.environments.projects.project import normalised
from quorate.errors import BadScript, Fix, Options, QuorateError, UnsentFiles
from quorate.execute.trees.result_trees import read_result_tree
from quorate.files.disk_names import DiskNames
from quorate.files.file_formatting import printable, some
from quorate.files.job_paths import JobFolders, name_of
from quorate.files.operating_system import IS_WINDOWS, is_remote_path, normal_path, relative_path, with_slashes
from quorate.files.recorded_texts import list_recorded_texts
from quorate.files.undo import hash_place
from quorate.files.user_notes import ReaderNote, note_unsent_variables
from quorate.model.demands import (
    C_LOCALE,
    KNOWN_SEED,
    LOST_FILES,
    MISSING_PACKAGES,
    NO_NETWORK,
    SIMULATED_CLOCK,
    UNSENT_VARIABLES,
)
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import FILES_MAX
from quorate.scripts.excluded_files import Sieve
from quorate.scripts.file_consent import OPTIONS_MAX, missed_modules_error
from quorate.scripts.languages.latex.language import LATEX_PROGRAMS
from quorate.scripts.settings.user_variables import describe_unsent
from quorate.scripts.user_locale import find_user_locale

TEXTS_MAX = 40_000
"""The maximum number of entries that are read from a record. A job records at most 5,000 of each kind."""
SKEW_NS = 60 * 10**9
"""How far the clock of a file server may be ahead. On Windows, only the modification time shows an edit."""
LOG_END_CHARACTERS = 2000
_CANNOT_OPEN = re.compile("cannot open|No such file|does not exist")
_DATABASE = b"SQLite format 3\0"  # the first bytes of an SQLite file
_ALWAYS_SOUGHT = re.compile(r"(^|/)(__pycache__/|(matplotlibrc|matplotlib-config|\.Rprofile|\.Renviron[^/]*)$)")
"""Matches the files that Python, matplotlib and R look for on their own."""
_NAMES_TMP = re.compile(r"(?<![\w./])/tmp\b|gettempdir|TMPDIR")
_TEMPORARY = re.compile(r"(\.\./)*tmp/(tmp[a-z0-9_]{8}|[a-z0-9_]{8}$)")
"""Matches the paths that `tempfile` makes up, and the file with which it tests its directory."""
NEVER_LACKED = re.compile(f"{_ALWAYS_SOUGHT.pattern}|^{_TEMPORARY.pattern}|^$")
"""Matches the relative paths that say nothing about the user's files. The SDKs get this pattern too."""
_IN_EVERY_PYTHON = ("pip", "pkg_resources", "setuptools")
"""Packages that old libraries import without declaring them as dependencies."""
_DISPENSABLE_PROGRAMS = frozenset(
    {
        *("clear", "reset", "stty", "tput", "notify-send", "open", "say", "xdg-open"),  # the terminal and the desktop
        *("free", "git", "hostname", "lscpu", "nvidia-smi", "ps", "uptime"),  # facts that a script logs if it can
        *("curl", "wget"),  # these count as attempts to reach the network
    }
)
NOTES = {
    "start_method": "a worker may see other values of your globals than here; multiprocessing.set_start_method decides",
    "orphans": ReaderNote(
        "the script left a process running, which was terminated 5 s after it ended; wait for it in the script",
        "the script left a process running, which the job terminated",
    ),
    "browser": "the script tried to open a browser, and a job has none; open the page yourself",
    "machine": ReaderNote(
        "the script asked about the machine, and got the job's simulated one: not your user or host name",
        "the script asked about the machine, and got the job's simulated one",
    ),
    "narrow": "this runtime is 32-bit; your own integers have 64 bits, but those inside a library may overflow",
}


class RunRecord:
    """The records of all runs of a job. `is_one_of_many` is true for a job of `--each`."""

    def __init__(self, origin: Origin | None, parts: Sequence[Element], *, is_one_of_many: bool = False) -> None:
        self._origin = origin
        self._is_one_of_many = is_one_of_many
        self._is_reopened = False
        self._parts = parts
        self._texts = dict[str, dict[str, None]]()
        self._sent = set(origin.sent) if origin else set()
        self._made = {path for part in parts for path in part.files}
        self._sieve = Sieve()
        # If the directory in which the job was drafted is gone, assume that it was renamed and is the current one.
        self._folder = os.fsdecode(origin.folder) if origin and os.path.isdir(origin.folder) else os.getcwd()
        for record in {part.record: None for part in parts}:
            words = os.fsdecode(record).split("\0", 2 * TEXTS_MAX)[:-1]
            for name, text in zip(words[::2], words[1::2], strict=False):
                self._texts.setdefault(name, {})[text] = None
        # SQLite's ATTACH opens a file in C, which is not recorded, so treat each new database as a missing file.
        made = {
            path for part in parts for path, content in list_contents(part.files).items() if _is_database(path, content)
        }
        for name in sorted({*map(name_of, made - self._sent)} - {*self._of("copied")}):
            self._texts.setdefault("missing", {})[name] = None

    def accept(self, words: Sequence[str], *, skips_missing: bool) -> None:
        """Accept further losses, as a user does who asks for a stored result. `words` are those of --allow."""
        self._is_reopened = True
        if origin := self._origin:
            self._origin = replace(
                origin,
                allowed=(*origin.list_allowed(), *words),
                skips_missing=origin.skips_missing or skips_missing,
                seed_kind="known" if KNOWN_SEED in words else origin.seed_kind,
            )

    def _allows(self, word: str) -> bool:
        return self._origin is not None and word in self._origin.list_allowed()

    def unsent(self) -> list[Unsent]:
        """Return the files, directories or modules that the job lacked, but that `python` would have found here."""
        origin = self._origin
        if origin is None or not origin.folder:
            return []
        sought = [] if origin.skips_missing else self._sought()
        files = sorted(set(islice(self._found_here(origin, sought), FILES_MAX + 1)))
        return files or self._unsent_modules(origin)  # a user's file shadows a package of the same name

    def _unsent_modules(self, origin: Origin) -> list[Unsent]:
        if self._allows(MISSING_PACKAGES):
            return []
        environment = Environment([Path(os.fsdecode(site)) for site in origin.sites])
        names = {name for name in self._of("imports") if re.fullmatch(r"[a-zA-Z_]\w{0,99}", name)}
        names -= {*origin.seen_modules, *sys.stdlib_module_names, "quorate"}
        return [Unsent("", name, is_module=True) for name in sorted(names) if environment.place_of(name)]

    def require_complete(self, on_unsent: OnUnsent | None) -> None:
        """Raise UnsentFiles if the job lacked something that the user has not accepted. If `on_unsent` is given, it
        handles what another run could have. Raise BadScript for problems with the clock, the seed or paths."""
        # A run with a handler may be local, and `quorate result` would then show another job.
        how_to_skip = "add --skip-missing" if on_unsent else self._describe_acceptance()
        self._refuse_windows_paths(how_to_skip)
        self._require_input(how_to_skip)
        self._require_variables(on_unsent)  # first, because a variable may name the files
        self._require_files(on_unsent)  # before the network, because a script may download only what it does not find
        if on_unsent and (tools := self.lacked_tools()):
            on_unsent(tools)
        if (attempts := self.unreached()) and self._origin:
            if on_unsent is None:
                raise stored_result_error(self._origin.script, attempts, self._describe_acceptance(NO_NETWORK))
            on_unsent(attempts)
        if (ignored := self._list_ignored_tools()) and self._origin:
            message = f"{self._origin.script} needs {some(ignored)}, which the job did not have, and went on without"
            way = "list the package in requirements.txt or environment.yml, or accept the result with "
            raise UnsentFiles(message, fix=Fix(way, Options(allow=[MISSING_PACKAGES])))
        is_project = self._origin and self._origin.is_project
        later = ", which quorate result takes too" if self._can_accept_later() and not is_project else ""
        acceptance = Fix("accept the simulated clock with ", Options(allow=[SIMULATED_CLOCK]), later)
        require_sound_run(self._texts, self._origin, self._parts, acceptance)
        self._require_whole_listings(how_to_skip)
        self._require_own_paths()
        self._require_own_folder()
        self._require_locales()
        if on_unsent and (names := self._list_unopened()) and all(part.ok for part in self._parts):
            on_unsent([Unsent("", name, tool="unopened") for name in names])

    def _list_ignored_tools(self) -> list[str]:
        """Return the packages and programs for lack of which a process has failed, in a run that has succeeded.

        A program counts if it would have started here and the user's code names it. Libraries try many in vain.
        """
        origin = self._origin
        if not (origin and origin.folder) or origin.allowed is None or self._allows(MISSING_PACKAGES):
            return []
        if not any(map(self._of, ("python_packages", "r_packages", "programs"))):
            return []
        records = {part.record for part in self._parts if part.ok}

        def list_texts(*kinds: str) -> set[str]:
            return {text for record in records for kind in kinds for text in list_recorded_texts(record, kind)}

        programs = {os.path.basename(path) for path in list_texts("programs").intersection(self._of("programs"))}
        installed = filter(shutil.which, programs - _DISPENSABLE_PROGRAMS)
        return sorted({*list_texts("python_packages", "r_packages"), *filter(self._is_in_code, installed)})

    def _is_in_code(self, text: str) -> bool:
        """Return whether the code that was sent has `text` as a word outside its comment lines."""
        return bool(re.search(rf"(?m)^(?!\s*#).*(?<![\w.-]){re.escape(text)}(?![\w-])", self._own_code))

    @cached_property
    def _own_code(self) -> str:
        return "\n".join(self._own_texts)

    @cached_property
    def _own_texts(self) -> list[str]:
        from quorate.scripts.steps.named_files import is_code  # slow import

        places = [Path(self._folder, name_of(path)) for path in sorted(self._sent)]
        return [one.read_text("utf-8", "replace") for one in places if is_code(one) and one.is_file()]

    def compiler_warnings(self) -> list[str]:
        return list(list_compiler_warnings(self._of))

    def lacked_tools(self) -> list[Unsent]:
        """Return the programs and packages that the run looked for, and that a rerun could have. Those that the user
        has installed always count, and the others only if the run failed."""
        origin = self._origin
        if not (origin and origin.is_native) or self._allows(MISSING_PACKAGES):
            return []
        installed = [Unsent("", name, tool="package") for name in self._list_lacked_packages()]
        installed += [Unsent("", name + OPTIONAL_MARK, tool="r_package") for name in self._list_probed_r_packages()]
        if {"python_packages", "r_packages"} & self._texts.keys():
            # A missing package explains the failure. A program that the script only tested for is added only if it is
            # installed here, because adding it would change which branch the script takes.
            sought = [*self._of("programs"), *filter(shutil.which, self._of("program_probes"))]
        else:
            sought = self._list_programs()
        names = {os.path.basename(path).rpartition("linux-gnu-")[2] for path in sought}
        if all(part.ok for part in self._parts) and not self._list_ignored_tools():
            # Scripts often draw different figures without LaTeX.
            of_latex = filter(shutil.which, sorted(names & LATEX_PROGRAMS))
            installed += [Unsent("", name, tool="program") for name in of_latex]
            return [one._replace(is_probe=True) for one in installed]
        # If a module was missing, a compiler lookup was probably just a probe and not the cause of the failure.
        names |= {"gcc"} if "compilers" in self._texts and "python_packages" not in self._texts else set()
        others = names - {*COMPILER_PROGRAMS, *PACKAGE_OF_PROGRAM, *LATEX_PROGRAMS, "make"}
        programs = [Unsent("", name, tool="program") for name in sorted(names - others)]
        modules = {*self._of("python_packages"), *self._of("imports")}
        programs += [Unsent("", name, tool="module") for name in _IN_EVERY_PYTHON if name in modules]
        # An environment or a lock may be outdated, and lack a package that the code now imports.
        missed = {*self._of("python_packages")} if origin.sites or origin.is_project else set()
        missed |= modules.intersection(origin.unchecked_imports)
        known = sorted(missed & {*PACKAGE_OF, *LESS_USED})
        programs += [Unsent("", name, tool="module") for name in known if name not in _IN_EVERY_PYTHON]
        programs += [Unsent("", name, tool="console_script") for name in sorted(others)[:OPTIONS_MAX]]
        programs += [Unsent("", name, tool="r_package") for name in sorted(self._of("r_packages"))[:OPTIONS_MAX]]
        return installed + programs

    def _list_programs(self) -> list[str]:
        """Return the missing programs that the run tried to start, and those whose presence it only tested."""
        started = self._of("programs")
        return [*started, *sorted({*self._of("program_probes")}.difference(map(os.path.basename, started)))]

    def _list_probed_r_packages(self) -> list[str]:
        spare = self._origin.spare if self._origin else ()
        return sorted({*self._of("r_probes")}.intersection(spare).difference(self._of("r_packages")))

    def _list_sought_packages(self) -> set[str]:
        """Return the packages of the user's environment that are sent only on demand, and that the run looked for."""
        texts = self._of("sought_packages")
        lookups = {f"name {normalised(text[5:])}" if text.startswith("name ") else text for text in texts}
        lookups.update(f"program {os.path.basename(path)}" for path in self._list_programs())
        offered = self._origin.lookups if self._origin else {}
        return {name for name, own in offered.items() if not lookups.isdisjoint(own)}

    def _list_lacked_packages(self) -> list[str]:
        return sorted(self._list_sought_packages() - self._list_packages())

    def _list_unopened(self) -> list[str]:
        watched = self._list_packages().intersection(self._origin.lookups if self._origin else ())
        return sorted(watched - self._list_sought_packages())

    def _list_packages(self) -> set[str]:
        return set(self._origin.packages or ()) if self._origin else set()

    def _refuse_windows_paths(self, how_to_skip: str) -> None:
        """Raise BadScript if the script has used a path that leads to files on Windows, but to none in the job."""
        origin = self._origin
        if not IS_WINDOWS or not origin or not origin.folder or origin.skips_missing:
            return
        sought = (text for kind in ("missing", "globbed", "listed") for text in self._texts.get(kind, ()))
        if remote := sorted(filter(is_remote_path, sought)):  # these cannot be looked up, so they may exist
            message = f"the script looked for {some(remote)}, but a job has no network shares or devices"
            fix = f"copy the files into this directory and write their paths with /, or {how_to_skip}"
            raise BadScript(message, field=origin.script, fix=fix)
        for pattern in map(_relative, (*self._of("globbed"), *self._of("listed"))):
            if "\\" in pattern and any(glob.iglob(pattern, root_dir=self._folder, recursive=True)):
                message = f"the script listed {some([pattern])}, but a job runs on Linux, where \\ is no separator"
                raise BadScript(message, field=origin.script, fix="write the path with /, which Windows accepts too")

    def _require_own_paths(self) -> None:
        """Raise BadScript if a job that runs in `/` looked for a file under the absolute path that it has here."""
        origin = self._origin
        if not origin or not origin.folder or origin.skips_missing or origin.job.folder != "/":
            return
        patterns = [*map(glob.escape, self._of("missing")), *self._of("globbed"), *self._of("listed")]
        inside = (
            each for each in patterns if normal_path(each).startswith(glob.escape(with_slashes(self._folder)) + "/")
        )
        if found := next((path for each in inside for path in glob.iglob(each, recursive=True)), ""):
            message = (
                f"the script looked for {some([found])}, but a script that saves its state or opens its files as "
                "/NAME runs in /"
            )
            raise BadScript(message, field=origin.script, fix="use a relative path, or add --runtime native")

    def _require_input(self, how_to_skip: str) -> None:
        """Raise BadScript if the script has found its input empty, where it would have waited for the user's pipe."""
        origin = self._origin
        if origin and origin.is_input_pending and "input" in self._texts and not origin.skips_missing:
            message = "the script reads standard input, which was an open pipe without data when the job was sent"
            fix = f"start it again with its data in a file, or with < {os.devnull}; or {how_to_skip}"
            raise BadScript(message, field=origin.script, fix=fix)

    def _require_own_folder(self) -> None:
        """Raise BadScript if a script from another directory may have written beside itself. In the job it lies in the
        working directory, so that file would arrive in the wrong place."""
        origin = self._origin
        if origin and origin.script_folder and "absolute_write" in self._texts and not self._allows(LOST_FILES):
            message = (
                "the script uses __file__ and writes by an absolute path, but a job has it in the working directory"
            )
            way = "start it from its own directory or one above; or accept the files in this one with "
            raise BadScript(message, field=origin.script, fix=Fix(way, Options(allow=[LOST_FILES])))

    def _require_whole_listings(self, how_to_skip: str) -> None:
        """Raise UnsentFiles if a listing has lacked a file because that looks like a key. Only the user may name such
        a file. Programs commonly pass over hidden files and the directories of tools, so those get a note."""
        if self._origin and self._origin.allowed is not None and not self._origin.skips_missing:
            files = {relative_path(name, self._folder) for name in self._sieve.list_secret_files()}
            if names := sorted(name for name in files if not os.path.basename(name).startswith(".")):
                message = f"{self._origin.script} listed a directory without {some(names)}, which may hold a secret"
                fix = f"start it again with {self._describe_sending(names, '--file for each')}"
                raise UnsentFiles(message, fix=f"{fix}, or {how_to_skip}")

    def _require_locales(self) -> None:
        """Raise BadScript if the script has named a locale. No machine would accept that name and go on with C."""
        if self._origin and not self._allows(C_LOCALE) and (names := _locales(self._of("locales"))):
            message = f"the script selects the locale {some(names)}, but a job formats and sorts as in the locale C"
            way = "format numbers and dates without the module locale, or accept the result with "
            raise BadScript(message, field=self._origin.script, fix=Fix(way, Options(allow=[C_LOCALE])))

    def unreached(self) -> list[Unsent]:
        """Return what the run tried to reach over the network, unless the user has accepted that."""
        return list_attempts(self._of) if self._origin and not self._allows(NO_NETWORK) else []

    def _require_variables(self, on_unsent: OnUnsent | None) -> None:
        origin = self._origin
        if not origin or self._allows(UNSENT_VARIABLES):
            return
        sought = {*self._of("variables")}
        if "all_variables" in self._texts:
            sought.update(filter(self._may_pick_variable, origin.unsent_variables))
        if not (names := sorted(sought.intersection(origin.unsent_variables))):
            return
        if on_unsent is None:
            fix = Fix("start it again with ", Options(env=names), f", or {self._describe_acceptance(UNSENT_VARIABLES)}")
            raise describe_unsent(origin.script, names, fix)
        on_unsent([Unsent("", name, is_variable=True) for name in names])

    def _may_pick_variable(self, name: str) -> bool:
        """Return whether code that lists all variables quotes this name, or a prefix of it such as `APP_`."""
        prefixes = [name, *(name[: found.end()] for found in re.finditer("_", name))]
        return any(re.search(rf"""(?i)["']\^?{re.escape(prefix)}["']""", self._own_code) for prefix in prefixes)

    def _require_files(self, on_unsent: OnUnsent | None) -> None:
        if not (unsent := self.unsent()):
            return
        if on_unsent:
            on_unsent(unsent)
            return
        assert self._origin is not None
        if unsent[0].is_module:
            raise missed_modules_error(self._origin.script, [each.source for each in unsent])
        sources = [each.source for each in unsent]
        message = f"{self._origin.script} looked for {some(sources)}, which the job did not have"
        options = self._describe_sending(sources, "--send-needed")
        raise UnsentFiles(message, fix=f"start it again with {options}, or {self._describe_acceptance()}")

    def find_logged_lack(self, log: bytes, *, is_stored: bool = True) -> UnsentFiles | None:
        """Return the error for a container that has succeeded, although its log says that it did not find a file
        which is here. Only a script has a record of what it looked for. `quorate result` can accept only a result that
        `is_stored`."""
        origin = self._origin
        if not origin or origin.skips_missing or not all(part.ok for part in self._parts):
            return None
        if not (sources := self._list_logged_lack(log)):
            return None
        acceptance = self._describe_acceptance() if is_stored else "add --skip-missing"
        fix = f"{self._describe_restart(sources)}; or {acceptance}"
        return UnsentFiles(f"the program's log says that it lacked {some(sources)}, which was not sent", fix=fix)

    def explain_by_logged_lack(self, error: QuorateError | None, log: bytes) -> None:
        """Complete the error of a container that has failed, if its log says that it lacked a file which is here."""
        has_exited = any(part.status == RunStatus.NONZERO_EXIT for part in self._parts)
        if error and has_exited and (sources := self._list_logged_lack(log)):
            error.message += f"; its log says that it lacked {some(sources)}, which was not sent"
            error.fix = self._describe_restart(sources)

    def _list_logged_lack(self, log: bytes) -> list[str]:
        origin = self._origin
        if not (origin and origin.is_container and origin.folder):
            return []
        found = self._found_here(origin, [(name, "globbed") for name in list_logged_names(log)])
        return sorted({one.source for one in islice(found, FILES_MAX)})

    def _describe_restart(self, sources: Sequence[str]) -> str:
        """Return how to send these files to a container too. With --file, those that the command names are not sent."""
        others = sorted(map(name_of, self._sent))
        are_plain = all(os.path.isfile(os.path.join(self._folder, name)) for name in others)
        if are_plain and not self._is_one_of_many and len(sources) + len(others) <= OPTIONS_MAX:
            return f"start it again with {self._describe_sending([*sources, *others], '')}"
        return f"start it again with {self._describe_sending(sources, '--dir .')}, and --file for each other input"

    def _describe_sending(self, sources: Sequence[str], for_many: str) -> str:
        kinds = ("--dir" if os.path.isdir(os.path.join(self._folder, source)) else "--file" for source in sources)
        options = shlex.join(word for pair in zip(kinds, sources[:OPTIONS_MAX], strict=False) for word in pair)
        return for_many if sources[OPTIONS_MAX:] else printable(options)

    def _describe_acceptance(self, word: str = "") -> str:
        """Return how to accept a run with the loss that --allow calls `word`, or else with missing files."""
        option = f"--allow {word}" if word else "--skip-missing"
        if self._is_one_of_many:
            return f"run it without {'that' if word else 'them'}: add {option}"
        return f"accept the result as it is: {'quorate result' if self._can_accept_later() else 'add'} {option}"

    def _can_accept_later(self) -> bool:
        """Return whether to advise `quorate result`. It accepts one job, and continues no chain or batch."""
        return not (self._is_one_of_many or self._is_reopened or (self._origin and self._origin.chain))

    def notes(self, *, in_python: bool = False) -> list[str]:
        """Return the notes that the user should see with an accepted result."""
        return list(map(str, self._list_notes(in_python)))  # msgspec cannot encode a subclass of str

    def list_reader_notes(self) -> list[ReaderNote]:
        """Return those of the notes that also concern the readers of a bundle."""
        notes = [note for note in self._list_notes(in_python=False) if isinstance(note, ReaderNote)]
        return [*notes, UNSEEDED_DRAWS] if "random" in self._texts else notes

    def _list_notes(self, in_python: bool) -> list[str]:
        lines = list_notes(self._texts, self._parts, self._origin)
        lines += [line for name, line in NOTES.items() if name in self._texts]
        if attempts := list_attempts(self._of):
            message = f"the script {describe_attempts(attempts)}, so the result may differ from yours"
            lines.insert(0, ReaderNote(message, "the script tried to use the network, which the job did not have"))
        if crashes := self._of("crashes"):
            message = f"a process of the job crashed with {some(crashes)}, so the result may be incomplete"
            lines.insert(0, ReaderNote(message, "a process of the job crashed, so the result may be incomplete"))
        if "zone" in self._texts and set(time.tzname) != {"UTC"}:
            option = 'env={"TZ": ZONE}' if in_python else "--env TZ=ZONE"
            message = f"the job's local time was UTC, because your time zone was not sent; {option} sends one"
            lines.append(ReaderNote(message, "the script used the local time, which was UTC only in the job"))
        lines += self._list_machine_notes(in_python)
        lines += self._list_package_notes()
        if locales := _locales(self._texts.get("locales", ())):
            message = f"a job has no locale {some(locales)}: numbers, dates and sorting follow the locale C"
            lines.append(ReaderNote(message, "the script selected a locale that the job did not have"))
        if programs := [name for name in self._list_programs() if shutil.which(name)]:
            message = f"the script tried to start the program {some(programs)}, which the job did not have"
            public = "the script tried to start a program that the author has but the job did not"
            lines.append(ReaderNote(f"{message}; install it in a conda environment, and activate that", public))
        lines += list_compiler_warnings(self._of)
        if entered := self._of("entered"):
            fix = "if they differ, activate it before you start the job, or list them in environment.yml"
            message = f"the job's own packages stood in for those of the environment {some(entered)}; {fix}"
            lines.append(ReaderNote(message, "the job's packages stood in for an environment that the script entered"))
        job = self._origin.job if self._origin else JobFolders()
        lost = self._sent - self._made  # tools such as Snakemake delete a result before rewriting it
        if lost and (in_python or len(self._parts) == 1):  # unlike an array, a map saves into one directory
            deleted = (path for part in self._parts if part.ok for path in read_result_tree(part.record).deleted)
            lost -= self._list_sent_from_here().intersection(deleted)
        if removed := [path for path in map(_relative, self._of("removed")) if job.path_of(path) in lost]:
            lines.append(
                f"the script removed or renamed {some(removed)}, in the job only; on this machine that is not done"
            )
        if left := self.describe_temporary_files():
            lines.append(left)
        if unlisted := self.unlisted():
            lines.append(
                f"the script did not see {some(unlisted)}: keys, credentials and tool directories need --file or --dir"
            )
        return lines

    def describe_temporary_files(self) -> str:
        """Return a note on the files that the script has left under /tmp, or an empty text."""
        left = self._of("left")
        return f"the script left {some(left)} in the job: files under /tmp are not returned" if left else ""

    def _list_package_notes(self) -> Iterator[str]:
        origin = self._origin
        absent = sorted(origin.lookups.keys() - (origin.packages or {}).keys()) if origin else []
        fix = "if the result depends on that, import it in the script"
        public = "the script looked for a package that the author has but the job did not"
        if probed := self._list_probed_r_packages():
            message = f"the script looked for the R package {some(probed)}, which you have but the job did not"
            yield ReaderNote(f"{message}; if the result depends on that, load it with library()", public)
        if lacked := self._list_lacked_packages():
            message = f"the script looked for {some(lacked)}, which your environment has but the job did not"
            yield ReaderNote(f"{message}; {fix}", public)
        elif absent and "listing" in self._of("sought_packages"):
            message = "the script searched all installed packages, and the job lacked"
            # Readers get only the number, because the names may be private.
            public = f"{message} {len(absent):,} of the author's, so the result may differ from the author's own"
            yield ReaderNote(f"{message} your {some(absent, 3)}; {fix}", public)

    def _list_machine_notes(self, in_python: bool) -> Iterator[str]:
        if unsent := [name for name in self._of("variables") if name in os.environ]:
            option = "env=" if in_python else f"--env {printable(unsent[0])}"
            yield note_unsent_variables("the script looked for", unsent, option)
        elif "all_variables" in self._texts:
            option = "env=" if in_python else "--env"
            message = "the script listed its environment variables, and"
            yield ReaderNote(
                f"{message} a job has only those of yours that {option} names",
                f"{message} the job lacked those of the author",
            )
        if others := [count for count in self._of("cores") if count != str(os.cpu_count())]:
            message = (
                f"the script asked for the number of cores and got {some(others)}, but this machine has "
                f"{os.cpu_count()}"
            )
            if others == ["1"] and not all(part.ok for part in self._parts):
                yield f"{message}; if it failed because it leaves one core free, add --cores 2"
            else:
                public = "the script asked for the number of cores, and got another than on the author's machine"
                yield ReaderNote(f"{message}; if the result depends on it, write a number into the script", public)

    def suggest_folder(self, log: str) -> str:
        """Return advice if a failed run's `log` ends with a missing file that exactly one subdirectory has."""
        for path in (place.lstrip("/") for place in self._of("missing")):
            if os.path.splitext(path)[1] and path in log[-LOG_END_CHARACTERS:]:
                patterns = (f"{above}/{glob.escape(path)}" for above in ("*", "*/*"))
                found = [with_slashes(one) for pattern in patterns for one in glob.glob(pattern, root_dir=self._folder)]
                if len(found) == 1 and not os.path.lexists(os.path.join(self._folder, path)):
                    folder = shlex.quote(found[0].removesuffix(f"/{path}"))
                    return printable(
                        f"the script did not find {path}; run it from the directory {folder}, which has it"
                    )
        return ""

    def name_absent_file(self, log: str) -> str:
        """Return a note if a failed run's `log` ends with an error about a file that this machine lacks too."""
        end = log[-LOG_END_CHARACTERS:]
        for place in reversed(self._of("missing") if _CANNOT_OPEN.search(end) else []):
            path = _relative(place)
            is_there = path in self._made or any(map(os.path.lexists, (place, os.path.join(self._folder, path))))
            if not is_there and re.search(f"[\"']{re.escape(path)}[\"']", end):
                return printable(f"the script did not find {path}, and this machine does not have that path either")
        return ""

    def unlisted(self) -> list[str]:
        """Return the keys, credentials and tool directories that `unsent` excluded and the user has not seen listed."""
        reported = {normal_path(name) for name in self._origin.left_out} if self._origin else set()
        return sorted({relative_path(name, self._folder) for name in self._sieve.left_out} - reported)

    def lacked(self) -> list[str]:
        """Return the names of the files and URLs that the run lacked. For an uploaded job the user's files are unknown,
        so everything that the run did not find is returned."""
        if self._origin is None or self._origin.folder or self._origin.skips_missing:
            return [each.source for each in (*self.unsent(), *self.unreached())]
        paths = [*map(_relative, self._of("missing")), *(each.source for each in self.unreached())]
        patterns = map(_relative, (*self._of("globbed"), *self._of("listed")))
        names = [name_of(path) for path in self._sent | self._made]
        paths += [pattern for pattern in patterns if not any(_may_list(pattern, name) for name in names)]
        return [path for path in paths if not NEVER_LACKED.search(path)]

    def name_acceptance(self) -> Options:
        """Return the options of `quorate result` that accept what `lack_error` rejects."""
        attempts = self.unreached()
        names = ["skip_missing"] if len(self.lacked()) > len(attempts) else []
        false_time = describe_false_time(self._texts, self._origin, self._parts, "")
        losses = {NO_NETWORK: attempts, SIMULATED_CLOCK: false_time}
        return Options(*names, allow=[word for word, loss in losses.items() if loss])

    def lack_error(self, fix: str, acceptance: str) -> UnsentFiles | BadScript | None:
        """Return the error for a run that succeeded without true time or something that it looked for. The user of an
        uploaded or copied job must say whether that matters, since no directory here shows which files exist."""
        if not all(part.ok for part in self._parts):
            return None
        if lacked := self.lacked():
            message = f"the script looked for {some(lacked)}, which the job did not have"
            return UnsentFiles(message, fix=f"{fix}, or {acceptance}")
        return describe_false_time(self._texts, self._origin, self._parts, acceptance)

    def right_to_replace(self, path: str, place: Path) -> MayReplace:
        """Return whether the result's file `path` may replace the user's file at `place`. It may not if the job looked
        for that file without getting it, or if the user has changed it since the job was drafted."""
        origin = self._origin
        name = name_of(path)
        if os.path.realpath(os.path.join(self._folder, name)) != os.path.realpath(place):
            safe = os.path.join(self._folder, DiskNames(Path(self._folder)).fit(name))
            # The program reads no separate output directory, but a safe name in its own may be that of another file.
            if os.path.realpath(safe) == os.path.realpath(place):
                return "no"
            return "unknown" if os.path.realpath(name) == os.path.realpath(place) else "yes"
        if origin is None or path in origin.renamed:
            return "unknown"
        status = place.lstat()  # a file from an archive may be dated in the future
        if status.st_ctime_ns > origin.read_ns or origin.read_ns < status.st_mtime_ns <= time.time_ns() + SKEW_NS:
            return "no"
        if path in self._sent:
            return "yes"
        sought = [glob.escape(_relative(missing)) for missing in self._of("missing")]
        sought += [_relative(pattern).replace("**/", "*") for pattern in (*self._of("listed"), *self._of("globbed"))]
        if any(fnmatchcase(name, each) or fnmatchcase(name, f"{each}/*") for each in sought):
            return "no"
        return "yes" if origin.folder and not origin.script_folder else "unknown"

    def choose_save_rules(self, *, is_local: bool) -> OwnRules:
        """Return the rules for saving the files of the user's own job, which `is_local` if it ran on this machine."""

        def may_replace_here(path: str, place: Path) -> bool:
            from quorate.scripts.steps.named_files import is_code  # slow import

            return not self.is_executed_notebook(path) and (is_local or not is_code(place))

        sent = {*map(name_of, self._list_sent_from_here())}
        return OwnRules(
            may_replace_here=may_replace_here, is_local=is_local, keeps_modes=True, is_sent=sent.__contains__
        )

    def _list_sent_from_here(self) -> set[str]:
        """Return the inputs of a job with a tree that are the user's files of the same names in this directory."""
        origin = self._origin
        if origin is None or origin.foreign is None or origin.folder != os.getcwdb():
            return set()
        return self._sent.difference(origin.foreign)

    def list_unaccepted_losses(self) -> list[str]:
        """Return what the runs have left and their results cannot contain, unless the user has accepted that."""
        if self._allows(LOST_FILES):
            return []
        return [*(name for part in self._parts for name in list_lost(part)), *self._list_own_temporary_files()]

    def _list_own_temporary_files(self) -> list[str]:
        """Return the files that were left in /tmp, if the user has named that. Libraries leave their caches there."""
        origin, left = self._origin, self._of("left")
        if not left or origin is None or origin.allowed is None:
            return []
        # A file that two scripts name has passed from one to the other.
        left = [path for path in left if sum(path in text for text in self._own_texts) < 2]
        return left if _NAMES_TMP.search(f"{origin.arguments}\n{self._own_code}") else []

    def accepts_lost_state(self) -> bool:
        """Return whether a chain may lose a part of its state, as one may that 0.8.0 or an earlier release began."""
        return self._origin is None or self._origin.allowed is None or self._allows(LOST_FILES)

    def list_sought(self, paths: Iterable[str], log: bytes) -> list[str]:
        """Return the names of those of the job's `paths` that the run looked for in vain."""
        sought = {*map(_relative, self._of("missing")), *map(posixpath.normpath, list_logged_names(log))}
        return sorted(sought.intersection(map(name_of, paths)))

    def is_executed_notebook(self, path: str) -> bool:
        """Return whether this result file is the notebook that ran, which Jupyter saves under another name too."""
        return self._origin is not None and path == self._origin.script and path.lower().endswith(".ipynb")

    def is_expected(self, path: str) -> bool:
        """Return whether the script's code, not just the providers, names this file outside the current directory."""
        is_here = self._origin is not None and self._origin.folder and self._folder == os.getcwd()
        patterns = self._origin.writes if self._origin and is_here and not self._origin.script_folder else ()
        return any(fnmatchcase(path, pattern) for pattern in patterns)

    def _of(self, name: str) -> list[str]:
        return [text for text in self._texts.get(name, ()) if text and "\0" not in text and not is_remote_path(text)]

    def _sought(self) -> list[tuple[str, str]]:
        patterns = [(glob.escape(path), "missing") for path in self._of("missing")]
        patterns += [(pattern, name) for name in ("listed", "globbed", "files") for pattern in self._of(name)]
        if self._origin and self._origin.allowed is not None:  # earlier releases have accepted such results
            patterns += [(pattern, "globbed") for pattern in self._of("scanned")]  # by a library or another program
        patterns += [(glob.escape(path), "folders") for path in self._of("folders")]
        for stem in map(glob.escape, self._of("modules")):
            patterns += [(f"{stem}.py", "globbed"), (f"{stem}/**/*.py", "globbed")]
        for stem in map(glob.escape, self._of("passed_modules")):
            patterns += [(f"{stem}.py", "passed_modules"), (f"{stem}/__init__.py", "passed_modules")]
        return patterns

    def _found_here(self, origin: Origin, patterns: list[tuple[str, str]]) -> Iterator[Unsent]:
        folders = set(map(posixpath.dirname, self._sent))
        has = {*self._sent, *folders, *(above.as_posix() for path in folders for above in Path(path).parents)}
        searches = ((*root, kind) for recorded, kind in patterns for root in _roots(origin, self._folder, recorded))
        for root, in_job, pattern, kind in searches:
            is_hidden_too = kind not in ("globbed", "files")
            found = glob.iglob(pattern, root_dir=root, recursive=True, include_hidden=is_hidden_too)
            # The job has a file under the name that the script uses, even if that has the backslashes of Windows.
            for inner in found if "\\" in pattern else map(with_slashes, found):
                path = origin.job.path_of(posixpath.join(in_job, inner))
                is_missed = path not in has and bool(name_of(path).strip("./")) and not _is_cached_code(inner)
                if kind == "passed_modules" and posixpath.dirname(path) in has and _is_empty_init(Path(root, inner)):
                    continue  # The job has imported that directory as a namespace package, which is as good.
                if is_missed and self._is_needed(kind, Path(root), normal_path(inner)):
                    source = normal_path(os.path.join(root, inner))
                    if not self._is_own_result(Path(source), origin):
                        yield Unsent(path, _shown(source, self._folder), kind == "folders" and os.path.isdir(source))

    def _is_own_result(self, place: Path, origin: Origin) -> bool:
        """Return whether `place` has only what this very result has saved, under whatever name. Its date alone cannot
        tell, because the user may have edited an unsent input after the job began."""
        try:
            if max(place.lstat().st_mtime_ns, place.lstat().st_ctime_ns) <= origin.read_ns:
                return False
            if place.is_symlink() or not place.is_dir():
                return hash_place(place) in self._result_marks
            inner = list(place.iterdir())
        except OSError:
            return False
        return all(self._is_own_result(one, origin) for one in inner) if inner else place.name in self._result_marks

    @cached_property
    def _result_marks(self) -> set[bytes | str]:
        """The digests of the result's files and links, and the names of its empty directories."""
        entries = [entry for part in self._parts for entry in list_entries(part).items()]
        unchecked = [part.unchecked for part in self._parts if part.unchecked]
        marks: set[bytes | str] = {posixpath.basename(path) for path, one in entries if isinstance(one, Folder)}
        marks.update(hash_entry(one) for _, one in entries)
        return marks | {hash_entry(one) for rest in unchecked for one in (rest.output, rest.log, *rest.files.values())}

    def _is_needed(self, kind: str, root: Path, inner: str) -> bool:
        """Return whether the run needs a path that a record entry of this `kind` matched. Kind `files` is from make."""
        # make lists each directory that it uses, so the keys there must not be noted as missed.
        if kind == "files" and not (
            os.path.isfile(root / inner) and Sieve().passes(root / inner, root, is_folder=False)
        ):
            return False
        return kind in ("missing", "folders") or self._would_be_sent(root, inner)

    def _would_be_sent(self, root: Path, inner: str) -> bool:
        """Return whether `--dir` would send this path. Keys and tools do not count just because a run listed them."""
        steps = [root / step for step in (*reversed(Path(inner).parents[:-1]), Path(inner))]
        return all(self._sieve.passes(step, root, is_folder=step.is_dir()) for step in steps)


def list_compiler_warnings(recorded: Callable[[str], list[str]]) -> Iterator[str]:
    """Yield warnings about programs that the run compiled, and that may give other results on another machine."""
    if names := recorded("static_programs"):
        yield f"{some(names)} was linked with -static, so it sees the real clock, random numbers and processor"
    if names := recorded("approximate_programs"):
        yield f"{some(names)} has approximate instructions, as -Ofast writes them, which differ between processors"


def _roots(origin: Origin, folder: str, recorded: str) -> Iterator[tuple[str, str, str]]:
    """Yield each local meaning of a recorded pattern, as (directory here, directory in the job, relative pattern).
    There can be several, because scripts and modules from elsewhere are placed in the job's working directory."""
    job = origin.job
    pattern = _relative(recorded)
    yield folder, job.folder, pattern
    if recorded.startswith("/"):
        of_package = _home_of_package(origin, folder, pattern.partition("/")[0])
        for other in (*map(os.fsdecode, (origin.script_folder, *origin.module_folders)), of_package):
            if other:
                yield other, job.folder, pattern
    whole = posixpath.normpath(posixpath.join(job.folder, pattern))
    home = with_slashes(os.path.expanduser("~"))
    if job.home != home and whole.startswith(job.home + "/"):
        yield home, job.home, whole.removeprefix(job.home + "/")


def _may_list(pattern: str, name: str) -> bool:
    """Return whether a listing may have found the file `name`, or a directory above it."""
    pattern = pattern.replace("**/", "*")
    return fnmatchcase(name, pattern) or fnmatchcase(name, f"{pattern}/*")


def _is_database(path: str, content: FileContent) -> bool:
    """Return whether a file is an SQLite database. A large file may not be fetched yet, so its name decides."""
    if isinstance(content, LargeContent):
        return Path(path).suffix.lower() in (".db", ".db3", ".sqlite", ".sqlite3")
    return content.startswith(_DATABASE)


def _is_empty_init(file: Path) -> bool:
    return file.name == "__init__.py" and file.is_file() and not file.stat().st_size


def _is_cached_code(path: str) -> bool:
    return "__pycache__" in Path(path).parts


def _home_of_package(origin: Origin, folder: str, top: str) -> str:
    """Return the ancestor of the working directory from which the job's package `top` came, or ""."""
    module = next((path for path in origin.renamed if path.startswith(f"{top}/") and path.endswith(".py")), "")
    return next((str(above) for above in Path(folder).parents if module and os.path.isfile(above / module)), "")


def _shown(file: str, folder: str) -> str:
    is_far = Path(file).parts[:2] != Path(folder).parts[:2] and len(Path(folder).parts) > 1
    return file if is_far else relative_path(file, folder)


def _locales(chosen: Iterable[str]) -> list[str]:
    """Return the chosen locales that differ from C. An empty name means the user's own locale."""
    own = find_user_locale("LC_NUMERIC", "LC_TIME")
    return [name or own for name in chosen if not re.match(r"(C|POSIX)\b", name or own)]


def _relative(path: str) -> str:
    return path.lstrip("/")
