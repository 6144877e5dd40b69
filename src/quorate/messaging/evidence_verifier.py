"""The verifier of signed statements and ledger events, and its directory of keys. Nodes and clients both use it."""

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
    """The present keys of each account, by its id. Every signature is checked with them. The number of keys is limited:
    new strangers replace the oldest strangers, but never accounts that the ledger named. `fetch` finds saved keys."""

    def __init__(
        self, pinned: Iterable[KeyBundle], fetch: Callable[[NodeId], KeyBundle | None] = lambda signer: None
    ) -> None:
        self._pinned = {node_id(bundle): bundle for bundle in pinned}
        self._known_to_all = set(self._pinned)
        self.admitted: Mapping[NodeId, KeyBundle] = {}
        """The first keys of those who joined after the genesis. Keys from `hold` come before them."""
        self._fetch = fetch
        self._met = FIFOCache[NodeId, KeyBundle](BUNDLES_MAX)
        self._accounts: dict[NodeId, NodeId] = {}
        """The account of each bundle that has replaced another or was replaced, by the digest of the bundle."""

    def hold(self, account: NodeId, bundle: KeyBundle) -> None:
        """Sets the keys of `account`, as the ledger reported them. They replace older ones."""
        check_bundle(bundle)
        self._pinned[account] = bundle

    def replace(self, account: NodeId, former: KeyBundle, bundle: KeyBundle) -> None:
        """Every node hears of a replacement, so these keys need not travel with briefs."""
        self.hold(account, bundle)
        self._known_to_all.add(account)
        self._accounts |= {node_id(former): account, node_id(bundle): account}

    def account_of(self, bundle: KeyBundle) -> NodeId:
        """The account for which these keys sign. Raises WrongKey if they were replaced."""
        account = self._accounts.get(node_id(bundle))
        if account is not None and self[account] != bundle:
            fix = "use the device on which you ran quorate key recover"
            raise WrongKey(f"these keys of account {account.hex()[:16]} have been replaced", field="key", fix=fix)
        return account or node_id(bundle)

    def add_from_client(self, bundle: KeyBundle) -> None:
        """Like `add`, for the keys that a client shows at the API. Raises WrongKey if they were replaced."""
        if not self.is_pinned(self.account_of(bundle)):
            self.add(bundle)

    def add(self, bundle: KeyBundle) -> NodeId:
        """Adds the first keys of an account. They prove themselves, because the id is their digest. An account that the
        ledger named keeps the keys it has."""
        check_bundle(bundle)
        key = node_id(bundle)
        if not self.is_pinned(key):
            self._met.setdefault(key, bundle)
        return key

    def is_pinned(self, key: NodeId) -> bool:
        return key in self._pinned or key in self.admitted

    def is_known_to_all(self, key: NodeId) -> bool:
        """Members and their users are. A node that orders the ledger also holds the keys of other accounts."""
        return key in self._known_to_all or key in self.admitted

    def __getitem__(self, key: NodeId) -> KeyBundle:
        bundle = self._pinned.get(key) or self._met.get(key) or self.admitted.get(key) or self._fetch(key)
        if bundle is None:
            raise KeyError(key)
        return bundle

    def __iter__(self) -> Iterator[NodeId]:
        return iter(dict.fromkeys((*self._pinned, *self.admitted, *self._met)))

    def __len__(self) -> int:
        return sum(1 for _ in self)


class EvidenceVerifier:
    """Verifies on one network."""

    def __init__(self, network: Digest, directory: Directory, stamps: BatchSignatures) -> None:
        self.network = network
        self.directory = directory
        self.stamps = stamps
        self._verifier = Verifier(directory, network)
        self._checkpoints = FIFOCache[tuple[Signed, ...], Checkpoint](CHECKPOINTS_MAX)

    def verify(self, signed: Signed) -> None:
        """Checks the signature of a quoted statement. Raises BadSignature."""
        self._verifier.check_signed(signed, self.stamps.get(signed.stamp))
        self.stamps.proved(signed.stamp)

    def check_proven(self, proven: Proven, validator_history: ValidatorHistory) -> Checkpoint:
        """Returns the checkpoint that proves the event. Raises BadSignature unless the event is in a log that the
        ledger of `validator_history` has signed. Events of one block share a checkpoint, so valid ones are
        remembered."""
        checkpoint = self._checkpoints.get(proven.checkpoints)
        if checkpoint is None:
            checkpoint = agreed_checkpoint(proven.checkpoints, validator_history, self.verify)
            self._checkpoints[proven.checkpoints] = checkpoint
        known = _known(checkpoint.root, checkpoint.size)
        verify_known(known, event_leaf(proven.event), proven.index, checkpoint.size, proven.path)
        return checkpoint


@lru_cache(maxsize=16)
def _known(root: Digest, size: int) -> KnownNodes:
    """The known part of the log under one checkpoint. Its events share most of their paths."""
    return {top(size): root}
