"""A role is one task of a node, for example to run the jobs of users or to order the ledger. A node may have several.

To add a role, subclass `Role` in `node/roles/` and register it in `node/wiring.py`. A role is constructed with its
node. It keeps its state machines in `Machines`, sets timers with `node.alarm`, and posts transactions with
`node.transactions`. It overrides only the methods that it needs. A *turn* is one iteration of the node's loop.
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
    """What one role adds to the `NodeView`. `height` is the newest block that the role has applied."""

    waits_for: str = ""
    jobs_open: int = 0
    capabilities: tuple[str, ...] = ()
    offers: int = 0
    offers_missing: int = 0
    height: int = 0


class Role:
    """The base class of roles. If a hook raises an error, the node undoes the hook's changes, logs it, and goes on."""

    name: ClassVar[str] = ""
    gives_way: ClassVar[bool] = False
    """Whether other tasks may run between two messages of a turn (`node/loop/loop_pacing.py`)."""

    def message_handlers(self) -> Mapping[type[Value], MessageHandler]:
        """Return a handler for each type of message that this role reads. Several roles may read the same type."""
        return {}

    def on_inline_blob(self, sender: NodeId, data: bytes) -> None:
        """Called for each small blob that arrived with messages."""

    def may_download(self, peer: NodeId, digest: Digest) -> bool:
        """Return whether `peer` may download this blob or data set. One role's permission is enough."""
        return False

    def on_peer_connected(self, peer: NodeId, turn: Turn) -> None:
        """Called when a peer has connected. A node with several roles also gets one call for itself."""

    def on_members_changed(self, turn: Turn) -> None:
        """Called when a member may have joined or been removed. `node.members` has the current members."""

    def on_peer_departed(self, peer: NodeId, turn: Turn) -> None:
        """Called when a peer has announced that it is shutting down."""

    def on_turn_end(self, turn: Turn) -> None:
        """Called after everything that had arrived was handled."""

    def list_awaiting_peers(self) -> frozenset[NodeId]:
        """Return the peers that need a heartbeat every second, because they would otherwise consider this node dead."""
        return frozenset()

    def on_disk_space_changed(self, turn: Turn) -> None:
        """Called when the disk gets too full for new work, and when it has room again."""

    def list_retractions(self) -> Sequence[Value]:
        """Return transactions that withdraw this role's promises. The node sends them repeatedly while a save waits for
        disk space, because no turn can post anything until then."""
        return ()

    def on_drain_state_changed(self, turn: Turn) -> None:
        """Called when the node stops serving, and when it starts again (`node/drain_state.py`)."""

    def wind_up(self, found: Obligations, turn: Turn) -> None:
        """Called repeatedly while the node is not serving, with its open obligations, which the role should close."""

    def count_active_jobs(self) -> int:
        """Return how many jobs keep this role from leaving, whether or not they are on the ledger."""
        return 0

    def condition(self) -> RoleCondition:
        """Return this role's status, for `quorate node status`."""
        return RoleCondition()

    def list_problems(self) -> Sequence[NodeProblem]:
        """Return what is wrong with this role, apart from what its `condition` waits for."""
        return ()

    # The ledger

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        """Called with the ledger's response to a transaction that this role has posted for `key`."""

    def on_statement_signed(self, key: bytes, beside: Signed) -> None:
        """Called with a statement that was signed together with a transaction that this role has posted for `key`."""

    def on_stake_added(self, turn: Turn) -> None:
        """Called when the owner has added to a stake of this node that was less than one bond."""

    def on_ledger_event(self, event: bytes, proven: Proven, turn: Turn) -> None:
        """Called with a ledger event that concerns this node. Its proof has been checked."""

    # Startup and shutdown

    async def open(self) -> None:
        """Called before the node's transport starts."""

    def restore(self, turn: Turn) -> None:
        """Called in the first turn, before the saved state machines resume. An error here stops the node."""

    async def close(self) -> None:
        """Called after the last turn, while the store is still open."""
