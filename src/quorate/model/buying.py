"""The ways to buy a run. A job states how it buys (`Buy`), and an offer states how it commits its machine (`Hold`)."""

from typing import Annotated, Final, Literal, NamedTuple

import msgspec

from quorate.model.serialization.codec import Part
from quorate.model.units import Micro, Millis, Ms

Way = Literal["auction", "friend", "negotiate", "reserved", "stoppable"]
"""The ways that need a request for offers (`Ask`). Any other job buys `NOW`, at the providers' posted prices."""
NOW: Final = "now"
ANSWER_MS = 30_000
"""The default time that providers have to respond."""
BATCH_JOBS_MAX = 256
MACHINES_MAX = 64
Jobs = Annotated[int, msgspec.Meta(ge=1, le=BATCH_JOBS_MAX)]
MachineCount = Annotated[int, msgspec.Meta(ge=0, le=MACHINES_MAX)]
HoldKind = Literal["firm", "reserved", "stoppable"]


class WayTraits(NamedTuple):
    """The rules of one way to buy. `terms` are the fields of `Buy` that a user may set, and `needed` are the required
    ones. With `is_of_one`, a single provider runs the job unless the user names a proof method. With `is_free`, an
    offer that charges for the job is refused."""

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
    """How a provider commits its machine. A `firm` job runs to its end; a `stoppable` job may be stopped after notice.
    `reserved` keeps `machines` machines from `from_ms` until `until_ms`. These three fields are 0 for other kinds."""

    kind: HoldKind
    from_ms: Ms
    until_ms: Ms
    machines: MachineCount


FIRM = Hold(kind="firm", from_ms=Millis(0), until_ms=Millis(0), machines=0)
STOPPABLE = msgspec.structs.replace(FIRM, kind="stoppable")


class Buy(Part, frozen=True):
    """How a job buys, if not at the posted prices. `price_micro` is the most that it pays one provider for a run; with
    0, only the budget limits the price. Providers have `answer_ms` to respond or to bid. `jobs` is the number of equal
    jobs that share one auction. The last three fields describe a reservation."""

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
        """The `Hold` that an offer for this job must state."""
        kind = WAYS[self.way].hold
        if kind == "reserved":
            return Hold(kind=kind, from_ms=self.from_ms, until_ms=self.until_ms, machines=self.machines)
        return STOPPABLE if kind == "stoppable" else FIRM
