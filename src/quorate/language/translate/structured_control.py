"""Converts a control flow graph to WebAssembly's nested blocks and loops.

`structured` follows the dominator tree (Ramsey, "Beyond Relooper", 2022), and needs loops with a single entry. It emits
each basic block after its dominator: a join comes after a `block` that branches can exit, and a loop header inside a
`loop`. `dispatched` accepts any graph, but sends every jump through a table. Neither uses recursion, so a contract
cannot overflow Python's stack.
"""

from __future__ import annotations

from collections.abc import Callable

from quorate.language.translate.control_flow import Flow
from quorate.language.translate.writer import W, WasmCode

WriteBlock = Callable[[int], tuple[int, ...]]
"""Emits a basic block's instructions, and returns its successors. If there are two, it leaves a flag on the WebAssembly
stack, which is non-zero for the first."""

_TREE, _END, _ELSE = range(3)  # work items: emit a block with those it dominates, an `end`, or an `else`


class _Structured:
    def __init__(self, flow: Flow, code: WasmCode, write: WriteBlock) -> None:
        self.flow, self.code, self.write = flow, code, write
        self.loop_depths: dict[int, int] = {}
        self.join_depths: dict[int, int] = {}
        self.work: list[tuple[int, int]] = [(_TREE, 0)]

    def run(self) -> None:
        while self.work:
            kind, block = self.work.pop()
            if kind == _TREE:
                self.tree(block)
            elif kind == _ELSE:
                self.code.raw(W.ELSE)
            else:
                self.code.end()

    def tree(self, block: int) -> None:
        """Open the WebAssembly blocks and loop around `block`, emit it, and queue the blocks that it dominates."""
        if block in self.flow.loops:
            self.loop_depths[block] = self.code.open(W.LOOP)
            self.work.append((_END, block))
        for join in reversed(self.flow.children[block]):
            if join in self.flow.joins:
                self.work += [(_TREE, join), (_END, block)]
                self.join_depths[join] = self.code.open(W.BLOCK)
        self.leave(block, self.write(block))

    def leave(self, block: int, successors: tuple[int, ...]) -> None:
        labels = [self.label(block, successor) for successor in successors]
        if len(successors) == 1:
            self.go(successors[0], labels[0])
        elif labels == [None, None]:
            self.code.open(W.IF)
            self.work += [(_END, block), (_TREE, successors[1]), (_ELSE, block), (_TREE, successors[0])]
        elif len(successors) == 2:
            first = 0 if labels[0] is not None else 1
            if first:
                self.code.raw(W.I32_EQZ)
            depth = labels[first]
            assert depth is not None
            self.code.branch(W.BR_IF, depth)
            self.go(successors[1 - first], labels[1 - first])

    def label(self, source: int, target: int) -> int | None:
        """Return the depth of the block or loop to branch to for `target`, or None if `target` is emitted in place."""
        if self.flow.is_back(source, target):
            return self.loop_depths[target]
        return self.join_depths[target] if target in self.flow.joins else None

    def go(self, block: int, label: int | None) -> None:
        if label is None:
            self.work.append((_TREE, block))
        else:
            self.code.branch(W.BR, label)


def structured(flow: Flow, code: WasmCode, write: WriteBlock) -> None:
    """Emit all basic blocks of a function in which every loop has a single entry."""
    _Structured(flow, code, write).run()
    code.raw(W.UNREACHABLE)


def dispatched(count: int, code: WasmCode, write: WriteBlock, following: int) -> None:
    """Emit all basic blocks as cases of a table in a loop. The local `following` has the next block, initially 0."""
    again = code.open(W.LOOP)
    for _ in range(count):
        code.open(W.BLOCK)
    code.get(following)
    code.table(count)
    for block in range(count):
        code.end()
        successors = write(block)
        if successors:
            _choose(code, successors)
            code.set(following)
            code.branch(W.BR, again)
    code.end()
    code.raw(W.UNREACHABLE)


def _choose(code: WasmCode, successors: tuple[int, ...]) -> None:
    """Emit code that pushes the number of the next block. With two successors, it pops the flag that selects one."""
    if len(successors) == 1:
        code.i32(successors[0])
        return
    code.open_choice()
    code.i32(successors[0])
    code.raw(W.ELSE)
    code.i32(successors[1])
    code.end()
