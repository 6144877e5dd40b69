"""The configuration of one process, from `config.json` in its folder. The names of fields end with their units.

QUORATE_HOME/
  format                    the number of this layout, and the release that wrote it
  network.cbor              the genesis; its digest is the network id
  authority.pem             the certificate of the desk that admitted this machine, or with authority.key of its own
  client/                   the user's identity key and vault (client-2/ ... of further users)
  node/                     the requester's node, or the only process of a machine that has joined
  sequencer/  provider-1/   one folder for each further process: keys, certificate, store, blobs, log, door.sock
  artefacts/ artefact.key   the machine code that the providers have compiled, and the key that authenticates it
  warm/                     the sockets of the processes that keep the commands for jobs loaded
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Literal, TypeVar

import msgspec

from quorate.errors import ContradictoryOptions, InvalidField, NoNetwork, PathTooLong, UnreadableFile
from quorate.files.saved_text import read_text
from quorate.home.home_format import format_of, require_usable
from quorate.home.paths import home_path, spans_machines
from quorate.model.network import Genesis, read_genesis
from quorate.model.nodes.addresses import LinkKind
from quorate.model.offer import DeviceClass
from quorate.model.units import MIB, Count

SOCKET_PATH_BYTES_MAX = 107
"""`sun_path` holds 108 bytes on Linux, the last one zero."""
BASE_MICRO, MEGA_FUEL_MICRO = 100, 10
HOSTING_MICRO = 25, 5, 20
"""The usual prices of a run and of a million of fuel, for programs and for functions."""
SETTINGS_BYTES_MAX = 1 << 20
_T = TypeVar("_T")
HANDOVER_CONSENT = "handover.consent"
"""A sequencer hands over only while this file is in its directory. It is separate from the settings, because a
withdrawal that comes too late must leave the validator what it needs."""
CONTINUE_CONSENT = "continue.consent"
"""A waiting sequencer that finds this file in its directory removes it, and stops waiting for its keepers."""
CONSENT_S = 5
RECOVERY_WRITTEN = "recovery.written"
REPLACED = "replaced"
"""With this file in the sequencer's directory, no process of the home runs: another machine has their keys."""
BUCKET_KEY = "bucket.key"
BUCKET_REGION = "us-east-1"
API_URL = "door.url"
GATEWAY_PORT = 7272
GATEWAY_SOCKET = "gate.sock"


class TcpListener(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An API listener at HOST:PORT, or none if `address` is empty. `certificate` and `key` are paths. Pages of
    `origins` may use it from a browser."""

    address: str = ""
    certificate: str = ""
    key: str = ""
    origins: tuple[str, ...] = ()


class NodeConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The settings of one process. Other paths follow from `home` and `name`. A `stated_` figure offers less than is
    measured; 0 offers all. The pool keeps `warm_workers` and grows to `slots`.
    `contract_engine` runs bytecode contracts; restart the process after changing it.
    `providers_here` is how many providers share the memory and the disk of this machine. One guest may have the whole
    share of its provider, and at most `guest_memory_bytes_max`. If less than `free_bytes_min` bytes are free on its
    disk, the node takes no new work, because running work needs the rest. The node keeps everything for at least
    `keep_days`, also what it would remove earlier. All data sets together take at most `data_bytes_max`. A new home
    sets both caps so high that only the machine limits memory and data sets."""

    roles: tuple[str, ...]
    """Names from `ROLES` in `node/wiring.py`."""
    name: str
    home: str
    listen: str
    """Empty for a node that only dials out, as behind NAT."""
    connect: tuple[str, ...]
    links: tuple[LinkKind, ...] = ("tls",)
    """It listens for each of these, and dials with the first."""
    hub: bool = False
    """Whether this node carries the messages of others, in a network with hubs. There, only hubs listen."""
    desk: str = ""
    """HOST:PORT of the authority's admission endpoint, where certificates are renewed. Invitations name it."""
    desk_listen: str = ""
    """Where the authority opens its admission endpoint, if that differs from `desk`, as behind a forwarded port."""
    one_port: bool = False
    """Whether other machines reach this hub through the port of `desk`, and are not told of `listen`."""
    listen_is_chosen: bool = False
    """Whether a joined node chooses `listen` itself, by the rules of `chosen_address.py`."""
    region: str = "local"
    device_class: DeviceClass = "Gateway"
    device_profile: str = ""
    """A name from `model/nodes/device_profiles.py`, or empty."""
    yield_to: Literal["all", "desktop"] | msgspec.UnsetType = msgspec.UNSET
    """Jobs get only the processor time that these programs leave. It is saved only if set, for earlier releases."""
    slots: int = 2
    warm_workers: Annotated[int, msgspec.Meta(ge=1)] = 1
    providers_here: int = 1
    guest_memory_bytes_max: Count = 4096 * MIB
    contract_engine: Literal["machine", "translation"] = "machine"
    stated_cpu_cores: Count = 0
    stated_storage_bytes: Count = 0
    stated_bandwidth_bytes_per_s: Count = 0
    base_micro: int = BASE_MICRO
    per_mega_fuel_micro: int = MEGA_FUEL_MICRO
    attempt_micro: int = 20
    prove_micro: tuple[Count, ...] = (1_000, 2_000, 6_000, 20_000, 80_000)
    """The price of a proof of 2^10, 2^12, 2^14, 2^16 and 2^18 rows. Without them, a provider makes no proofs."""
    tier_per_mille: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)] = 1000
    """A job on shares, or of another named privacy tier, costs so many thousandths of these prices."""
    hosting_micro: tuple[Count, Count, Count] = HOSTING_MICRO
    """What a seat in a service costs: a minute with a message, 10^9 of fuel, and a mebibyte for a day."""
    uptime_per_mille: Annotated[int, msgspec.Meta(ge=0, le=1000)] = 0
    """In how many thousandths of all hours a provider promises to be there. Further missed hours cost it."""
    free_bytes_min: Count = 64 * MIB
    data_bytes_max: Count = 128 * 1024 * MIB
    keep_days: Count = 0
    containers: bool = False
    """Whether a provider runs containers. Only its kernel stands between them and the machine."""
    runs_jobs: bool = False
    """Whether a requester's node runs the jobs of its owner itself. One with the provider's role always does."""
    sim_enclave: bool = False
    """Whether a provider offers a SIMULATED enclave, which protects nothing from its operator."""
    hardware_enclave: str = ""
    """If not empty, a provider offers its SEV-SNP or TDX guest as an enclave. This folder has the vendor's files."""
    engine_listen: str = ""
    """HOST:PORT at which the CometBFT of a validator hears those of the others."""
    engine_program: str = ""
    """Where `cometbft` was found. A service has another PATH than the shell in which the machine joined."""
    bucket: str = ""
    """Where copies of the blobs go. The file `bucket.key` has the id of a key and its secret, on two lines."""
    bucket_region: str = BUCKET_REGION
    ray: str = ""
    """HOST:PORT of the Ray cluster on which a provider runs its guests."""
    door: TcpListener = TcpListener()
    gateway_port: Annotated[int, msgspec.Meta(ge=0, le=65_535)] = GATEWAY_PORT
    """Where the node shows services on 127.0.0.1, once it is asked to. 0 takes a free port."""
    wire_log: bool = False

    @property
    def folder(self) -> Path:
        return Path(self.home) / self.name


def home_folder(given: str = "") -> Path:
    """QUORATE_HOME, or the XDG data folder. Raises OtherVersion if this release cannot use it as it is."""
    require_usable(home := Path(home_path(given)))
    return home


def home_of_any_age() -> Path:
    """For the commands that stop or migrate a home of release 0.1.0. A newer one still raises OtherVersion."""
    format_of(home := Path(home_path()))
    return home


def require_enclave_server(device_class: str, roles: Sequence[str], *, is_mixed: bool) -> None:
    if is_mixed or "provider" not in roles or device_class != "Inference":
        fix = "use --device-class Inference, without --sim-enclave, --ray and --profile"
        raise ContradictoryOptions(
            "only a provider of device class Inference, without a simulated enclave, Ray or a profile, can offer a "
            "hardware enclave",
            field="hardware-enclave",
            fix=fix,
        )


def load_config(path: Path) -> NodeConfig:
    local = "correct the file, or delete it so that quorate localnet up writes a new one"
    return read_settings(
        path, NodeConfig, "config", "correct the file" if spans_machines(str(path.parent.parent)) else local
    )


def read_settings(path: Path, kind: type[_T], field: str, fix: str = "correct the file") -> _T:
    """A JSON file of the home that its owner may have edited. Raises InvalidField or TooLarge."""
    try:
        return msgspec.json.decode(read_text(path, field, SETTINGS_BYTES_MAX, fix), type=kind)
    except UnreadableFile as fault:
        raise InvalidField(fault.message, field=field, fix=fix) from None
    except (msgspec.MsgspecError, RecursionError) as fault:
        raise InvalidField(f"{path}: {fault}", field=field, fix=fix) from None


def api_url(folder: Path) -> str:
    """Where the process of this folder has answered on TCP since its last start. Empty if nowhere."""
    try:
        return (folder / API_URL).read_text(errors="replace").strip()
    except OSError:
        return ""


def load_genesis(home: Path) -> Genesis:
    """The genesis of the network under `home`. Raises NoNetwork if there is none, and OtherVersion if it has another
    version of the protocol, or the home another format."""
    require_usable(home)
    try:
        data = (home / "network.cbor").read_bytes()
    except OSError:
        fix = "run quorate localnet up, or quorate node join INVITATION"
        if os.path.exists(home / "node" / "tls.key") and not os.path.exists(home / "authority.key"):
            fix = "run the same quorate node join command again, because the join did not finish"
        elif os.path.exists(home / "node" / "founding.card"):
            fix = "run quorate network found with the cards of all founders"
        raise NoNetwork(f"there is no network under {home}", field="QUORATE_HOME", fix=fix) from None
    return read_genesis(data)


def check_socket_path(path: Path) -> None:
    """Raises PathTooLong if the operating system would refuse the path or cut it off."""
    size = len(os.fsencode(path))
    if size > SOCKET_PATH_BYTES_MAX:
        raise PathTooLong(
            f"the socket path {path} is too long ({size} bytes)",
            field="QUORATE_HOME",
            limit=f"{SOCKET_PATH_BYTES_MAX} bytes for a socket",
            fix="set QUORATE_HOME to a shorter path",
        )
