"""Defines `quorate.make_bundle`, `quorate.verify_bundle` and `quorate.rerun_bundle`.

Each imports its code when it is called, so that a reader who only verifies loads nothing that runs scripts.
"""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from types import UnionType
from typing import TYPE_CHECKING, TypeAlias, cast, get_args

from quorate.errors import InvalidField
from quorate.files.local_paths import require_local
from quorate.files.user_notes import StatusNote

if TYPE_CHECKING:
    from quorate.bundle.verify import BundleCheck
    from quorate.publishing.making import MadeBundle
    from quorate.publishing.projects.project_runs import ProjectChoices
    from quorate.publishing.reruns.rerunning import RerunResult, Risk
    from quorate.publishing.saved_command import SavedCommand
    from quorate.scripts.request import RunRequest

PathName: TypeAlias = str | os.PathLike[str]


def make_bundle(
    script: PathName,
    bundle: PathName,
    *,
    arguments: Sequence[str] = (),
    then: Sequence[str] = (),
    files: Sequence[PathName] = (),
    dirs: Sequence[PathName] = (),
    withhold: Sequence[PathName] = (),
    disclose: Sequence[PathName] = (),
    allow: Sequence[str] = (),
    env: Mapping[str, str] | None = None,
    stdin: bytes = b"",
    seed: int | None = None,
    as_of: str = "",
    nearest_versions: bool = False,
    packages_from: PathName | None = None,
    packages: Sequence[str] = (),
    skip_missing: bool = False,
    cores: int | None = None,
    force: bool = False,
    plain_run: bool = False,
    out: PathName | None = None,
    progress: Callable[[str, str], None] | None = None,
) -> MadeBundle:
    """Run a script twice on this machine, and write a signed bundle if both runs give the same bytes.

    This is `quorate run SCRIPT --bundle BUNDLE` without its output. Paths start at the current directory. The bundle
    shows its readers every file that the script reads, so you must pass, disclose or withhold each data file. Steps
    that are unchanged since their last run in this directory are skipped. What you do not pass comes from
    `quorate.toml`, as for the command. Errors name the command's options.

    Args:
        script: A script in Python, R, Julia or shell, a notebook, or "make".
        bundle: The zip file to write. It may replace an earlier bundle that only you have signed.
        arguments: The script's command-line arguments.
        then: Further steps, each a script with its arguments, as in a shell.
        files: Input files. "NAME=PATH" gives a file another name in the run.
        dirs: Input directories.
        withhold: Inputs or outputs, files or directories, that the bundle must not contain. "stdout" is the printed
            output. They are saved in quorate.toml, and stay out of the later bundles of this directory.
        disclose: Data files that the script finds by itself, and that may be public. They are saved in quorate.toml.
            Also files that git ignores, that are outside the current directory, look secret, were withheld, or repeat
            withheld data. Each output that derives from withheld data must be here or in `withhold`.
        allow: With "secret-argument", publish an argument that looks like a password. With "known-seed", let secrets,
            or noise over withheld data, come from a seed that you have named. With "old-clock", keep the clock
            that an earlier release has saved in quorate.toml.
        env: Environment variables for the script. The bundle shows their values.
        stdin: The standard input of the script.
        seed: The seed of the script's random numbers. Default: a fresh one for each step that runs.
        as_of: Use the package versions of this date, such as "2021-06-30", or of the last "commit".
        nearest_versions: Replace a pinned version that is not available with the nearest one that is.
        packages_from: The only file from which to read the package list, such as an environment.yml.
        packages: Python packages that the project does not list, such as "dipy==1.9.0".
        skip_missing: Accept a run that looked for files and did not find them.
        cores: The number of cores that the script uses.
        force: Also run and confirm the steps that are unchanged since their last run.
        plain_run: Also run the script once outside the sandbox, with your environment, and compare the results. Your
            files stay unchanged. Readers are told which results differ.
        out: Save the result files in this directory. They replace files of the same name. By default they are
            only in the bundle.
        progress: Is called with a label and a line for each note, as it arises.

    Raises:
        JobError: The script failed, or the second run gave other bytes.
        UserError: The script, its files or its packages cannot be published. The message names the fix.
        WorldError: A package index, the disk or the sandbox failed.

    Example:
        made = quorate.make_bundle("study.py", "study.zip", files=["visits.csv"])
        print(made.signer, [file.path for file in made.report.data])
    """
    from quorate.publishing.private_data.decisions import Consent, read_decisions, save_before_run
    from quorate.publishing.projects.project_bundles import ProjectBundleMaker
    from quorate.publishing.saved_command import SavedCommand

    _require_type(str | os.PathLike, "a path", script=script, bundle=bundle)
    require_local(bundle, "bundle")
    require_local(out, "out")
    _require_type(bool, "True or False", nearest_versions=nearest_versions, skip_missing=skip_missing)
    _require_type(bool, "True or False", force=force, plain_run=plain_run)
    _require_type(int | None, "an integer", seed=seed, cores=cores)
    _require_type(bytes, "bytes", stdin=stdin)
    _require_type(str, "a string", as_of=as_of)
    for value in (env or {}).values():
        _require_type(str, "a string for each variable", env=value)
    arguments = _list_names("arguments", arguments)
    _require_publishable(os.fspath(script), arguments, _list_names("then", then))
    notes = _Notes(progress)
    folder = _as_path(out)
    if folder and os.path.lexists(folder) and not folder.is_dir():
        raise InvalidField(f"{folder} is not a directory", field="out", fix="pass a directory")
    source = _as_path(packages_from)
    options = SavedCommand(
        then=_list_names("then", then),
        file=_list_names("files", files),
        dir=_list_names("dirs", dirs),
        env=tuple(f"{name}={value}" for name, value in (env or {}).items()),
        seed=seed,
        cores=cores,
        as_of=as_of,
        nearest_versions=nearest_versions,
        packages_from=str(source) if source else None,
        package=_list_names("packages", packages),
        skip_missing=skip_missing,
    )
    allowed = _list_names("allow", allow)
    request, choices = _make_recipe([os.fspath(script), *arguments], options, stdin, notes, allowed)
    _require_no_secret(request, allowed)
    request = dataclasses.replace(request, allow=(*request.allow, *allowed))
    withheld = _list_names("withhold", withhold)
    disclosed = _list_names("disclose", disclose)
    save_before_run(withheld, notes)
    maker = ProjectBundleMaker(Path(bundle), Consent(withheld, disclosed, read_decisions(withheld, disclosed)), notes)
    made = maker.make(request, choices._replace(is_forced=force, wants_plain_run=plain_run), folder)
    return dataclasses.replace(made, notes=tuple(notes.lines))


def _require_publishable(script: str, arguments: Sequence[str], then: Sequence[str]) -> None:
    from quorate.publishing.making import require_script, require_typed_programs

    require_script(script, arguments)
    require_typed_programs([script, *arguments], then)


def _require_no_secret(request: RunRequest, allow: Sequence[str]) -> None:
    from quorate.publishing.private_data.secret_settings import list_typed_arguments, require_no_secret_arguments

    variables = map("=".join, request.environment.items())  # These include the variables of quorate.toml.
    require_no_secret_arguments(list_typed_arguments(request.arguments, request.then), allow, "the bundle", variables)


def _make_recipe(
    words: Sequence[str], options: SavedCommand, stdin: bytes, notes: _Notes, allow: Sequence[str]
) -> tuple[RunRequest, ProjectChoices]:
    """Return the run request for these arguments and the options of `quorate.toml`, and the choice of its clock."""
    from quorate.publishing import recipes
    from quorate.publishing.projects.project_runs import ProjectChoices

    typed = {
        name: getattr(options, name) for name, usual in recipes.DEFAULTS.items() if getattr(options, name) != usual
    }
    command = recipes.add_typed_options(recipes.choose_named_command(words, typed, notes), typed)
    request = recipes.make_recipe(command, "project", is_own=True)
    request = dataclasses.replace(request, inputs=(stdin,), readers="", note=lambda line: notes("note", line))
    return request, ProjectChoices(recipes.read_fixed_clock_ms(command, allow))


def verify_bundle(
    bundle: PathName,
    *,
    signers: Sequence[str] = (),
    network_id: str = "",
    bundle_id: str | None = None,
    has: Sequence[PathName] = (),
) -> BundleCheck:
    """Check the files and signatures of a bundle offline, and return the report. Nothing is run.

    An invalid bundle gives a report too. The report is true only if its `outcome` is "valid", which needs `signers`,
    `bundle_id` or `network_id`: without them, anybody could have made the bundle.

    Args:
        bundle: The zip file, or its unpacked directory.
        signers: For each person who must have signed it: a `did:key`, an SSH fingerprint, or a file of SSH keys.
        network_id: The id of a network, in hexadecimal, whose providers must have voted on the result.
        bundle_id: The id that the bundle must have.
        has: Files that must be among its results.

    Raises:
        UserError: The file cannot be read, a signer is mistyped, or the bundle needs a newer release.

    Example:
        report = quorate.verify_bundle("study.zip", signers=[author])
        print(report.line)
    """
    from quorate.bundle import verify
    from quorate.model.units import digest_named

    _require_type(str | os.PathLike, "a path", bundle=bundle)
    _require_type(str, "a string", network_id=network_id)
    network = digest_named(network_id.strip().lower(), "network_id") if network_id else None
    trust = verify.ReaderTrust(_list_names("signers", signers), network, needs_network=network is not None)
    _require_type(str | None, "a string", bundle_id=bundle_id)
    return verify.verify_bundle(Path(bundle), trust._replace(id=bundle_id, has=[*map(Path, _list_names("has", has))]))


def rerun_bundle(
    bundle: PathName,
    *,
    sign: bool = False,
    out: PathName | None = None,
    checkout: PathName | None = None,
    seed: int | None = None,
    files: Sequence[PathName] = (),
    stdin: PathName | None = None,
    opening: PathName | None = None,
    allow: Sequence[Risk] = (),
    packages: PathName | None = None,
    save_packages: PathName | None = None,
    sample: int | None = None,
    progress: Callable[[str, str], None] | None = None,
) -> RerunResult:
    """Run a bundle again in a sandbox on this machine, and compare the results byte for byte.

    This is `quorate rerun BUNDLE` without its output. A different result is returned, not raised. Errors name the
    command's options: `--from` is `checkout`, `--file` is `files`, and `--input` is `stdin`.

    Args:
        bundle: The zip file, or its unpacked directory.
        sign: Add your signature to the bundle. It states the result that you got, even if that differs.
        out: Save the files of the rerun in this directory.
        checkout: Take the script and the data from this directory, as `--from` does.
        seed: Use this seed instead of the bundle's.
        files: Withheld or large inputs, or replacements of inputs. "NAME=PATH" sets the name in the run.
        stdin: A file to use instead of the bundle's standard input.
        opening: The author's file with the salts of the withheld inputs.
        allow: The risks that you accept: "carried-wheels", "less-memory" and "weak-sandbox".
        packages: Take the runtime and all packages from this archive, and download nothing.
        save_packages: Copy the runtime and all packages into this directory, as such an archive.
        sample: Rerun only so many elements of an array, drawn at random.
        progress: Is called with a label and a line for each note, as it arises.

    Raises:
        JobError: A limit ended the run, so nothing was compared.
        UserError: The bundle is invalid, or an input or a package is missing. The message names the fix.
        WorldError: A package index, the disk or the sandbox failed.

    Example:
        again = quorate.rerun_bundle("study.zip")
        print(again.same, [difference.summary for difference in again.differences])
    """
    from quorate.publishing.reruns.rerun_inputs import ReaderInputs
    from quorate.publishing.reruns.rerunning import RerunChoices, Risk, rerun

    _require_type(str | os.PathLike, "a path", bundle=bundle)
    require_local(out, "out")
    require_local(save_packages, "save_packages")
    _require_type(bool, "True or False", sign=sign)
    _require_type(int | None, "an integer", seed=seed, sample=sample)
    risks = _list_names("allow", allow)
    if unknown := [name for name in risks if name not in get_args(Risk)]:
        limit = ", ".join(get_args(Risk))
        raise InvalidField(f"no risk is called {unknown[0][:40]!r}", field="allow", limit=limit, fix="pass one of them")
    notes = _Notes(progress)
    choices = RerunChoices(
        sign=sign,
        out=_as_path(out),
        allow=cast("tuple[Risk, ...]", risks),
        packages=_as_path(packages),
        save_packages=_as_path(save_packages),
        sample=sample,
    )
    inputs = ReaderInputs(
        checkout=_as_path(checkout),
        seed=seed,
        files=_list_names("files", files),
        stdin=_as_path(stdin),
        opening=_as_path(opening),
    )
    return dataclasses.replace(rerun(Path(bundle), choices, inputs, notes), notes=tuple(notes.lines))


class _Notes:
    """A progress callback that also collects notes for the result, so that a caller without one loses no warning."""

    def __init__(self, progress: Callable[[str, str], None] | None) -> None:
        self._progress = progress
        self.lines: list[str] = []

    def __call__(self, label: str, line: str) -> None:
        if label in ("note", "failed") and line not in self.lines:
            self.lines.append(str(line))
        if self._progress and not isinstance(line, StatusNote):
            self._progress(label, line)


def _as_path(name: PathName | None) -> Path | None:
    return None if name is None else Path(name)


def _list_names(field: str, names: Iterable[PathName]) -> tuple[str, ...]:
    """Return the names as strings. A single string is rejected, because each of its letters would count as a name."""
    # An iterator can be read only once. If a check used it up, a withheld file would be published.
    given = None if isinstance(names, str) or not isinstance(names, Iterable) else tuple(names)
    if given is None or not all(isinstance(name, str | os.PathLike) for name in given):
        raise InvalidField("the value is not a list of strings or paths", field=field, fix=f'write {field}=["..."]')
    return tuple(os.fspath(name) for name in given)


def _require_type(kind: type | UnionType, what: str, **values: object) -> None:
    """Raise InvalidField for a parameter of another type. Without this, `sign="no"` would count as true."""
    for field, value in values.items():
        if not isinstance(value, kind):
            raise InvalidField(f"the value has the type {type(value).__name__}", field=field, fix=f"pass {what}")
