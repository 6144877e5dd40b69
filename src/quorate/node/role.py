"""A role is one task of a node, for example to run the jobs of users or to order the ledger. A node may have several.

To add a role, write a subclass of `Role` in `node/roles/` and name it in `node/wiring.py`. A role gets its node when it
is made. It keeps its machines with `Machines`, sets its clocks with `node.alarm`, and posts transactions with
`node.transactions`. It overrides only the methods below that it needs.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import ClassVar, NamedTuple, TypeAlias

from quorate.messaging.envelopes import Message
from quorate.model.networks.node_departure import Obligations
from quorate.model.nodes.node_problems import NodeProblem
from quorate.model.serialization.codec import Value
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.transaction import Answer
from quorate.model.units import Digest, NodeId
from quorate.node.loop.loop_turn import Turn

MessageHandler: TypeAlias = Callable[[Message, Turn], None]


class RoleCondition(NamedTuple):
    """What one role adds to the `NodeView`. `height` is that of the newest block that it has applied."""

    waits_for: str = ""
    jobs_open: int = 0
    capabilities: tuple[str, ...] = ()
    offers: int = 0
    offers_missing: int = 0
    height: int = 0


class Role:
    """If a method raises an error, the node undoes everything that it did, writes a line in its log, and goes on."""

    name: ClassVar[str] = ""
    gives_way: ClassVar[bool] = False
    """Whether other tasks may run between two messages of a turn (`node/loop/loop_pacing.py`)."""

    def message_handlers(self) -> Mapping[type[Value], MessageHandler]:
        """The messages that this role reads, and what reads them. Several roles may read the same kind of message."""
        return {}

    def on_inline_blob(self, sender: NodeId, data: bytes) -> None:
        """Called for each small blob that arrived with messages."""

    def may_download(self, peer: NodeId, digest: Digest) -> bool:
        """Whether `peer` may download this blob or data set. It may if one role of the node says so."""
        return False

    def on_peer_connected(self, peer: NodeId, turn: Turn) -> None:
        """Called when a peer has appeared. A node also meets itself, once, if it has several roles."""

    def on_members_changed(self, turn: Turn) -> None:
        """Called when somebody may have joined or been removed. `node.members` says who is there now."""

    def on_peer_departed(self, peer: NodeId, turn: Turn) -> None:
        """Called when a peer has said goodbye."""

    def on_turn_end(self, turn: Turn) -> None:
        """Called after everything that had arrived was handled."""

    def list_awaiting_peers(self) -> frozenset[NodeId]:
        """The peers that need a sign of life every second, because they would otherwise think that this node is
        dead."""
        return frozenset()

    def on_disk_space_changed(self, turn: Turn) -> None:
        """Called when the disk gets too full for new work, and when it has room again."""

    def list_retractions(self) -> Sequence[Value]:
        """Transactions that take back what this role has promised. They are posted again and again while a save waits
        for room, because until then no turn can post anything."""
        return ()

    def on_drain_state_changed(self, turn: Turn) -> None:
        """Called when the node stops serving, and when it starts again (`node/drain_state.py`)."""

    def wind_up(self, found: Obligations, turn: Turn) -> None:
        """Called with what the ledger still binds this node to, again and again, while the node does not serve."""

    def count_active_jobs(self) -> int:
        """How many jobs keep this role from leaving, whether the ledger knows them or not."""
        return 0

    def condition(self) -> RoleCondition:
        """What this role does and lacks, for `quorate node status`."""
        return RoleCondition()

    def list_problems(self) -> Sequence[NodeProblem]:
        """Return what is wrong with this role, apart from what its `condition` waits for."""
        return ()

    # The ledger

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        """Called with the ledger's answer to a transaction that this role has posted for `key`."""

    def on_statement_signed(self, key: bytes, beside: Signed) -> None:
        """Called with a statement that was signed together with a transaction that this role has posted for `key`."""

    def on_stake_added(self, turn: Turn) -> None:
        """Called when the owner has added to a stake of this node that was less than one bond."""

    def on_ledger_event(self, event: bytes, proven: Proven, turn: Turn) -> None:
        """Called with a ledger event that concerns this node. Its proof has been checked."""

    # Start and end

    async def open(self) -> None:
        """Called before the node talks to anybody."""

    def restore(self, turn: Turn) -> None:
        """Called in the first turn, before the saved machines continue. An error here ends the node."""

    async def close(self) -> None:
        """Called after the last turn, while the store is still open."""
