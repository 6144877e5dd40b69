"""Carries the tree of a stopped job, a *leg*, into the input of the next one, and into their joined result."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from quorate.errors import JobStopped
from quorate.execute.trees.input_trees import arrange_inputs, list_link_copies, list_with_parents
from quorate.execute.trees.result_trees import ResultTree
from quorate.files.file_formatting import printable, some
from quorate.model.runs.workspace import InputTree, RunFile, Symlink, Workspace


def apply_leg(workspace: Workspace, written: Mapping[str, bytes], left: ResultTree) -> Workspace:
    """Return the inputs as a leg has left them. Raises JobStopped if it has left a link that no input can be."""
    large = [file.path for data in workspace.data for file in data.files]
    files, given = arrange_inputs(workspace.tree or InputTree((), (), ()), workspace.files, large)
    gone = {*left.deleted, *left.links, *left.folders}
    contents = {file.path: file.content for file in files if file.path not in gone} | dict(written)
    links = {link.path: link.target for link in given.symlinks if link.path not in gone and link.path not in written}
    links |= left.links
    contents |= {copy: contents[original] for copy, original in list_link_copies(links, contents)}
    files = tuple(RunFile(path, contents[path]) for path in sorted(contents))
    tree = InputTree(
        tuple(sorted({*given.executables}.difference(gone, left.plain).union(left.executables))),
        tuple(sorted({*given.folders}.difference(gone).union(left.folders))),
        tuple(Symlink(path, links[path]) for path in sorted(links)),
    )
    made = {link.path for link in arrange_inputs(tree, files, large).tree.symlinks}
    if unfit := sorted({*left.lost, *links.keys() - made}):
        message = f"the job was stopped, and cannot resume with its link {some(unfit)}, which leads to no small file"
        fix = "let the program make that link after its last save, or use --buy now"
        raise JobStopped(printable(message), field="job", fix=fix)
    return replace(workspace, files=files, tree=workspace.tree and tree)


def join_trees(first: ResultTree, later: ResultTree, written: Collection[str]) -> ResultTree:
    """Return the tree of two legs in a row. The `later` has `written` these files."""
    replaced = {*later.deleted, *later.links, *later.folders}
    filled = {one for path in (*written, *later.links, *later.folders) for one in list_with_parents(path)}
    links = {path: target for path, target in first.links.items() if path not in replaced and path not in filled}
    links |= later.links
    return ResultTree(
        executables=tuple(sorted({*first.executables}.difference(replaced, later.plain).union(later.executables))),
        plain=tuple(sorted({*first.plain}.difference(replaced, later.executables).union(later.plain))),
        folders=tuple(sorted({*first.folders}.difference(replaced, filled).union(later.folders))),
        links=dict(sorted(links.items())),
        deleted=tuple(sorted({*first.deleted}.difference(filled).union(later.deleted))),
        lost=later.lost,
        links_to_inputs=tuple(sorted(links.keys() & {*first.links_to_inputs, *later.links_to_inputs})),
        is_unfinished=later.is_unfinished,
    )
