"""Runs the startup work of job commands once, in the warm process that forks for each command. Forks load the rest.

Nothing here may read a key, generate a secret, start a thread or keep a descriptor open: every fork would inherit it.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from importlib import import_module

from quorate.cli import products
from quorate.cli.command_tree import OPTIONS, app
from quorate.cli.options.option_cache import PreparedApp

EMPTY_MODULE = b"\0asm\1\0\0\0"
LATE_IMPORTS = (
    "concurrent.futures.thread",
    "cryptography.hazmat.backends.openssl.backend",
    "cryptography.hazmat.primitives.kdf.hkdf",
    "quorate.cli.jobs.mode_choice",
    "quorate.cli.jobs.project_run",
    "quorate.cli.named_options",
    "quorate.cli.publish",
    "quorate.cli.rerun",
    "quorate.cli.jobs.script_arguments",
    "quorate.client.payments.channels",
    "quorate.client.client",
    "quorate.client.drafting.contract_calls",
    "quorate.scripts.languages.python.declared_options",
    "quorate.scripts.steps.locking",
    "quorate.client.drafting.toolchains",
    "quorate.client.transport.live_log",
    "quorate.client.transport.package_download",
    "quorate.client.policies",
    "quorate.client.payments.reservations",
    "quorate.execute.native.install",
    "quorate.execute.native.selftest",
    "rich.progress",
)
"""Modules that commands import lazily."""


def preload_shares() -> list[Callable[[], object]]:
    """Preload the code for jobs on secret shares. If its optional dependencies are missing, each fork reports that."""

    os.environ["OPENBLAS_NUM_THREADS"] = "1"  # numpy would start threads
    os.environ["JE_ARROW_MALLOC_CONF"] = "background_thread:false"  # and so would pyarrow
    try:
        for name in (*products.PRELOADED_WITH_NUMPY, "quorate.mpc.dealer", "encodings.utf_8_sig"):
            import_module(name)
    except ImportError:
        return []
    commands = (app["shares"][name] for name in app["shares"] if not name.startswith("-"))
    return [partial(command.prepare, OPTIONS) for command in commands if isinstance(command, PreparedApp)]


def preload() -> list[Callable[[], object]]:
    """Import the code. Return optional warm-up tasks, which speed up forks but need not precede the first command."""
    from quorate.api.http_forms import form_of
    from quorate.client.drafting.wasm_programs import outline_of
    from quorate.crypto import ristretto
    from quorate.execute.native.editions import EDITIONS
    from quorate.execute.runtimes.published import published
    from quorate.execute.starter_packing import packed_sources
    from quorate.model.payments.money import AccountView
    from quorate.model.responses.views import Ids, JobList, JobView, LiveView, NetworkView, Quote
    from quorate.model.serialization.codec import Value, prepare
    from quorate.scripts.languages.python.file_calls import uses_of
    from quorate.scripts.languages.python.starter import Start, starter_file
    from quorate.scripts.request import RunRequest
    from quorate.scripts.settings.host_settings import world_parts

    for name in LATE_IMPORTS:
        import_module(name)
    products.job_senders()
    ristretto.library()
    outline_of(EMPTY_MODULE, "program")  # creates the engine that validates programs
    commands = (app[name] for name in ("run", "submit", "quote"))
    options = [partial(command.prepare, OPTIONS) for command in commands if isinstance(command, PreparedApp)]
    views = [partial(form_of, kind) for kind in (AccountView, Ids, JobList, JobView, LiveView, NetworkView, Quote)]
    return [
        *options,
        published,
        # These three calls compile their regular expressions. With an empty, public script they read no user data.
        partial(starter_file, Start("", ()), {}, {}, ()),
        partial(world_parts, RunRequest(program="", public=True), b"", ()),
        partial(uses_of, "csv.reader", [""], {}),
        partial(packed_sources, True),
        *(edition.entry for edition in EDITIONS),
        *views,
        *(partial(prepare, kind) for kind in Value.__subclasses__()),
    ]
