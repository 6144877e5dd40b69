"""Checks from their outlines (parsed declarations) whether the modules of a program can be linked. It runs nothing.

A module refers to another by content: the import's module name is `blake3:` followed by the digest of the other
module's bytes, in 64 hex digits. A dependency may import only from further dependencies, in the same way. Only
functions can be imported. Memories, tables and globals stay private, so a dependency sees only what is passed to it.

A program lists all of its dependencies, including indirect ones. Real digests cannot form a cycle, but the list is
unverified until all bytes have arrived, so it is validated like any other input.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from quorate.errors import DependencyCycle, ForbiddenImport, MissingDependency, UnlinkedImport, UnusedDependency
from quorate.execute.wasm.sections import Import, Outline
from quorate.model.units import DIGEST_BYTES, Digest

PREFIX = "blake3:"
LIBRARY_FUEL = 20_000  # the cost of linking each dependency
IMPORT_FUEL = 5_000
"""The fuel for linking a dependency (20 microseconds) and one import from it (4). A microsecond is about 1,000 fuel."""
_DIGITS = frozenset("0123456789abcdef")


def import_name(digest: Digest) -> str:
    """Return the module name under which other modules import from the module with this digest."""
    return PREFIX + digest.hex()


def dependency_named(module: str) -> Digest | None:
    """Return the digest in an import's module name, or None. Raises ForbiddenImport if the digest is malformed."""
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
    """Return the imports that do not come from a dependency."""
    return tuple(item for item in outline.imports if dependency_named(item.module) is None)


def link_order(root: Digest, outline: Outline, dependencies: Mapping[Digest, Outline]) -> tuple[Digest, ...]:
    """Return the dependencies in instantiation order, in which each follows all modules that it imports from. The order
    is depth first from the root, with siblings sorted by digest.

    Raises MissingDependency, UnusedDependency, DependencyCycle, UnlinkedImport or ForbiddenImport.
    """
    if root in dependencies:
        raise _make_cycle_error((root, root))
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
    """Return the fuel that each run pays for linking these modules."""
    outlines = (outline, *dependencies)
    import_count = sum(len(found.imports) - len(foreign_imports(found)) for found in outlines)
    return LIBRARY_FUEL * (len(outlines) - 1) + IMPORT_FUEL * import_count


def _visit(at: Digest, modules: Mapping[Digest, Outline], path: tuple[Digest, ...], order: dict[Digest, None]) -> None:
    """Add the module `at` to `order`, after all of its dependencies. `path` holds the modules that led to it."""
    if at in path:
        raise _make_cycle_error((*path[path.index(at) :], at))
    if at in order:
        return
    named = {dependency_named(item.module) for item in modules[at].imports} - {None}
    for needed in sorted(digest for digest in named if digest is not None):
        if needed not in modules:
            raise MissingDependency(
                f"the WebAssembly module {import_name(needed)} is imported and not among the dependencies of the job",
                field="dependencies",
                limit=_format_given(set(modules) - {(*path, at)[0]}),
                fix="add the module with this digest as a dependency",
            )
        _visit(needed, modules, (*path, at), order)
    order[at] = None


def _format_given(given: Iterable[Digest]) -> str:
    """Format the supplied dependencies for an error, so that the user can spot a wrong file."""
    return "given: " + (", ".join(import_name(digest)[:23] for digest in sorted(given)) or "none")


def _make_cycle_error(path: tuple[Digest, ...]) -> DependencyCycle:
    shown = " -> ".join(import_name(digest)[:23] for digest in path)
    return DependencyCycle(
        f"a module depends on itself: {shown}", field="dependencies", fix="remove the circular dependency"
    )


def _check_imports(importer: Outline, modules: Mapping[Digest, Outline], field: str) -> None:
    """Check a module's imports. A dependency may import only from dependencies. For the main module, the profile
    decides which other imports are allowed."""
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
