"""Analyses a Python file without running it: what it imports and calls, and how surely a run reaches each node."""

from __future__ import annotations

import ast
from collections.abc import Iterator

from quorate.environments.import_reach import Reach

_Function = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda
_Branch = ast.If | ast.IfExp | ast.BoolOp | ast.Match | ast.ExceptHandler


class PythonFile:
    """One parsed Python file. `reach` records how surely a run reaches each node.

    `is_main` is true if the file runs as the main script. `called` names a function that is called from outside.
    """

    def __init__(self, path: str, tree: ast.Module, *, is_main: bool = True, called: str = "") -> None:
        self.path = path
        self.tree = tree
        self._is_main = is_main
        self._aliases: dict[str, str] = {}
        for node in ast.walk(tree):
            if isinstance(node, ast.Import):
                self._aliases |= {alias.asname: alias.name for alias in node.names if alias.asname}
            elif isinstance(node, ast.ImportFrom):
                self._aliases |= {alias.asname or alias.name: f"{node.module}.{alias.name}" for alias in node.names}
        self.reach: dict[ast.AST, Reach] = {}
        self._follow(called)

    def dotted(self, node: ast.AST) -> str:
        """Return an expression's qualified name: `numpy.arange` for `np.arange`, and `.sum` for `(a + b).sum`."""
        tail = ""
        while isinstance(node, ast.Attribute):
            tail = f".{node.attr}{tail}"
            node = node.value
        return (self._aliases.get(node.id, node.id) if isinstance(node, ast.Name) else "") + tail

    def imports(self, package: str) -> Iterator[tuple[str, ast.stmt]]:
        """Yield each name that may be an imported module, with its statement."""
        for node in ast.walk(self.tree):
            if isinstance(node, ast.Import):
                yield from ((alias.name, node) for alias in node.names)
            elif isinstance(node, ast.ImportFrom):
                start = package.rsplit(".", node.level - 1)[0] if node.level else ""
                yield from ((".".join(filter(None, (start, node.module, alias.name))), node) for alias in node.names)

    def _follow(self, called: str) -> None:
        """Record in `reach` how surely each node runs. The body of a function is surely reached if a call of it is."""
        named = [node for node in ast.walk(self.tree) if isinstance(node, ast.FunctionDef)]
        bodies = {node.name: node.body for node in named if node in self.tree.body or node.name == called}
        pending: list[tuple[ast.AST, Reach]] = [(node, Reach.SURELY) for node in (self.tree, *bodies.pop(called, ()))]
        for node, reach in pending:
            self.reach[node] = max(reach, self.reach.get(node, reach))
            if reach is Reach.SURELY and isinstance(node, ast.Call):
                pending += [(statement, reach) for statement in bodies.pop(self.dotted(node.func), ())]
            pending += [(child, min(reach, self._child_reach(node, child))) for child in ast.iter_child_nodes(node)]

    def _child_reach(self, node: ast.AST, child: ast.AST) -> Reach:
        if isinstance(node, ast.Try) and node.handlers and child in node.body + node.orelse:
            return Reach.HARMLESS
        if isinstance(node, ast.With) and "suppress(" in ast.unparse(node.items[0]):
            return Reach.HARMLESS
        if isinstance(node, ast.If) and child in node.body:
            test = ast.unparse(node.test)
            if test == "__name__ == '__main__'" or test.endswith("TYPE_CHECKING"):
                return Reach.SURELY if self._is_main and "__main__" in test else Reach.HARMLESS
        return Reach.PERHAPS if isinstance(node, _Function | _Branch) else Reach.SURELY
