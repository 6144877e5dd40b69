"""Keeps the import paths of earlier releases working after their code has moved.

To move a public module, add its old path to `FORWARDED`, and run `make docs`. That writes its stub into
`quorate-stubs/`, because type checkers cannot see a module that exists only at run time.
"""

from __future__ import annotations

from importlib.abc import InspectLoader
from importlib.machinery import ModuleSpec
from pathlib import Path

FORWARDED = {
    "audit.personal": (
        "products.clauses.audit.data_subject_rights",
        "AccessExport Consents DataUsed access_export copies_of said_deleted_ms word_of_deletion",
    ),
    "clauses.cover": (
        "products.clauses.rules.cover",
        "CoverState CoverTerms Payout event_key first_state office_choice payout_of program_of steps_behind "
        "steps_deciding terms_of",
    ),
    "client.anonymous": (
        "products.anonymity.client.anonymous",
        "AnonymousClient aconnect_anonymously client_of_job paid_identity require_nameless",
    ),
    "client.credentials.cabinet": ("client.credentials.store", "Cabinet=CredentialStore"),
    "client.exports": ("products.clauses.client.exports", "verify_case"),
    "client.joining": ("client.teams.tenant_join", "ask_to_join join_tenant"),
    "client.services.packing": ("products.services.client.release_builder", "PackOptions PackedRelease packed"),
    "client.services.wishes": (
        "products.services.client.hosting_options",
        "HostingWish Serving checked_request require_service_name",
    ),
    "execute.bytecode.compiler.program": ("language.compiler.program", "Compiled=CompiledContract compile_contract"),
    "execute.bytecode.engines": ("execute.contracts.engines", "Engine=CallEngine machine_engine"),
    "execute.bytecode.host": ("language.host", "Call Context"),
    "execute.bytecode.reference": ("language.reference", "run"),
    "execute.bytecode.replica": ("execute.contracts.replica", "Refused Replica account"),
    "execute.bytecode.state": ("language.state", "State=ContractState"),
    "execute.bytecode.verify": ("language.verify", "load"),
    "node.site.backup": (
        "node.deployment.backup",
        "Backup kept_apart lacks_of rehearse_restore restore_backup stage_restore write_backup",
    ),
    # A running supervisor of release 0.2.0 starts these two with `python -m`.
    "agent.process": ("products.clauses.agent.process", "main"),
    "doors.process": ("api.node_process", "main"),
    # So does a running provider of release 0.6.1 with this one.
    "execute.warm_workers.lane_supervisor": ("execute.warm_workers.template_supervisor", "main"),
}
"""Maps each old path below `quorate` to the current module and its exported names. `OLD=NEW` marks a renamed name."""
DIVIDED = ("model", "client", "publishing")
"""The packages whose modules moved one level down after release 0.6.1. The old paths are not promised for imports, but
a result that a user has pickled names its classes by them."""


def list_exports(path: str) -> dict[str, str]:
    """Return today's name for each name that the old module `path` exports."""
    return {name.partition("=")[0]: name.rpartition("=")[2] for name in FORWARDED[path][1].split()}


def render_module(path: str) -> str:
    """Return the source of the module that forwards the old `path`."""
    exports = list_exports(path)
    names = ", ".join(new if new == old else f"{new} as {old}" for old, new in exports.items())
    return f"from quorate.{FORWARDED[path][0]} import {names}\n__all__ = {list(exports)!r}\n"


def find_spec(name: str) -> ModuleSpec | None:
    """Return how to load a forwarded module, or an empty package above one."""
    path = name.removeprefix("quorate.")
    is_package = any(old.startswith(f"{path}.") for old in FORWARDED)
    if is_package or path in FORWARDED or _find_moved_module(path):
        return ModuleSpec(name, _ForwardingLoader(), is_package=is_package)
    return None


def _find_moved_module(path: str) -> str | None:
    """Return today's path of a module that was directly in one of the `DIVIDED` packages."""
    package, _, module = path.partition(".")
    if package not in DIVIDED or not module.isidentifier():
        return None
    files = list(Path(__file__).with_name(package).glob(f"*/{module}.py"))
    return f"{package}.{files[0].parent.name}.{module}" if len(files) == 1 else None


class _ForwardingLoader(InspectLoader):
    def get_source(self, fullname: str) -> str:
        path = fullname.removeprefix("quorate.")
        if path not in FORWARDED:
            moved = _find_moved_module(path)
            return f"from quorate.{moved} import *\n" if moved else ""
        start = 'if __name__ == "__main__":\n    main()\n' if "main" in list_exports(path) else ""
        return render_module(path) + start
