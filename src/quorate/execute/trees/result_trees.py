"""What a result has besides the content of its files, in the same way for every engine (docs/spec/trees.md).

It is an entry of the run's record, so the vote, the receipt and a bundle's copy of the receipt all cover it.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Mapping, Sequence
from typing import Annotated, NamedTuple

import msgspec

from quorate.errors import MalformedBytes
from quorate.execute.trees.input_trees import find_destination, list_with_parents
from quorate.files.job_paths import name_of
from quorate.files.recorded_texts import list_recorded_texts
from quorate.model.runs.vote_patterns import VotePatterns
from quorate.model.runs.workspace import FILES_MAX, FilePath, FilePaths, InputTree, path_problem

RECORD_KIND = "tree"
EMPTY_ENTRY = b"tree\0{}\0"
LOST_MAX = 10
LOST_CHARACTERS_MAX = 200
_OF_QUORATE = re.compile(
    r"(\.packages|\.quorate-downloads|\.resume|\.outside/\d+/(usr|bin|lib|lib64|proc|sys|etc))(/|$)"
    r"|\.outside(/\d+)?$|(.*/)?(\.snakemake|\.quarto|_targets/(scratch|meta/(process|progress|crew)))(/|$)"
)
"""Matches what an engine or a script's starter creates or removes, so that it says nothing about the program."""


class ResultTree(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """`executables` are the result's files with the executable bit, and `plain` the inputs that have lost it. `folders`
    are the new empty directories, `links` has the target of each new link, and `deleted` the inputs that are gone.
    The `links_to_inputs` lead to what the job was sent, which is not in a directory that has only the result.
    `lost` names some of what cannot return. A run that `is_unfinished` was stopped at a limit. With `is_unchecked`, all
    that such a run has left is in the part that no vote covers."""

    executables: FilePaths = ()
    plain: FilePaths = ()
    folders: FilePaths = ()
    links: Annotated[dict[FilePath, FilePath], msgspec.Meta(max_length=FILES_MAX)] = {}
    deleted: FilePaths = ()
    lost: Annotated[tuple[FilePath, ...], msgspec.Meta(max_length=LOST_MAX)] = ()
    links_to_inputs: FilePaths = ()
    is_unfinished: bool = False
    is_unchecked: bool = False

    @property
    def is_too_large(self) -> bool:
        return max(len(self.folders), len(self.links), len(self.deleted)) > FILES_MAX

    def encode_entry(self) -> bytes:
        """Return the entry for the start of the record, or nothing if there is nothing to say."""
        return b"" if self == ResultTree() else b"%s\0%s\0" % (RECORD_KIND.encode(), msgspec.json.encode(self))


class EntriesLeft(NamedTuple):
    """What is in the working directory after a run, by path.

    `modes` has each file of the result, and whether it is executable. `targets` has all links, and `folders` all empty
    directories. `missing` are the inputs that are gone. `others` cannot return, like pipes and files elsewhere.
    """

    modes: Mapping[str, bool]
    targets: Mapping[str, str]
    folders: Collection[str]
    missing: Collection[str]
    others: Collection[str] = ()


def read_result_tree(record: bytes) -> ResultTree:
    """Return the tree in a run's record. Its paths are not checked. Raises MalformedBytes."""
    try:
        return msgspec.json.decode(next(iter(list_recorded_texts(record, RECORD_KIND)), "{}"), type=ResultTree)
    except (msgspec.DecodeError, UnicodeEncodeError):
        raise MalformedBytes("the result's list of links and directories is not valid", field="result") from None


def list_executables(given: InputTree, record: bytes) -> set[str]:
    """Return the executable files after a run in WASI, which has no modes. Python's starter records each `chmod`."""
    plain, executable = (list_recorded_texts(record, kind) for kind in ("plain", "executable"))
    return set(given.executables).difference(plain).union(executable)


def describe_result_tree(
    given: InputTree, inputs: Collection[str], left: EntriesLeft, vote_on: tuple[str, ...] = (), folder: str = ""
) -> ResultTree:
    """Return the tree of a run that had these `inputs`, and whose working directory had the absolute path `folder`."""
    unchanged = {link.path for link in given.symlinks if left.targets.get(link.path) == link.target}
    targets = {path: _make_relative(path, left.targets[path], folder) for path in left.targets.keys() - unchanged}
    links = {path: targets[path] for path in sorted(targets) if _can_return(path, targets[path])}
    folders = {path for path in left.folders if not _OF_QUORATE.match(path)}.difference(given.folders)
    unfit = set(filter(path_problem, folders))
    lost = sorted({*left.others, *unfit, *(targets.keys() - links.keys())})
    deleted = {path for path in left.missing if not _OF_QUORATE.match(path)}.difference(left.modes, targets, folders)
    tree = ResultTree(
        executables=tuple(sorted(path for path, is_executable in left.modes.items() if is_executable)),
        plain=tuple(sorted({path for path in given.executables if left.modes.get(path) is False})),
        folders=tuple(sorted(folders - unfit)),
        links=links,
        deleted=tuple(sorted(deleted)),
        links_to_inputs=select_links_to(links, {*inputs, *given.folders} - deleted),
        lost=tuple(path.encode(errors="backslashreplace").decode()[:LOST_CHARACTERS_MAX] for path in lost[:LOST_MAX]),
    )
    return _keep_voted(tree, vote_on, inputs, left.modes) if vote_on else tree


def select_links_to(links: Mapping[str, str], paths: Collection[str]) -> tuple[str, ...]:
    """Return the links that lead to one of these paths, or to a directory above one."""
    names = {one for path in paths for one in list_with_parents(name_of(path))} if links else set()
    return tuple(path for path in links if find_destination(name_of(path), links[path]) in names)


def list_left_out(given: InputTree, left: EntriesLeft, tree: ResultTree) -> list[str]:
    """Return the links that the run has made, and that its result does not have."""
    before = {link.path: link.target for link in given.symlinks}
    return sorted(
        path for path, target in left.targets.items() if path not in tree.links and before.get(path) != target
    )


def _make_relative(path: str, target: str, folder: str) -> str:
    """Return the target of a link without the path of the working directory, which is another for the user."""
    if not folder or not f"{target}/".startswith(f"{folder}/") or ".." in target.split("/"):
        return target
    return posixpath.relpath(target, posixpath.join(folder, posixpath.dirname(name_of(path))))


def _can_return(path: str, target: str) -> bool:
    return not path_problem(path) and not _OF_QUORATE.match(path) and bool(find_destination(name_of(path), target))


def _keep_voted(
    tree: ResultTree, vote_on: tuple[str, ...], inputs: Collection[str], written: Collection[str]
) -> ResultTree:
    """Return the entries that a pattern matches. Nothing else may influence the vote, so a link must not lead to it."""
    patterns = VotePatterns(vote_on)

    def select(paths: Sequence[str]) -> tuple[str, ...]:
        return tuple(path for path in paths if patterns.list_matching(name_of(path)))

    folders = select(tree.folders)
    voted_links = select([*tree.links])
    paths = (*inputs, *select([*written]), *folders, *voted_links)
    present = {parent for path in paths for parent in list_with_parents(name_of(path))}
    links = {path: tree.links[path] for path in voted_links}
    links = {path: target for path, target in links.items() if find_destination(name_of(path), target) in present}
    voted = ResultTree(select(tree.executables), select(tree.plain), folders, links, select(tree.deleted))
    return msgspec.structs.replace(voted, links_to_inputs=tuple(filter(links.__contains__, tree.links_to_inputs)))
