"""Routes each WASI call of the guest to the handler of the same name.

These rules keep the host safe and the results equal everywhere:
- A call returns an error number and never raises into the engine.
- Operands are untrusted. They are unsigned numbers, and each pointer is checked when it is used.
- A call costs fuel. Otherwise its time would not be metered.
- To stop the guest, a call records the outcome and sets the fuel to zero. The engine then traps at its next check.
  Calls that the guest makes in between do nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from quorate.execute.engine import RunEnd
from quorate.execute.wasm.wasi import clock, files, paths, process
from quorate.execute.wasm.wasi.abi import CALL_NEEDS, CALL_SIGNATURES, SOCKETS, CallRefused, Errno
from quorate.execute.wasm.wasi.meter import CALL_FUEL, GuestStopped
from quorate.execute.wasm.wasi.session import WasiSession
from quorate.model.runs.trap import RunStatus

_HANDLERS: dict[str, Callable[..., None]] = {
    name: handler
    for module in (clock, files, paths, process)
    for name, handler in vars(module).items()
    if name in CALL_SIGNATURES
}
_OK: int = Errno.OK
"""Cached, because looking up an enum member is slow."""


def answer_call(session: WasiSession, name: str, operands: Sequence[int]) -> int:
    """Handle the guest's call `name`, and return its error number. `session.tank` is the engine's fuel counter."""
    if session.ending is not None:
        return Errno.IO
    meter, errno = session.meter, _OK
    try:
        meter.fuel_left = session.tank.get_fuel()
        meter.pay(CALL_FUEL)
        if need := CALL_NEEDS[name]:
            require_given(session, name, need)
        _HANDLERS[name](session, *operands)
    except CallRefused as refusal:
        errno = refusal.errno
    except GuestStopped as stop:
        session.stop(stop)
    except BaseException as error:
        session.ending, session.fault = RunEnd(RunStatus.WORKER_DEATH, 0), error
    session.tank.set_fuel(meter.fuel_left if session.ending is None else 0)
    return errno if session.ending is None else Errno.IO


def require_given(session: WasiSession, name: str, need: str) -> None:
    if need == SOCKETS:
        raise GuestStopped(
            RunStatus.NOT_GIVEN, f"the program called {name}, but no job has sockets; send files instead"
        )
    if need not in session.task.given:
        reason = f"the program called {name}, but was not given `{need}`; leave out --without {need}"
        raise GuestStopped(RunStatus.NOT_GIVEN, reason)
