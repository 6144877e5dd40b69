"""Stores a node's friends and their debts, and exchanges tabs (debt notices). A *friend* is a node whose jobs run here
for free or on credit, and the *circle* holds them all. `market/friends.py` has the rules."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from msgspec.structs import replace

from quorate.errors import ContradictoryOptions, InvalidField, UnknownAccount, UnknownFriend
from quorate.market import friends
from quorate.market.amount_formatting import in_credits
from quorate.market.friends import VOUCHED_ONE_IN, Circle, Debt, FriendRule
from quorate.messaging.envelopes import Message
from quorate.model.market.friends import FRIENDS_MAX, FriendList, FriendOrder, FriendView, Repayment, Tab, Vouched
from quorate.model.network_membership import ID_DIGITS_MIN
from quorate.model.serialization.codec import decode
from quorate.model.units import AMOUNT_MAX, MicroCredits, Millis, NodeId
from quorate.node.loop.loop_turn import Turn, in_turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.node.peers.rate_limits import RateLimits

ROW = ("friends", b"circle")
TABS_EVERY_MS = 60_000
FIRST_TABS_MS = 2_000
CREDITORS_MAX = 256  # nodes whose debt notices are kept


class Friends:
    """A node's friends; get it with `node.part`. `under_way` returns what each debtor's running jobs can still cost."""

    def __init__(self, node: Node) -> None:
        row = node.ports.store.load(*ROW)  # loaded now, because restored jobs are checked against it
        self.circle = unpack(row, Circle) if row else Circle()
        self.under_way: Callable[[], Mapping[NodeId, int]] = dict
        self._node = node
        self.own_debts: dict[NodeId, int] = {}
        """The providers that have this node as a friend, and what it owes to each."""
        self.on_tab: Callable[[list[NodeId]], None] = lambda nodes: None  # called with a provider that has sent a tab
        self._tabs = RateLimits(node.now, per_s=1)
        self._next_tabs = node.alarm("friends", self._send_tabs)
        node.keep("friends' rows", lambda key, turn: None, self._restore)
        node.read(Tab, self._on_tab_message)
        node.read(Vouched, self._on_vouched)

    def _restore(self, turn: Turn) -> None:
        if self.circle != Circle():
            self._next_tabs.set(Millis(self._node.now() + FIRST_TABS_MS))

    def change(self, circle: Circle, turn: Turn) -> None:
        before, self.circle = self.circle, circle
        turn.undoing.append(partial(setattr, self, "circle", before))
        if circle != before:
            turn.save(*ROW, pack(circle))

    # Messages

    def _send_tabs(self, key: bytes, turn: Turn) -> None:
        self.change(friends.with_defaults(self.circle, self._node.ports.clock.now_ms()), turn)
        circle = self.circle
        named = {*circle.rules, *(node for nodes in circle.vouched.values() for node in nodes)}
        debtors = {*circle.debts, *(node for node in named if friends.favour_of(circle, node, {}))}
        for node in sorted(debtors):
            self.send_tab(node, turn)
        self._next_tabs.set(Millis(self._node.now() + TABS_EVERY_MS) if debtors else None)

    def send_tab(self, node: NodeId, turn: Turn) -> None:
        owed_micro = min(AMOUNT_MAX, self.circle.debts.get(node, Debt()).owed_micro)
        turn.send(node, Tab(owed_micro=MicroCredits(owed_micro)), after_save=True)

    def _on_tab_message(self, message: Message, turn: Turn) -> None:
        member = self._node.members.get(message.sender)
        if member is None or member.role != "provider":
            return
        if message.sender in self.own_debts or len(self.own_debts) < CREDITORS_MAX:
            self.own_debts[message.sender] = decode(message.body, Tab).owed_micro
        if self._tabs.takes(message.sender):  # a creditor repeats its tab each minute
            self.on_tab([message.sender])
            self._send_vouched(message.sender, turn)

    def _send_vouched(self, creditor: NodeId, turn: Turn) -> None:
        nodes = tuple(sorted(node for node, rule in self.circle.rules.items() if rule.vouch))
        turn.send(creditor, Vouched(nodes=nodes), after_save=True)

    def _on_vouched(self, message: Message, turn: Turn) -> None:
        if (rule := self.circle.rules.get(message.sender)) and rule.credit_micro:
            vouched = self.circle.vouched | {message.sender: decode(message.body, Vouched).nodes}
            is_new = vouched != self.circle.vouched
            self.change(replace(self.circle, vouched=vouched), turn)
            for node in vouched[message.sender] if is_new else ():
                if friends.guarantor_of(self.circle, node):
                    self.send_tab(node, turn)

    # Commands of the operator

    async def add(self, order: FriendOrder) -> FriendList:
        _require_valid(order)
        node = self._find_node(order.node)
        if node == self._node.node_id:
            raise InvalidField(
                "a node cannot be its own friend",
                field="node",
                fix="choose another node; this node's own jobs already run here for free",
            )
        if (order.free or order.credit_micro) and "provider" not in self._node.role_names:
            fix = "run this command on a provider; in a local network, add --of provider-1"
            raise ContradictoryOptions(
                "this node is not a provider, so it cannot run a friend's jobs",
                field="free" if order.free else "credit",
                fix=fix,
            )
        rule = FriendRule(order.free, order.credit_micro, order.vouch)

        def with_rule(circle: Circle) -> Circle:
            if len(circle.rules.keys() | {node}) > FRIENDS_MAX:
                raise InvalidField(
                    "this node has too many friends to add another",
                    field="node",
                    limit=f"{FRIENDS_MAX} friends",
                    fix="remove a friend first",
                )
            return replace(circle, rules=circle.rules | {node: rule})

        return await self._apply_change(with_rule)

    async def remove(self, name: str) -> FriendList:
        """Remove a friend. Its debt stays in the list."""
        node = self._find_node(name)
        if node not in self.circle.rules:
            raise UnknownFriend(
                f"{name} is not a friend of this node", field="node", fix="use a name from quorate friend list"
            )

        def without(circle: Circle) -> Circle:
            rules = {one: rule for one, rule in circle.rules.items() if one != node}
            return replace(circle, rules=rules, vouched={one: circle.vouched.get(one, ()) for one in rules})

        return await self._apply_change(without)

    async def repay(self, order: Repayment) -> FriendList:
        node = self._find_node(order.node)

        def after(circle: Circle) -> Circle:
            owed_micro = circle.debts.get(node, Debt()).owed_micro
            if not 0 < order.amount_micro <= owed_micro:
                limit = f"1 to {owed_micro:,} micro-credits; {order.node} owes {in_credits(owed_micro)}"
                raise InvalidField(
                    f"a repayment of {in_credits(order.amount_micro)} is out of range",
                    field="amount",
                    limit=limit,
                    fix="check the debt with quorate friend list",
                )
            return friends.repaid(circle, node, order.amount_micro)

        return await self._apply_change(after)

    async def _apply_change(self, changing: Callable[[Circle], Circle]) -> FriendList:
        def change(turn: Turn) -> None:
            debtors = set(self.circle.debts)
            self.change(changing(self.circle), turn)
            self._send_tabs(b"", turn)
            for node in sorted(debtors - set(self.circle.debts)):
                self.send_tab(node, turn)
            for creditor in sorted(self.own_debts):
                self._send_vouched(creditor, turn)

        await in_turn(self._node.put, change)
        return self.listing()

    def _find_node(self, text: str) -> NodeId:
        """Return the node with this name or id prefix. A former member is found only by id, as names can be reused."""
        machines = [one for one in self._node.members.all() if not one.is_user]
        by_id = [one for one in machines if len(text) >= ID_DIGITS_MIN and one.account.hex().startswith(text.lower())]
        found = {one.account for one in (*by_id, *(one for one in machines if one.name == text and not one.removed_ms))}
        if len(found) != 1:
            what = f"{len(found)} nodes are named {text[:64]!a}"
            raise UnknownAccount(what, field="node", fix="use a name or an id from quorate network members")
        return found.pop()

    def listing(self) -> FriendList:
        circle, under_way = self.circle, self.under_way()
        vouched = (node for nodes in circle.vouched.values() for node in nodes if friends.guarantor_of(circle, node))
        creditors = (node for node, owed_micro in self.own_debts.items() if owed_micro)
        views = (self._view(node, under_way) for node in {*circle.rules, *circle.debts, *vouched, *creditors})
        return FriendList(tuple(sorted(views, key=lambda view: (view.name, view.node))))

    def _view(self, node: NodeId, under_way: Mapping[NodeId, int]) -> FriendView:
        circle = self.circle
        debt, favour = circle.debts.get(node, Debt()), friends.favour_of(circle, node, under_way)
        guarantor = friends.guarantor_of(circle, node)
        tenth = circle.rules[guarantor].credit_micro // VOUCHED_ONE_IN if guarantor else 0
        rule, guarantor = circle.rules.get(node, FriendRule(False, tenth)), guarantor or debt.guarantor
        return FriendView(
            node=node.hex(),
            name=self._name_of(node),
            free=rule.free,
            credit_micro=rule.credit_micro,
            vouch=rule.vouch,
            vouched_by=self._name_of(guarantor) if guarantor else "",
            owes_micro=debt.owed_micro,
            left_micro=favour.left_micro if favour else 0,
            defaulted=debt.has_defaulted,
            you_owe_micro=self.own_debts.get(node, 0),
        )

    def _name_of(self, node: NodeId) -> str:
        member = self._node.members.get(node)
        return member.name if member and member.name else node.hex()[:16]


def _require_valid(order: FriendOrder) -> None:
    if not 0 <= order.credit_micro <= AMOUNT_MAX:
        raise InvalidField(
            f"a credit of {order.credit_micro} micro-credits is out of range for what a friend may owe this node",
            field="credit",
            limit=f"0 to {AMOUNT_MAX}",
            fix="pass an amount in micro-credits, such as 5000",
        )
    if order.free and order.credit_micro:
        raise ContradictoryOptions(
            "--free and --credit cannot be combined, because free jobs need no credit",
            field="credit",
            fix="pass either --free or --credit",
        )
    if not (order.free or order.credit_micro or order.vouch):
        raise InvalidField(
            "the rule grants the friend nothing: no free jobs, no credit and no vouching",
            field="free",
            fix="pass --free, --credit N or --vouch",
        )
