"""Downloads a runtime's package from other machines, through the local node."""

from __future__ import annotations

from pathlib import Path

from quorate.errors import QuorateError
from quorate.home.paths import API_SOCKET, home_path
from quorate.model.units import HOUR_MS


async def from_peers(sha256: bytes, size_bytes: int, target: Path) -> bool:
    """Download a package to `target` (a `PackageSource`). Return False if no node runs here or no peer has it."""
    from quorate.api.endpoints.operations import PackageHash, runtime_package
    from quorate.client.transport.api_client import ApiClient

    try:
        async with ApiClient(Path(home_path(), API_SOCKET)) as api:
            content = await api.ask(runtime_package, PackageHash(sha256.hex()), HOUR_MS)
    except QuorateError:
        return False
    target.write_bytes(content)
    return True
