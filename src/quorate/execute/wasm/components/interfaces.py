"""The interfaces that a component may import, and the capabilities (`given`) that a program needs to call them."""

from __future__ import annotations

import re

from quorate.errors import ForbiddenImport, MissingEntry
from quorate.execute.wasm.sections import Outline

RUN = "cli/run"
_PACKAGES = {
    "cli": "environment exit stdin stdout stderr terminal-input terminal-output terminal-stdin terminal-stdout "
    "terminal-stderr",
    "clocks": "monotonic-clock wall-clock",
    "filesystem": "preopens types",
    "http": "outgoing-handler types",
    "io": "error poll streams",
    "random": "insecure insecure-seed random",
    "sockets": "instance-network ip-name-lookup network tcp tcp-create-socket udp udp-create-socket",
}
INTERFACES = frozenset(f"{package}/{name}" for package, names in _PACKAGES.items() for name in names.split())
_NEEDS = {"clocks/": "clock", "cli/environment": "environment", "filesystem/types": "files", "random/": "random"}
_RELEASE = re.compile(r"wasi:([a-z/-]+)@0\.2\.[0-9]+")
_BUILD_FOR_RELEASE = "build it for a release of WASI 0.2, such as the target wasm32-wasip2 of Rust and C"


def interface_of(name: str) -> str:
    """Return `cli/run` for `wasi:cli/run@0.2.3`, and an empty string for a name outside WASI 0.2."""
    match = _RELEASE.fullmatch(name)
    return match[1] if match else ""


def need_of(interface: str) -> str:
    """Return the capability, such as `clock`, that some functions of `interface` need, or an empty string."""
    return next((need for prefix, need in _NEEDS.items() if interface.startswith(prefix)), "")


def run_export(outline: Outline) -> str:
    """Return the name under which the component exports wasi:cli/run. Raises MissingEntry."""
    for name in outline.exports:
        if interface_of(name) == RUN:
            return name
    fix = "build it as a command, for the world wasi:cli/command"
    if any(name.startswith(f"wasi:{RUN}") for name in outline.exports):
        fix = _BUILD_FOR_RELEASE
    elif not outline.exports:  # exports come last, so a file that ends between two sections has none
        fix += ", or copy it again if it was cut short"
    shown = ", ".join(ascii(name[:60]) for name in list(outline.exports)[:3]) or "nothing"
    raise MissingEntry(
        f"the component is not a command of WASI 0.2: it exports {shown}, and not wasi:{RUN}@0.2",
        field="module",
        fix=fix,
    )


def check_command(outline: Outline) -> None:
    """Raise a UserError unless the component is a command that imports only what a job has."""
    run_export(outline)
    for item in outline.imports:
        if interface_of(item.module) in INTERFACES:
            continue
        fix = "compose it with a component that exports this, or build it without the import"
        if item.module.removeprefix("wasi:").partition("@")[0] in INTERFACES or "@0.3." in item.module:
            fix = _BUILD_FOR_RELEASE
        raise ForbiddenImport(
            f"the component imports {item.module[:80]!a}, but a job has only the interfaces of a WASI 0.2 command",
            field="module",
            fix=fix,
        )
