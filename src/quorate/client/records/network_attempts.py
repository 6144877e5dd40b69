"""Reads a run's network attempts from its record. A job has no network, so every such attempt has failed."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from quorate.client.records.draft_origin import Unsent
from quorate.errors import UnsentFiles
from quorate.files.file_formatting import some

PLAIN_URL = re.compile(r"https?://[\w.:\[\]-]{1,260}([/?][!\"$-~]{0,2000})?", re.ASCII)
"""Matches a URL without a user name, a password or a fragment."""
SEND_DOWNLOAD = "download it beforehand, and let the script read the file"


def list_attempts(texts_of: Callable[[str], list[str]]) -> list[Unsent]:
    """Return a run's attempts to reach the network. `texts_of` returns the record's entries of one kind.

    An attempt is recorded at several levels. Only the most specific is returned: a URL, a host, or else the program
    that tried to open a socket.
    """
    urls = [url for url in texts_of("downloads") if PLAIN_URL.fullmatch(url)]
    authorities = {url.split("/")[2].partition("?")[0].lower() for url in urls}
    named = {re.sub(r":\d*$", "", authority).strip("[]") for authority in authorities}
    hosts = [host[:253] for host in texts_of("hosts") if host.lower() not in named]
    attempts = [Unsent("", url, network="url") for url in urls] + [Unsent("", host, network="host") for host in hosts]
    return attempts or [Unsent("", f"the network from {name[:40]}", network="host") for name in texts_of("sockets")]


def describe_attempts(attempts: Sequence[Unsent]) -> str:
    return f"tried to reach {some([each.source for each in attempts])}, but a job has no network"


def unreached_error(script: str, attempts: Sequence[Unsent], fix: str) -> UnsentFiles:
    return UnsentFiles(f"{script} {describe_attempts(attempts)}", fix=fix)


def stored_result_error(script: str, attempts: Sequence[Unsent], acceptance: str) -> UnsentFiles:
    """Return the error for a job that cannot be run again from here. `acceptance` says how to take its result."""
    is_plain = any(each.network == "url" for each in attempts)
    fix = "start it again with quorate run --fetch" if is_plain else SEND_DOWNLOAD
    return unreached_error(script, attempts, f"{fix}, or {acceptance}")
