"""A file of learned peer addresses, so that a restarted node finds its peers while the network's first node is down.

The addresses are only hints, because peers are authenticated on connecting. A lost or damaged file is not an error.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping

import msgspec

from quorate.adapters.transport.key_names import node_named
from quorate.adapters.transport.mesh_settings import MeshSettings
from quorate.errors import QuorateError
from quorate.files.private import replace_file
from quorate.model.nodes.addresses import NodeAddress, parse_endpoint
from quorate.model.units import NodeId

_LOG = logging.getLogger(__name__)


class AddressBook:
    def __init__(self, settings: MeshSettings) -> None:
        self._path, self._given = settings.addresses_path, frozenset(settings.connect)
        self._saved: dict[NodeId, NodeAddress] = {}
        self._writing: asyncio.Future[None] | None = None
        self._has_failed = False

    def load(self) -> dict[NodeId, NodeAddress]:
        try:
            if self._path and self._path.exists():
                rows = msgspec.json.decode(self._path.read_bytes(), type=dict[str, str]).items()
                self._saved = {node: parse_endpoint(at, "address") for name, at in rows if (node := node_named(name))}
        except (OSError, ValueError, msgspec.MsgspecError, QuorateError) as error:
            _LOG.warning("%s is ignored: %s", self._path, error)
        return dict(self._saved)

    async def save(self, addresses: Mapping[NodeId, NodeAddress]) -> None:
        """Write the file if the learned addresses changed. Addresses that are already configured are omitted."""
        if self._writing:
            await asyncio.shield(self._writing)
        learned = {node: at for node, at in addresses.items() if not at.is_wildcard and str(at) not in self._given}
        if self._path and learned != self._saved:
            self._writing = asyncio.get_running_loop().run_in_executor(None, self._write, learned)
            await asyncio.shield(self._writing)

    def _write(self, learned: dict[NodeId, NodeAddress]) -> None:
        assert self._path is not None
        try:
            replace_file(self._path, msgspec.json.encode({node.hex(): str(at) for node, at in learned.items()}))
            self._saved = learned
            self._has_failed = False
        except QuorateError as error:
            if not self._has_failed:
                _LOG.warning("the addresses of peers are not saved yet: %s", error)
            self._has_failed = True
