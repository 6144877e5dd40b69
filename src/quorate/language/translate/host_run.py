"""The host's side of one run of a translated contract: it passes in the call, executes host instructions, and builds
the outcome. It shares values with the module through the exchange area (see `layout.py`).

The reference interpreter executes everything except plain computation, on the module's memory. It also finishes a run
whose remaining cycles do not cover the next segment, a straight sequence of instructions that is charged in advance.
"""

from __future__ import annotations

import struct
from typing import Final

from quorate.language.binary import ALIGNMENT
from quorate.language.host import Call, CallEnd, CallStatus, Context, EngineFault, Trapped, Unresolved
from quorate.language.machine import StackFrame
from quorate.language.opcodes import TABLE, Trap
from quorate.language.reference import INSTRUCTIONS, finish, start
from quorate.language.state import ContractState
from quorate.language.translate import layout
from quorate.language.translate.emission import Site, StopReason
from quorate.language.translate.module import Translation
from quorate.language.verify import effect_of

_HEAD: Final = struct.Struct("<IIqq16s16s")  # the fields of the exchange area from SITE to SELF
_NOWHERE: Final = 0xFFFF_FFFF  # the initial value of SITE, which is no site's number


class TranslatedRun:
    """One run. Like the reference interpreter, the constructor raises UnknownFunction, WrongArguments or TooLarge."""

    def __init__(self, translation: Translation, call: Call, state: ContractState | None, context: Context) -> None:
        self.translation = translation
        self.machine = start(translation.contract, call, state, context)
        self.limit = self.machine.left
        self._call, self._context = call, context
        self._refused = False
        """Whether a host instruction has failed. The machine is then positioned just before that instruction."""
        self._memory = memoryview(b"")
        self._exchange = layout.exchange_of(translation.contract.binary)

    def attach(self, memory: memoryview) -> None:
        """Initialize the zeroed memory of a new instance with the contract's data, the arguments and the context."""
        binary = self.translation.contract.binary
        sizes = [len(one) + -len(one) % ALIGNMENT for one in self._call.arguments if isinstance(one, bytes)]
        used = min(binary.max_memory, max(len(binary.data), binary.reserved + sum(sizes)))
        memory[:used] = self.machine.memory[:used]
        self.machine.memory = memory[: binary.max_memory]
        self._memory = memory
        context = self._context
        head = (_NOWHERE, 0, self.limit, context.epoch, context.sender, context.self_id)
        _HEAD.pack_into(memory, self._exchange, *head)
        self._put_cells(self.machine.frame.locals[: self.machine.frame.function.parameters])

    def _cells(self, count: int) -> list[int]:
        return list(struct.unpack_from(f"<{count}q", self._memory, self._exchange + layout.CELLS))

    def _put_cells(self, cells: list[int]) -> None:
        struct.pack_into(f"<{len(cells)}q", self._memory, self._exchange + layout.CELLS, *cells)

    def host(self, number: int, left: int) -> int:
        """Execute the host instruction at site (stopping place) `number`. Return the cycles left, or -1 to end the
        run."""
        site, machine = self.translation.sites[number], self.machine
        binary = self.translation.contract.binary
        machine.pc = site.pc
        instruction = machine.fetch()
        operands = self._cells(effect_of(binary, site.function, instruction)[0])
        machine.frame.stack = operands.copy()
        # Refund the prepaid fixed cycles, because the reference interpreter charges them again.
        machine.left = before = left + TABLE[instruction.op].cycles
        try:
            INSTRUCTIONS[instruction.op](machine)
        except (Trapped, Unresolved):
            # Rewind, so that `stopped` can repeat the instruction and build the outcome from the same failure.
            machine.pc, machine.left, machine.frame.stack = site.pc, before, operands
            self._refused = True
            return -1
        self._put_cells(machine.frame.stack)
        return machine.left

    def returned(self) -> CallEnd:
        """Return the outcome of a run whose exported function has returned."""
        _, pc, left, _, _, _ = _HEAD.unpack_from(self._memory, self._exchange)
        return self._ended(pc, left, tuple(self._cells(self.machine.frame.function.results)))

    def _ended(self, pc: int, left: int, results: tuple[int, ...]) -> CallEnd:
        self.machine.pc, self.machine.left = pc, left
        self.machine.end(results)
        return finish(self.machine, self.limit)

    def stopped(self) -> CallEnd:
        """Return the outcome of a run that stopped early, at one of the translation's sites."""
        if self._refused:
            return self._finished()
        number, _, left, _, _, _ = _HEAD.unpack_from(self._memory, self._exchange)
        if number >= len(self.translation.sites):
            raise EngineFault("the translated contract trapped at an unknown location")
        site = self.translation.sites[number]
        left += site.refund
        if site.stop is StopReason.HALT:
            return self._ended(site.pc, left, ())
        if site.stop is StopReason.SEGMENT:
            self._restore(site, left)
            return self._finished()
        code = self._cells(1)[0] if site.trap is Trap.ABORTED else 0
        return CallEnd(CallStatus.TRAP, site.trap, site.pc, self.limit - left, code)

    def _restore(self, site: Site, left: int) -> None:
        """Position the machine at the segment at `site`. The run ends within it, so callers' frames are not needed."""
        contract = self.translation.contract
        function = contract.binary.functions[site.function]
        cells = self._cells(function.locals + contract.heights[site.pc])
        frame = StackFrame(function, cells[: function.parameters], 0, 0)
        frame.locals, frame.stack = cells[: function.locals], cells[function.locals :]
        self.machine.frames, self.machine.frame = [frame], frame
        self.machine.pc, self.machine.left = site.pc, left

    def _finished(self) -> CallEnd:
        outcome = finish(self.machine, self.limit)
        if outcome.status is CallStatus.OK:
            raise EngineFault(
                "the reference interpreter continued where the translated contract had stopped, which is a bug in "
                "Quorate's translation to WebAssembly"
            )
        return outcome
