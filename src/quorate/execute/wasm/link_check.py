"""Checks whether the modules of a program fit together. It reads their outlines and runs nothing.

A module names another one by its content: the module name of the import is `blake3:` and the digest of the other
module's bytes, in 64 digits (0-9a-f). A dependency may import from further ones in the same way, and nothing else. Only
functions can be imported. Memories, tables and globals stay private to their module, so that a dependency can read or
change only what it is given.

A program lists all of its dependencies, also indirect ones. Real digests cannot form a cycle. But the list may be wrong
until all bytes have arrived, so it is checked like any other input.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from quorate.errors import DependencyCycle, ForbiddenImport, MissingDependency, UnlinkedImport, UnusedDependency
from quorate.execute.wasm.sections import Import, Outline
from quorate.model.units import DIGEST_BYTES, Digest

PREFIX = "blake3:"
LIBRARY_FUEL = 20_000
IMPORT_FUEL = 5_000
"""The fuel for each further module and for each import from it. It matches their real cost (20 and 4 microseconds; a
microsecond is about a thousand fuel)."""
_DIGITS = frozenset("0123456789abcdef")


def import_name(digest: Digest) -> str:
    """The module name under which a module imports from the one with this digest."""
    return PREFIX + digest.hex()


def dependency_named(module: str) -> Digest | None:
    """The digest in the module name of an import. None for other names. Raises ForbiddenImport if the name begins with
    the prefix but has no valid digest."""
    if not module.startswith(PREFIX):
        return None
    digits = module.removeprefix(PREFIX)
    if len(digits) != 2 * DIGEST_BYTES or not _DIGITS.issuperset(digits):
        raise ForbiddenImport(
            f"the import name {module[:80]!r} does not identify a module",
            field="module",
            limit=f"{PREFIX} and {2 * DIGEST_BYTES} digits of 0-9a-f",
            fix="write the BLAKE3-256 digest of the dependency's bytes",
        )
    return Digest(bytes.fromhex(digits))


def foreign_imports(outline: Outline) -> tuple[Import, ...]:
    """The imports that do not come from a dependency."""
    return tuple(item for item in outline.imports if dependency_named(item.module) is None)


def link_order(root: Digest, outline: Outline, dependencies: Mapping[Digest, Outline]) -> tuple[Digest, ...]:
    """The dependencies in the order in which they are instantiated. Each comes after all modules that it imports from:
    depth first from the root, and in the order of their digests.

    Raises MissingDependency, UnusedDependency, DependencyCycle, UnlinkedImport or ForbiddenImport.
    """
    if root in dependencies:
        raise _cycle((root, root))
    modules = {**dependencies, root: outline}
    order: dict[Digest, None] = {}
    _visit(root, modules, (), order)
    unused = sorted(set(modules) - set(order))
    if unused:
        raise UnusedDependency(
            f"nothing imports from {import_name(unused[0])}, although the job lists that WebAssembly module as a "
            "dependency",
            field="dependencies",
            fix="omit this dependency",
        )
    for importer in order:
        _check_imports(modules[importer], modules, "module" if importer == root else "dependencies")
    return tuple(order)[:-1]


def link_fuel(outline: Outline, dependencies: Iterable[Outline]) -> int:
    """The fuel that linking these modules costs each run."""
    outlines = (outline, *dependencies)
    ties = sum(len(found.imports) - len(foreign_imports(found)) for found in outlines)
    return LIBRARY_FUEL * (len(outlines) - 1) + IMPORT_FUEL * ties


def _visit(at: Digest, modules: Mapping[Digest, Outline], path: tuple[Digest, ...], order: dict[Digest, None]) -> None:
    """Adds `at` to `order`, after everything that it needs. `path` has the modules that led to it."""
    if at in path:
        raise _cycle((*path[path.index(at) :], at))
    if at in order:
        return
    named = {dependency_named(item.module) for item in modules[at].imports} - {None}
    for needed in sorted(digest for digest in named if digest is not None):
        if needed not in modules:
            raise MissingDependency(
                f"the WebAssembly module {import_name(needed)} is imported and not among the dependencies of the job",
                field="dependencies",
                limit=_listed(set(modules) - {(*path, at)[0]}),
                fix="add the module with this digest as a dependency",
            )
        _visit(needed, modules, (*path, at), order)
    order[at] = None


def _listed(given: Iterable[Digest]) -> str:
    """The dependencies that were given, so that the user can find a wrong file."""
    return "given: " + (", ".join(import_name(digest)[:23] for digest in sorted(given)) or "none")


def _cycle(way: tuple[Digest, ...]) -> DependencyCycle:
    shown = " -> ".join(import_name(digest)[:23] for digest in way)
    return DependencyCycle(
        f"a module depends on itself: {shown}", field="dependencies", fix="remove the circular dependency"
    )


def _check_imports(importer: Outline, modules: Mapping[Digest, Outline], field: str) -> None:
    """Checks the imports of a module. A dependency may import only from dependencies. The profile decides what else the
    program itself may import."""
    for item in importer.imports:
        digest = dependency_named(item.module)
        if digest is not None:
            _check_import(item, digest, modules[digest], field)
        elif field == "dependencies":
            raise ForbiddenImport(
                f"a dependency imports {item.module[:80]}.{item.name[:80]}, which is not allowed",
                field=field,
                limit="imports from other dependencies",
                fix="build it without this import, or pass the value as an argument",
            )


def _check_import(item: Import, digest: Digest, exporter: Outline, field: str) -> None:
    name = item.name[:80]
    if item.signature is None:
        raise ForbiddenImport(
            f"a {item.kind} is imported from a dependency: {name!r}; only functions can be imported",
            field=field,
            limit="functions",
            fix="export functions that read and change it",
        )
    exported = exporter.function_named(item.name)
    if exported is None:
        functions = [name for name, (kind, _) in exporter.exports.items() if kind == "func"]
        shown = ", ".join(name[:40] for name in functions[:5]) or "no functions"
        raise UnlinkedImport(
            f"{import_name(digest)[:23]} does not export a function {name!r}", field=field, fix=f"it exports {shown}"
        )
    if item.name in exporter.unlinkable:
        raise UnlinkedImport(
            f"{name} of {import_name(digest)[:23]} has a type that only that module defines",
            field=field,
            fix="export it with a plain function type",
        )
    if exported != item.signature:
        raise UnlinkedImport(
            f"{name} of {import_name(digest)[:23]} is imported as {item.signature}, which is not its type",
            field=field,
            limit=str(exported),
            fix="import it with the type it has",
        )
