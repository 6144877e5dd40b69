"""The path of QUORATE_HOME. Every command asks this before it loads anything else, so this file imports only `os`."""

from __future__ import annotations

import os

DOOR = "node/door.sock"
"""The socket of the user's node under QUORATE_HOME."""
FIRST_JOBS = "node/release-0.1.0"
"""The finished jobs of a home that came from that release (`legacy/archive.py`)."""
WARM = "warm"
"""The folder under QUORATE_HOME with the sockets and records of warm processes (`cli/warm/`)."""
AGENTS, MAIN_AGENT, AGENT_SOCKET = "agents", "main", "agent.sock"
"""Each agent has a folder with its socket in `agents`. The node relays to the one named `main`."""
FORMAT, FORMAT_FILE = 3, "format"
"""The number of today's layout, and the file that has it (`home/home_format.py`)."""


def default_home_path() -> str:
    """Return the home directory that commands use without `--home` and QUORATE_HOME."""
    return os.path.join(os.environ.get("XDG_DATA_HOME") or os.path.expanduser("~/.local/share"), "quorate")


def home_path(given: str = "") -> str:
    """`given`, else QUORATE_HOME, else the XDG data folder. The path is absolute."""
    path = given or os.environ.get("QUORATE_HOME") or default_home_path()
    if os.path.isabs(path):
        return path
    from quorate.files.tilde import expanded

    if ":/" in path and not os.path.isdir(path):  # releases took a URL as a name, and keys may lie there
        from quorate.files.local_paths import require_local

        require_local(path, "home")
    return os.path.join(os.getcwd(), expanded(path))


def is_local(home: str) -> bool:
    """Whether `quorate localnet up` has made this site: only then do providers have folders of their own."""
    return os.path.isdir(os.path.join(home, "provider-1"))


def spans_machines(home: str) -> bool:
    """Whether `quorate network create` or `quorate node join` has made this site."""
    return os.path.exists(os.path.join(home, "network.cbor")) and not is_local(home)


def has_no_user(home: str) -> bool:
    """Whether this machine has joined in a role that submits no jobs, such as that of a provider."""
    has_node = os.path.exists(os.path.join(home, "node", "config.json"))
    return has_node and spans_machines(home) and not os.path.exists(os.path.join(home, "client"))


def is_of_tenant(home: str) -> bool:
    """Whether `quorate tenant join` has made this home: it has keys and the address of an API, but no node."""
    return os.path.exists(os.path.join(home, "client", "door.json")) and not os.path.isdir(os.path.join(home, "node"))


def start_command(home: object) -> str:
    """The command that starts the site under `home`, for the fix of an error."""
    return "quorate node start" if spans_machines(str(home)) else "quorate localnet up"


def stop_command(home: object) -> str:
    return "quorate node stop" if spans_machines(str(home)) else "quorate localnet down"


def has_todays_format(home: str) -> bool:
    try:
        with open(os.path.join(home, FORMAT_FILE), "rb", buffering=0) as file:
            return file.read(256).startswith(b"format %d\n" % FORMAT)
    except OSError:
        return False


def has_listener(home: str) -> bool:
    """Whether the user's node has opened its API under `home`."""
    return os.path.exists(os.path.join(home, DOOR))
