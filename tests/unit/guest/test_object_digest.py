"""The digest that tells whether a program has changed an object."""

from __future__ import annotations

import pytest

from quorate.guest.object_digest import digest_of


def build_shared_tree(leaf):
    """Return 41 objects, which have 2**40 paths to the leaf, as an expression with common terms has."""
    tree = leaf
    for _ in range(40):
        tree = (tree, tree)
    return tree


@pytest.mark.timeout(60)
def test_deeply_shared_parts_get_a_digest_that_shows_a_change() -> None:
    leaf = ["x" * 1_000]
    tree = build_shared_tree(leaf)
    before = digest_of(tree)
    assert digest_of(build_shared_tree(list(leaf))) == before
    leaf.append(1)
    assert digest_of(tree) != before


@pytest.mark.parametrize("rows", [2, 200])
def test_the_digest_does_not_depend_on_which_equal_parts_are_one_object(rows) -> None:
    table = [[f"{number} " * 20_000] for number in range(rows)]
    assert digest_of([table, table]) == digest_of([table, [list(row) for row in table]])
