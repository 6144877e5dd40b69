"""Translates WebAssembly text (WAT) into a module."""

from __future__ import annotations

from quorate.errors import MalformedModule


def module_from_text(text: bytes, name: str) -> bytes:
    import wasmtime

    try:
        return bytes(wasmtime.wat2wasm(text.decode()))
    except (wasmtime.WasmtimeError, UnicodeDecodeError) as error:
        raise MalformedModule(
            f"the program is not valid WebAssembly text: {_summarize(error)}", field=name, fix="correct the text"
        ) from None


def _summarize(error: Exception) -> str:
    """Return the first line of the translator's error, with its line and column if the error gives them."""
    what, *more = str(error).splitlines()
    place = next((line.rpartition("<anon>:")[2] for line in more if "<anon>:" in line), "")
    return f"{what} at line {place.replace(':', ', column ')}" if place else what
