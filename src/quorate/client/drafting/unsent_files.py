"""Reruns a script with the files, packages or downloads that it looked for but did not find, or rejects its result.

`request.readers` says who can read sent files, and is empty for a local run. Providers may lie about what a run lacked,
so a name that the user's code does not mention is *hearsay*. With consent, responses to plain GET requests become files
of the job. The module `downloads` of the job's startup code documents those files, and serves requests from them.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from quorate.client.drafting.large_inputs import GivenData
from quorate.client.records.draft_origin import Origin, SeedKind, Unsent, format_arguments
from quorate.client.records.network_attempts import SEND_DOWNLOAD, unreached_error
from quorate.environments.conda.r_description import OPTIONAL_MARK
from quorate.environments.projects.local_pythons import environments
from quorate.environments.projects.project_files import ProjectFiles
from quorate.errors import UnsentFiles
from quorate.files.file_formatting import some
from quorate.files.job_paths import name_of
from quorate.files.user_notes import ImportantNote
from quorate.guest.starter import SENT_DOWNLOADS
from quorate.model.demands import KNOWN_SEED, NO_NETWORK
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.runs.workspace import PACKAGES, Workspace
from quorate.scripts.file_consent import Need, missed_modules_error, with_needs
from quorate.scripts.job_files import listed, named_as, placed
from quorate.scripts.languages.shell.language import SHELL
from quorate.scripts.request import RunRequest
from quorate.scripts.settings.host_settings import own_code
from quorate.scripts.settings.user_variables import list_unsent_variables, with_variables
from quorate.scripts.steps.job_step import JobStep, kind_of_file
from quorate.scripts.steps.named_files import PYTHON_SUFFIXES
from quorate.scripts.steps.step_files import needs_of_found_scripts

ADDRESSES_MAX = 100
"""The maximum number of URLs that are fetched after one run."""
INDEX = f"{SENT_DOWNLOADS}/index"  # one line per response: its number, that of the last of its redirects, its URL


class RunAgain(Exception):
    """Raised to discard the last run. `request` describes the next run, and `reason` explains it to the user."""

    def __init__(self, request: RunRequest, lacked: str = "files", *, reason: str = "") -> None:
        self.request = request
        self.reason = reason or f"that run was missing {lacked}, so its result does not count; it runs again with them"


def _classify_seed(request: RunRequest) -> SeedKind:
    if request.seed is None and not request.public:
        return "fresh"
    return "known" if KNOWN_SEED in request.allow else "derived"


def origin_of(request: RunRequest, workspace: Workspace, steps: Sequence[JobStep], read_ns: int) -> Origin:
    """Record where on this machine the job's files came from. `steps` is empty unless the program is a script."""
    script = steps[0].path if steps else ""
    seen = {module.name for step in steps if step.read for module in step.read.foreign}
    own = [file for file in workspace.files if not file.path.startswith(PACKAGES)]
    given = map(placed, request.files)
    elsewhere = [path for path, source in given if os.path.abspath(source) != os.path.abspath(name_of(path))]
    elsewhere += [file.path for file in own if not os.path.lexists(name_of(file.path))]
    elsewhere += [file.path for file in request.local_files if not os.path.lexists(name_of(file.path))]
    beside = Path(request.program).resolve().parent
    is_apart = not beside.is_relative_to(Path.cwd()) and b"__file__" in own_code(script, own)
    asking = {file.path for file in own if "/" not in file.path and b"__file__" in file.content}.intersection(elsewhere)
    above = [folder for folder in Path.cwd().parents if any(os.path.isfile(folder / name) for name in asking)]
    sent = (*(file.path for file in own), *GivenData(workspace.data, tuple(request.local_files)).paths)
    return Origin(
        folder=b"" if request.is_uploaded else os.getcwdb(),
        sent=sent,
        read_ns=read_ns,
        renamed=tuple(elsewhere),
        foreign=tuple(path for path in sent if not _is_from_own_place(path, request)) if workspace.tree else None,
        script=script,
        arguments=format_arguments(request.arguments),
        script_folder=os.fsencode(beside) if is_apart else b"",
        module_folders=tuple(map(os.fsencode, above)),
        seed="" if request.seed is None else str(request.seed),
        seed_kind=_classify_seed(request),
        unsent_seeds=request.unsent_seeds,
        is_input_pending=request.is_input_pending,
        skips_missing=request.needed == "skip",
        sites=tuple(map(os.fsencode, _find_sites(request, steps[0]))) if steps else (),
        allowed=tuple(request.allow),
        unsent_variables=tuple(list_unsent_variables(request)) if steps else (),
        seen_modules=tuple(sorted(seen - set(request.modules))),
    )


def _is_from_own_place(path: str, request: RunRequest) -> bool:
    source = request.sources.get(path)
    return source is not None and os.path.abspath(source) == os.path.abspath(name_of(path))


def _find_sites(request: RunRequest, step: JobStep) -> list[Path]:
    """Return the user's package directories, or none if a `# /// script` block or --packages-from sets the packages."""
    importer = step.script.importer if step.script else None
    if request.versions.packages_from or (importer and importer.has_block):
        return []
    found = importer.environments() if importer else environments(step.source.resolve().parent) if step.source else []
    return next((each.folders for each in found if each.name), [])


def send_unsent(
    request: RunRequest, workspace: Workspace, script: str, unsent: Sequence[Unsent], *, is_function: bool = False
) -> None:
    """Handle what a run lacked: return if its result is acceptable, or raise RunAgain or UnsentFiles."""
    sent = {file.path for file in workspace.files} | {file.path for file in request.local_files}
    texts = [
        own_code(script, workspace.files),
        *_command_texts(workspace),
        *map(os.fsencode, (script, *request.arguments)),
    ]
    own_words = b"\n".join(texts).decode(errors="replace")
    if unsent[0].is_variable:
        raise RunAgain(with_variables(request, script, [one.source for one in unsent]), "variables")
    if unsent[0].is_probe and request.readers:  # a rerun would cost money, so the user only gets a note
        return
    if unsent[0].tool:
        _follow_opened(request, script, unsent, own_words)
        _add_tools(request, () if is_function else unsent)
        _add_python(request, workspace, [one.source for one in unsent if one.tool == "console_script"])
        return
    if unsent[0].network:
        raise RunAgain(with_downloads(request, script, unsent, own_words), "downloads")
    if modules := [each.source for each in unsent if each.is_module]:
        is_new = not (is_function or set(modules) & set(request.modules))
        if not (is_new and _may_send_modules(request, script, modules, own_words)):
            raise missed_modules_error(script, modules, is_function=is_function)
        request.note(f"{script} imports {some(modules)} by a computed name, so the job gets that from your environment")
        raise RunAgain(replace(request, modules=[*request.modules, *modules]), "packages")
    needs = []
    for each in unsent:
        option, named = "dir" if os.path.isdir(each.source) else "file", named_as(each.path, Path(each.source))
        found = [] if each.is_empty else listed((), [named]) if option == "dir" else listed([named])
        if (files := [file for file in found if file.path not in sent]) or not (found or named in request.folders):
            is_hearsay = bool(request.readers) and not _is_mentioned(each.source, own_words)
            needs.append(Need(each.source, files, [(option, named)], is_hearsay=is_hearsay))
    if any(_command_texts(workspace)):
        needs += needs_of_found_scripts(request, sent, [need for need in needs if not need.is_hearsay])
    more = with_needs(request, script, needs)
    if (len(more.files), len(more.folders)) != (len(request.files), len(request.folders)):
        raise RunAgain(_without_contents(more, unsent))


def _follow_opened(request: RunRequest, script: str, unsent: Sequence[Unsent], own_words: str) -> None:
    """Raise RunAgain if the run used other packages of the activated environment than the job had. Only a run whose
    reads are observed becomes a lock or a bundle, so only such a run is repeated to remove an unused package."""
    lacked = [one.source for one in unsent if one.tool == "package" and not request.opened.get(one.source)]
    if lacked and _may_send_modules(request, script, lacked, own_words):
        more = replace(request, opened={**request.opened, **dict.fromkeys(lacked, True)})
        raise RunAgain(more, f"your packages ({some(lacked)})")
    unopened = [one.source for one in unsent if one.tool == "unopened"]
    if unopened and request.is_observed:
        fewer = replace(request, opened={**request.opened, **dict.fromkeys(unopened, False)})
        reason = f"that run did not open {some(unopened)}; it runs again without that package, whose name stays private"
        raise RunAgain(fewer, reason=reason)


def _add_tools(request: RunRequest, unsent: Sequence[Unsent]) -> None:
    """Raise RunAgain with the missing tools that were not yet requested. They are public, so no consent is needed."""
    programs = [one.source for one in unsent if one.tool == "program" and one.source not in request.programs]
    packages = [one.source for one in unsent if one.tool == "r_package" and one.source not in request.r_packages]
    modules = [one.source for one in unsent if one.tool == "module" and one.source not in request.modules]
    if programs or packages or modules:
        more = replace(request, programs=[*request.programs, *programs], r_packages=[*request.r_packages, *packages])
        lacked = [*programs, *(name.removesuffix(OPTIONAL_MARK) for name in packages), *modules]
        raise RunAgain(replace(more, modules=[*request.modules, *modules]), some(lacked))


def _add_python(request: RunRequest, workspace: Workspace, programs: Sequence[str]) -> None:
    """Raise RunAgain if the job had none of the project's Python packages, which may provide the missing programs."""
    from quorate.scripts.steps.step_imports import starts_python  # slow to import

    has_python = any(file.path.endswith(PYTHON_SUFFIXES) for file in workspace.files)
    words = b"\n".join(_command_texts(workspace)).decode(errors="replace").split()
    if not (programs and words) or has_python or starts_python({*request.programs, *words}):
        return
    project = ProjectFiles(Path(request.program).resolve().parent, request.versions).project
    if project and project.decides_packages:
        lacked = f"{some(programs)}, which the project's Python packages may have"
        raise RunAgain(replace(request, programs=[*request.programs, "python"]), lacked)


def _may_send_modules(request: RunRequest, script: str, modules: Sequence[str], own_words: str) -> bool:
    """Return whether the modules may be sent. They may be private, so ask the user if only providers name them."""
    doubtful = [name for name in modules if request.readers and not _is_mentioned(name, own_words)]
    question = f"The providers say that {script} imports {some(doubtful, len(doubtful))} from your environment. Send?"
    return not doubtful or bool(request.ask and request.ask(question))


def _without_contents(request: RunRequest, unsent: Sequence[Unsent]) -> RunRequest:
    """Send a directory without its files if the run only wrote there, or only checked that it exists."""
    whole = {each.path for each in unsent if not each.is_empty}
    empty = {named_as(each.path, Path(each.source)): each.path for each in unsent if each.path not in whole}
    folders = [named for named in request.folders if named not in empty]
    added = [path for named, path in empty.items() if named in request.folders]
    return replace(request, folders=folders, empty_folders=[*request.empty_folders, *added])


def _command_texts(workspace: Workspace) -> Iterator[bytes]:
    """Yield the user's non-Python code. Shell and make have unquoted paths, so each of their words gets a line."""
    for file in workspace.files:
        kind = None if file.path.startswith(PACKAGES) else kind_of_file(Path(name_of(file.path)))
        if kind:
            yield re.sub(rb"[\s=<>|;&():]+", b"\n", file.content) if kind in SHELL.kinds else file.content


def _is_mentioned(source: str, own_words: str) -> bool:
    """Return whether the user's code or arguments mention the file, or the first directory of its path."""
    path = Path(source)
    names = (re.escape(name) for name in (path.name, path.stem, *path.parts[:-1][:1]) if name.strip("./"))
    return any(re.search(rf"""(?m)(^|["'/]){name}($|["'/.])""", own_words) for name in names)


def with_downloads(request: RunRequest, script: str, attempts: Sequence[Unsent], own_words: str) -> RunRequest:
    """Return the request with the downloads that the run lacked. `own_words` has the user's code and arguments. Raises
    a UserError if there is nothing to fetch, if the user does not agree, or if fetching fails."""
    fetched = _list_fetched(request.downloads)
    urls = [each.source for each in attempts if each.network == "url" and each.source not in fetched]
    if not urls or request.command_with is None or len(urls) > ADDRESSES_MAX:
        raise unreached_error(
            script, attempts, f"{SEND_DOWNLOAD}, or accept the result with {_name_acceptance(request)}"
        )
    if not _has_consent(request, script, urls, own_words):
        fix = f"to fetch it on this machine, type: {request.command_with(['--fetch'])}"
        if request.fetch and not request.ask:
            fix = "run the command in a terminal and confirm the download, because only the providers report that URL"
        raise unreached_error(script, attempts, f"to accept the result, add {_name_acceptance(request)}; {fix}")
    return replace(request, downloads=_fetch_all(request, urls))


def _name_acceptance(request: RunRequest) -> str:
    """Return the option that accepts a run without the network."""
    return f"--allow {NO_NETWORK}" if request.command_with else f"allow=[{NO_NETWORK!r}]"


def _has_consent(request: RunRequest, script: str, urls: Sequence[str], own_words: str) -> bool:
    if request.fetch and not (request.readers and any(_is_unconfirmed(request, url, own_words) for url in urls)):
        request.note(f"{script} downloads {some(urls)}: this machine requests that, without credentials")
        return True
    readers = f" {request.readers}." if request.readers else ""
    question = f"{script} downloads {', '.join(urls)}. The responses become files of the job.{readers} Fetch them here?"
    return bool(request.ask and request.ask(question))


def _is_unconfirmed(request: RunRequest, url: str, own_words: str) -> bool:
    """Return whether the user's code lacks the URL's server, or the whole URL if private servers may be fetched."""
    named = url if request.fetch == "anywhere" else "/".join(url.partition("?")[0].split("/")[:3])
    return not re.search(rf"{re.escape(named)}(?![\w.:-])", own_words)


def _list_fetched(downloads: Mapping[str, bytes]) -> list[str]:
    return [line.split("\t")[2] for line in downloads.get(INDEX, b"").decode().splitlines()]


def _fetch_all(request: RunRequest, urls: Sequence[str]) -> dict[str, bytes]:
    from quorate.client.drafting.http_fetch import fetch  # ssl and http.client are slow to import

    files = {INDEX: b"", **request.downloads}
    for url in urls:
        fetched = _list_fetched(files)
        if url in fetched:  # an earlier URL redirected to it
            continue
        room = INPUT_BYTES_MAX - sum(map(len, files.values()))
        if room < 0:
            raise UnsentFiles(
                "the downloads do not fit into a job: the files that the script fetches from the web are too large",
                fix="download them, and use `quorate data add`",
            )
        responses = fetch(url, room, allows_private=request.fetch == "anywhere")
        if any("?" in response.url for response in responses[1:]):
            message = f"{some([url])} redirects to a URL with a query, which may contain an access token"
            request.note(ImportantNote(f"{message}; providers and the readers of a bundle see that URL"))
        last = len(fetched) + len(responses)
        for number, response in enumerate(responses, len(fetched) + 1):
            files[INDEX] += f"{number}\t{last}\t{response.url}\n".encode()
            files[f"{SENT_DOWNLOADS}/{number}.head"] = response.head
            files[f"{SENT_DOWNLOADS}/{number}.body"] = response.body
    return files
