"""The verifier of signed statements and ledger events, and its directory of keys. Nodes and clients both use it. A
*bundle* here is an account's set of public keys, and a *stamp* is one signature for a batch of statements."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import lru_cache

from cachetools import FIFOCache

from quorate.crypto.batch import Verifier
from quorate.crypto.checkpoints import ValidatorHistory, agreed_checkpoint
from quorate.crypto.merkle import KnownNodes, top, verify_known
from quorate.crypto.signing import check_bundle, node_id
from quorate.errors import WrongKey
from quorate.ledger.storage.event_log import event_leaf
from quorate.messaging.batch_signatures import BatchSignatures
from quorate.model.network import Checkpoint
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import Digest, NodeId

BUNDLES_MAX = 20_000
CHECKPOINTS_MAX = 64


class Directory(Mapping[NodeId, KeyBundle]):
    """The current public keys of each account, by its id, with which every signature is verified.

    Keys from the genesis or the ledger are *pinned*: they are never evicted. Keys that peers merely present are kept in
    a bounded cache, which evicts the oldest. `fetch` loads saved keys.
    """

    def __init__(
        self, pinned: Iterable[KeyBundle], fetch: Callable[[NodeId], KeyBundle | None] = lambda signer: None
    ) -> None:
        self._pinned = {node_id(bundle): bundle for bundle in pinned}
        self._known_to_all = set(self._pinned)
        self.admitted: Mapping[NodeId, KeyBundle] = {}
        """The initial keys of the accounts that joined after the genesis. Keys set by `hold` take precedence."""
        self._fetch = fetch
        self._unpinned = FIFOCache[NodeId, KeyBundle](BUNDLES_MAX)
        self._accounts: dict[NodeId, NodeId] = {}
        """The account of each bundle that has replaced another or was replaced, by the digest of the bundle."""

    def hold(self, account: NodeId, bundle: KeyBundle) -> None:
        """Set the keys of `account` as the ledger reported them, replacing older ones."""
        check_bundle(bundle)
        self._pinned[account] = bundle

    def replace(self, account: NodeId, former: KeyBundle, bundle: KeyBundle) -> None:
        """Record a key replacement. All nodes are notified of it, so the new keys need not be sent along with jobs."""
        self.hold(account, bundle)
        self._known_to_all.add(account)
        self._accounts |= {node_id(former): account, node_id(bundle): account}

    def account_of(self, bundle: KeyBundle) -> NodeId:
        """Return the account for which these keys sign. Raise WrongKey if they were replaced."""
        account = self._accounts.get(node_id(bundle))
        if account is not None and self[account] != bundle:
            fix = "use the device on which you ran quorate key recover"
            raise WrongKey(f"these keys of account {account.hex()[:16]} have been replaced", field="key", fix=fix)
        return account or node_id(bundle)

    def add_from_client(self, bundle: KeyBundle) -> None:
        """Add the keys that a client presents to the API, unless pinned. Raise WrongKey if they were replaced."""
        if not self.is_pinned(self.account_of(bundle)):
            self.add(bundle)

    def add(self, bundle: KeyBundle) -> NodeId:
        """Cache an account's initial keys, whose digest is its id, and return that id. Pinned keys stay unchanged."""
        check_bundle(bundle)
        key = node_id(bundle)
        if not self.is_pinned(key):
            self._unpinned.setdefault(key, bundle)
        return key

    def is_pinned(self, key: NodeId) -> bool:
        return key in self._pinned or key in self.admitted

    def is_known_to_all(self, key: NodeId) -> bool:
        """Return whether every node has these keys, as for members and their users. Ledger nodes also pin others."""
        return key in self._known_to_all or key in self.admitted

    def __getitem__(self, key: NodeId) -> KeyBundle:
        bundle = self._pinned.get(key) or self._unpinned.get(key) or self.admitted.get(key) or self._fetch(key)
        if bundle is None:
            raise KeyError(key)
        return bundle

    def __iter__(self) -> Iterator[NodeId]:
        return iter(dict.fromkeys((*self._pinned, *self.admitted, *self._unpinned)))

    def __len__(self) -> int:
        return sum(1 for _ in self)


class EvidenceVerifier:
    """Verifies signed statements and ledger events of one network."""

    def __init__(self, network: Digest, directory: Directory, stamps: BatchSignatures) -> None:
        self.network = network
        self.directory = directory
        self.stamps = stamps
        self._verifier = Verifier(directory, network)
        self._checkpoints = FIFOCache[tuple[Signed, ...], Checkpoint](CHECKPOINTS_MAX)

    def verify(self, signed: Signed) -> None:
        """Verify the signature of a statement that another message contains. Raise BadSignature if it is invalid."""
        self._verifier.check_signed(signed, self.stamps.get(signed.stamp))
        self.stamps.proved(signed.stamp)

    def check_proven(self, proven: Proven, validator_history: ValidatorHistory) -> Checkpoint:
        """Return the checkpoint that proves the event. Raise BadSignature unless the event is in a log signed according
        to `validator_history`. The events of one block share a checkpoint, so valid checkpoints are cached."""
        checkpoint = self._checkpoints.get(proven.checkpoints)
        if checkpoint is None:
            checkpoint = agreed_checkpoint(proven.checkpoints, validator_history, self.verify)
            self._checkpoints[proven.checkpoints] = checkpoint
        known = _get_known_nodes(checkpoint.root, checkpoint.size)
        verify_known(known, event_leaf(proven.event), proven.index, checkpoint.size, proven.path)
        return checkpoint


@lru_cache(maxsize=16)
def _get_known_nodes(root: Digest, size: int) -> KnownNodes:
    """Return the cache of verified Merkle nodes for one checkpoint, whose events share most of their paths."""
    return {top(size): root}
