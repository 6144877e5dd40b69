"""Moves the tree of an array's element into the result of its job (docs/spec/trees.md)."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from quorate.execute.native.array_elements import move_path
from quorate.execute.trees.input_trees import find_destination, list_with_parents
from quorate.execute.trees.result_trees import ResultTree


def is_below_any(path: str, tops: Collection[str]) -> bool:
    """Return whether the path is one of `tops`, or lies below one."""
    return bool(tops) and any(one in tops for one in list_with_parents(path))


def move_tree(tree: ResultTree, written: Iterable[str], folder: str) -> ResultTree:
    """Return the tree of an element that has `written` these files, and whose results go into `folder`.

    Each element has its own copy of the inputs, so it deletes none. Its links to them still lead there.
    """
    own = {parent for path in (*written, *tree.folders, *tree.links) for parent in list_with_parents(path)}
    upwards = "../" * (folder.count("/") + 1)
    links = {
        move_path(path, folder): target if find_destination(path, target) in own else upwards + target
        for path, target in tree.links.items()
    }
    executables, folders = (tuple(move_path(path, folder) for path in one) for one in (tree.executables, tree.folders))
    return ResultTree(executables=executables, folders=folders, links=links, lost=tree.lost)
