"""Finds the API address of a user's node: the address in `door.json` beside the keys, or else the local socket."""

from __future__ import annotations

from pathlib import Path

from quorate.client.keys.keyring import USER, keyring_of
from quorate.client.transport.api_client import ApiClient, SignInKey
from quorate.crypto.digests import value_digest
from quorate.errors import InvalidField, NoNetwork
from quorate.home.config import load_genesis, read_settings
from quorate.home.paths import API_SOCKET, is_of_tenant
from quorate.model.users.access import DoorAddress

ADDRESS_FILE = "door.json"  # holds a `DoorAddress`: the address of a node's API, and how to verify its certificate


def address_in(folder: Path) -> DoorAddress | None:
    path = folder / ADDRESS_FILE
    try:
        path.stat()
    except (FileNotFoundError, NotADirectoryError):
        return None
    except OSError as error:
        raise InvalidField(f"{path}: {error}", field="door", fix="correct the file") from None
    return read_settings(path, DoorAddress, "door")


def api_client_of_process(home: Path, name: str) -> ApiClient:
    names = sorted(path.parent.name for path in home.glob("*/config.json"))
    if name not in names:
        raise InvalidField(
            f"there is no process {name[:40]!r} in this home directory (QUORATE_HOME) to connect to",
            field="of",
            limit=", ".join(names),
            fix="choose one of these processes",
        )
    return ApiClient(home / name / Path(API_SOCKET).name)


def api_client_for(home: Path, user: str = USER) -> ApiClient:
    keyring = keyring_of(home, user)
    if (address := address_in(keyring.folder)) is None:
        if is_of_tenant(str(home)):
            name = keyring.folder.name
            raise NoNetwork(
                f"the pseudonym {name} has not joined a tenant",
                field="as",
                fix=f"run quorate tenant join INVITATION --as {name}",
            )
        return ApiClient(home / API_SOCKET)
    return ApiClient(
        address, SignInKey(keyring.identity(), value_digest(load_genesis(home)), address.node, address.url)
    )
