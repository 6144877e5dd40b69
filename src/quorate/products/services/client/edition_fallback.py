"""Retries a new app in edition 2 if edition 3 is unavailable, or fails for an app that does not strictly need it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

from quorate.errors import BadScript, CannotRunHere, CohortTooLarge, Fix, InvalidField
from quorate.files.file_formatting import printable
from quorate.files.user_notes import ProgressNote
from quorate.products.services.client.local_start import LogShown, NeedsRealLibraries
from quorate.products.services.client.release_builder import PackedRelease, pack_in_webassembly
from quorate.products.services.client.rollout import BrokenApp

_Result = TypeVar("_Result")


async def attempt_with_fallback(
    app: PackedRelease,
    attempt: Callable[[PackedRelease], Awaitable[_Result]],
    note: Callable[[str], None],
    *,
    may_fall_back: bool,
) -> _Result:
    """Return the result of `attempt`. If neither edition runs the app, raise the error of edition 3."""
    try:
        return await attempt(app)
    except (BadScript, CannotRunHere, CohortTooLarge, InvalidField) as fault:
        dotenv = getattr(app, "omitted_dotenv", "")
        if isinstance(fault, BrokenApp):  # a correct app may only lack its settings, or need another Python
            settings = dotenv and f"if the app needs the values in {printable(dotenv)}, pass them with --env or --file"
            fault.fix = Fix.join("; or ", (settings, getattr(app, "python_advice", ""), fault.advice))
        if isinstance(fault, BadScript):
            _name_native_fault(fault, getattr(app, "native_fault", None))
        choice = getattr(app, "choice", None)
        is_about_edition = not isinstance(fault, InvalidField) or fault.field == "edition"
        if not (may_fall_back and is_about_edition and app.release.is_native and choice):
            raise
        if isinstance(fault, BadScript) and not choice.is_optional:
            raise
        hides_traceback = isinstance(fault, BadScript) and not isinstance(fault.__cause__, LogShown)
        line = "checking whether edition 2 can run the app instead, which can take minutes"
        if dotenv and isinstance(fault, BadScript):
            line += f"; if the app only lacks the values in {printable(dotenv)}, stop and pass --env or --file"
        note(ProgressNote(line))
        other = pack_in_webassembly(choice, fault, note, hides_traceback=hides_traceback)
        try:
            return await attempt(other)
        except (BadScript, CannotRunHere):
            raise fault from None


def _name_native_fault(fault: BadScript, native_fault: tuple[str, str] | None) -> None:
    """Add the cause of edition 3's failure to an error of edition 2, and drop any advice to use edition 3."""
    if native_fault is None:
        return
    cause, fix = native_fault
    fault.message = f"edition 3 failed: {cause}; edition 2 failed too: {fault.message}"
    fixes = (fix and f"for edition 3, {fix}", "" if isinstance(fault, NeedsRealLibraries) else fault.advice)
    fault.fix = Fix.join("; or ", fixes)
