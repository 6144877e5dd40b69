"""The ways to buy. A job says how it wants to buy (`Buy`), and an offer says how it keeps its machine (`Hold`)."""

from typing import Annotated, Final, Literal, NamedTuple

import msgspec

from quorate.model.serialization.codec import Part
from quorate.model.units import Micro, Millis, Ms

Way = Literal["auction", "friend", "negotiate", "reserved", "stoppable"]
"""The ways that need an `Ask`. A job without one buys `NOW`, at the standing prices."""
NOW: Final = "now"
ANSWER_MS = 30_000
"""How long providers have to answer, unless the user says otherwise."""
BATCH_JOBS_MAX = 256
MACHINES_MAX = 64
Jobs = Annotated[int, msgspec.Meta(ge=1, le=BATCH_JOBS_MAX)]
MachineCount = Annotated[int, msgspec.Meta(ge=0, le=MACHINES_MAX)]
HoldKind = Literal["firm", "reserved", "stoppable"]


class WayTraits(NamedTuple):
    """`terms` are the fields of `Buy` that a user may give, and `needed` those that must be given. If a way
    `is_of_one`, one provider runs the job unless the user names a proof. If it `is_free`, an offer with a price for the
    job is refused."""

    terms: tuple[str, ...]
    needed: tuple[str, ...] = ()
    hold: HoldKind = "firm"
    is_of_one: bool = False
    is_free: bool = False


WAYS: Final[dict[str, WayTraits]] = {
    NOW: WayTraits(()),
    "negotiate": WayTraits(("price_micro", "answer_ms"), needed=("price_micro",)),
    "auction": WayTraits(("price_micro", "answer_ms", "jobs")),
    "stoppable": WayTraits(("price_micro", "answer_ms"), hold="stoppable", is_of_one=True),
    "reserved": WayTraits(
        ("answer_ms", "from_ms", "until_ms", "machines"), hold="reserved", is_of_one=True, is_free=True
    ),
    "friend": WayTraits(("answer_ms",), is_of_one=True, is_free=True),
}


class Hold(Part, frozen=True):
    """A `firm` job runs to its end. A `stoppable` one may be stopped after a notice. With `reserved`, so many
    `machines` are kept from `from_ms` until `until_ms`. These three fields are 0 for the other kinds."""

    kind: HoldKind
    from_ms: Ms
    until_ms: Ms
    machines: MachineCount


FIRM = Hold(kind="firm", from_ms=Millis(0), until_ms=Millis(0), machines=0)
STOPPABLE = msgspec.structs.replace(FIRM, kind="stoppable")


class Buy(Part, frozen=True):
    """How a job buys, if not at the standing prices. `price_micro` is the most that it pays one provider for a run; 0
    leaves that to the budget. Providers have `answer_ms` to answer or to bid. So many equal `jobs` share one auction.
    The last three fields are those of a reservation."""

    way: Way
    price_micro: Micro
    answer_ms: Ms
    jobs: Jobs
    from_ms: Ms
    until_ms: Ms
    machines: MachineCount

    @property
    def is_auction(self) -> bool:
        return self.way == "auction"

    @property
    def hold(self) -> Hold:
        """What the offers for this job must say."""
        kind = WAYS[self.way].hold
        if kind == "reserved":
            return Hold(kind=kind, from_ms=self.from_ms, until_ms=self.until_ms, machines=self.machines)
        return STOPPABLE if kind == "stoppable" else FIRM
