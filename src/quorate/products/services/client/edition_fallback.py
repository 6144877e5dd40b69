"""Retries a new app in edition 2 (WebAssembly) if edition 3 (native) is unavailable, or fails and was optional."""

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
    except (BadScript, CannotRunHere, CohortTooLarge, InvalidField) as error:
        dotenv = getattr(app, "omitted_dotenv", "")
        if isinstance(error, BrokenApp):  # a correct app may only lack its settings, or need another Python
            settings = dotenv and f"if the app needs the values in {printable(dotenv)}, pass them with --env or --file"
            error.fix = Fix.join("; or ", (settings, getattr(app, "python_advice", ""), error.advice))
        if isinstance(error, BadScript):
            _add_native_failure(error, getattr(app, "native_fault", None))
        choice = getattr(app, "choice", None)
        is_about_edition = not isinstance(error, InvalidField) or error.field == "edition"
        if not (may_fall_back and is_about_edition and app.release.is_native and choice):
            raise
        if isinstance(error, BadScript) and not choice.is_optional:
            raise
        hides_traceback = isinstance(error, BadScript) and not isinstance(error.__cause__, LogShown)
        line = "checking whether edition 2 can run the app instead, which can take minutes"
        if dotenv and isinstance(error, BadScript):
            line += f"; if the app only lacks the values in {printable(dotenv)}, stop and pass --env or --file"
        note(ProgressNote(line))
        other = pack_in_webassembly(choice, error, note, hides_traceback=hides_traceback)
        try:
            return await attempt(other)
        except (BadScript, CannotRunHere):
            raise error from None


def _add_native_failure(error: BadScript, native_fault: tuple[str, str] | None) -> None:
    """Add the cause of edition 3's failure to an error of edition 2, and drop any advice to use edition 3."""
    if native_fault is None:
        return
    cause, fix = native_fault
    error.message = f"edition 3 failed: {cause}; edition 2 failed too: {error.message}"
    fixes = (fix and f"for edition 3, {fix}", "" if isinstance(error, NeedsRealLibraries) else error.advice)
    error.fix = Fix.join("; or ", fixes)
