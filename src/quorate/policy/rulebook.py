"""The set of policies and emergency orders in force, and the checks that a signed text must pass to be added.

A shadow (trial) version is kept beside the enforced version, so that trying out a policy never disables the old one.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from functools import cached_property

from quorate.errors import BadText, PolicyRefused, StaleText, TooLarge
from quorate.model.responses.policy_views import PolicyView
from quorate.policy.read import ANY_REGION, EmergencyOrder, Policy, policy_warnings, read_order, read_policy
from quorate.texts.authorities import Authorities, require_successor
from quorate.texts.signed import ORDER_TYPE, POLICY_TYPE, Resolver, SignedText, no_resolver, read_signed, signers_of

POLICIES_MAX, ORDERS_MAX = 16, 256
NOBODY = Authorities((), 0)


def content_of(text: SignedText) -> Policy | EmergencyOrder:
    if text.payload_type not in (POLICY_TYPE, ORDER_TYPE):
        raise BadText(
            f"the signed document has the type {text.payload_type!r}, which is not accepted here",
            field="envelope",
            limit="a policy or an order",
        )
    return read_order(text.payload) if text.payload_type == ORDER_TYPE else read_policy(text.payload)


@dataclass(frozen=True, eq=False)
class Rulebook:
    """An immutable set of policies and orders. `texts` holds their signed envelopes by digest, in order of arrival. An
    expired order is kept, so that nobody can replay an older version of it."""

    policies: tuple[Policy, ...] = ()
    orders: tuple[EmergencyOrder, ...] = ()
    texts: dict[str, SignedText] = field(default_factory=dict)

    @classmethod
    def of(cls, texts: Iterable[SignedText]) -> Rulebook:
        """Build a rulebook from texts that were accepted earlier, without checking them again."""
        book = cls()
        for text in texts:
            book = book.taking(text)
        return book

    @classmethod
    def from_bytes(cls, data: bytes) -> Rulebook:
        return cls.of(read_signed(line, None) for line in data.splitlines())

    def to_bytes(self) -> bytes:
        return b"".join(text.to_bytes() + b"\n" for text in self.texts.values())

    def __bool__(self) -> bool:
        return bool(self.policies)

    @cached_property
    def enforced(self) -> tuple[Policy, ...]:
        return tuple(policy for policy in self.policies if not policy.shadow)

    @cached_property
    def shadows(self) -> tuple[Policy, ...]:
        return tuple(policy for policy in self.policies if policy.shadow)

    @cached_property
    def issuers(self) -> tuple[str, ...]:
        return tuple(sorted({issuer for policy in self.policies for issuer in policy.issuers}))

    def in_force(self, at_ms: int) -> list[str]:
        """Return the digests of the policies and unexpired orders that apply at `at_ms`."""
        return [one.digest for one in self.policies] + [one.digest for one in self.orders if at_ms < one.until_ms]

    def limit(self, policy: Policy, region: str, at_ms: int) -> tuple[int, str] | None:
        """Return the region's job quota and the id of the order that raised it (or ""), or None without a quota."""
        if (usual := policy.quota.get(region, policy.quota.get(ANY_REGION))) is None:
            return None
        valid = (one for one in self.orders if one.policy == policy.name and at_ms < one.until_ms)
        raised = [(one.raises.get(region, one.raises.get(ANY_REGION, 0)), one.id) for one in valid]
        return max([(usual, ""), *raised], key=lambda pair: pair[0])

    def is_emergency(self, region: str, at_ms: int) -> bool:
        """Return whether the region has quotas, and an order has raised the quota of each enforced policy."""
        orders = [found[1] for policy in self.enforced if (found := self.limit(policy, region, at_ms))]
        return bool(orders) and all(orders)

    def authorities_for(self, content: Policy | EmergencyOrder) -> Authorities | None:
        return content.authorities if isinstance(content, Policy) else self._get_policy(content.policy).authorities

    def asked_to_sign(self, content: Policy | EmergencyOrder) -> tuple[Authorities, Authorities]:
        """Return the authorities of a text, and those of the version that it replaces. Unknown ones are NOBODY."""
        is_policy = isinstance(content, Policy)
        named = self._versions_of(content.name if isinstance(content, Policy) else content.policy)
        own = self.authorities_for(content) if is_policy or named else None
        return own or NOBODY, (named[0].authorities if named else None) or NOBODY

    def checked(self, text: SignedText, now_ms: int, resolve: Resolver = no_resolver) -> tuple[str, ...]:
        """Validate a new text and return its signers. Raises BadText, StaleText, TooFewSignatures or BadSignature."""
        content = content_of(text)
        if isinstance(content, Policy):
            self._require_new_policy(content, text, resolve)
        else:
            self._require_new_order(content, now_ms)
        authorities = self.authorities_for(content)
        return authorities.signers(text, resolve, content.id) if authorities else signers_of(text, resolve)

    def taking(self, text: SignedText) -> Rulebook:
        """Return a copy of the rulebook that includes `text`, which must have passed `checked`."""
        if text.digest in self.texts:
            return self
        content = content_of(text)
        if isinstance(content, Policy):
            book = self._with_policy(content)
        else:
            others = (one for one in self.orders if (one.policy, one.name) != (content.policy, content.name))
            book = replace(self, orders=(*others, content))
        kept = {one.digest for one in book.policies} | {one.digest for one in book.orders}
        return replace(book, texts={key: one for key, one in (self.texts | {text.digest: text}).items() if key in kept})

    def _with_policy(self, new: Policy) -> Rulebook:
        """Return a copy with `new` added. If that changes the policy's authorities, its orders are dropped."""
        stays = [one for one in self.policies if one.name != new.name or (new.shadow and not one.shadow)]
        book = replace(self, policies=tuple(sorted([*stays, new], key=lambda one: (one.name, one.version))))
        if (
            self._versions_of(new.name)
            and self._get_policy(new.name).authorities != book._get_policy(new.name).authorities
        ):
            return replace(book, orders=tuple(one for one in self.orders if one.policy != new.name))
        return book

    def _versions_of(self, name: str) -> list[Policy]:
        return [one for one in self.policies if one.name == name]

    def _get_policy(self, name: str) -> Policy:
        """Return the version of a policy whose authorities apply: the enforced version, if there is one."""
        if not (named := self._versions_of(name)):
            raise BadText(
                f"the emergency order refers to a policy, but no policy {name} is in force here",
                field="order: policy",
                fix="publish the policy first",
            )
        return named[0]

    def _require_new_policy(self, new: Policy, text: SignedText, resolve: Resolver) -> None:
        if new.digest in self.texts:
            return
        if not (named := self._versions_of(new.name)):
            if len({one.name for one in self.policies}) >= POLICIES_MAX:
                raise TooLarge(
                    "there are too many policies to add another one",
                    field="policy",
                    limit=f"{POLICIES_MAX} names",
                    fix="merge two policies",
                )
            return
        _require_newer(new, named[-1])
        if authorities := named[0].authorities:
            require_successor(text, new.name, new.version, (named[0].version, authorities), resolve)

    def _require_new_order(self, new: EmergencyOrder, now_ms: int) -> None:
        policy = self._get_policy(new.policy)
        new.require_running(now_ms)
        if policy.authorities is None:
            fix = "raise the quota in a new version of the policy"
            raise PolicyRefused(
                f"{policy.id} names no authorities who could sign an emergency order", field="order", fix=fix
            )
        if unknown := next((one for one in new.raises if not {one, ANY_REGION} & policy.quota.keys()), None):
            limit = ", ".join(policy.quota) or "none"
            raise BadText(
                f"{policy.id} has no quota for {unknown[:40]!r}, so an emergency order cannot raise it",
                field="order: raises",
                limit=limit,
            )
        old = next((one for one in self.orders if (one.policy, one.name) == (new.policy, new.name)), None)
        if old is None and len(self.orders) >= ORDERS_MAX:
            raise TooLarge(
                "there are too many emergency orders to add another one",
                field="order",
                limit=f"{ORDERS_MAX} names",
                fix="reuse the name of an earlier order",
            )
        if old is not None and old.digest != new.digest:
            _require_newer(new, old)


def _require_newer(new: Policy | EmergencyOrder, old: Policy | EmergencyOrder) -> None:
    if new.version <= old.version:
        message = f"version {new.version} is not above {old.id}, the current version"
        fix = f"write version = {old.version + 1}, and sign again"
        raise StaleText(message, field="version", fix=fix)


def view_of(book: Rulebook, digest: str) -> PolicyView:
    content = content_of(text := book.texts[digest])
    dids, needed = book.authorities_for(content) or ((), 0)
    signers = dict.fromkeys(one.keyid for one in text.signatures if one.keyid in dids or not dids)
    return PolicyView(
        kind="policy" if isinstance(content, Policy) else "order",
        name=content.name,
        version=content.version,
        digest=digest,
        shadow=isinstance(content, Policy) and content.shadow,
        until_ms=0 if isinstance(content, Policy) else content.until_ms,
        signers=tuple(signers),
        authorities=dids,
        needed=needed,
        text=text.payload.decode(),
        warnings=policy_warnings(text.payload),
    )
