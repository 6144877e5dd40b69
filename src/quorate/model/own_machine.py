"""The view of what a node can run for its owner without buying it."""

from quorate.model.codec import Value
from quorate.model.offer import DeviceClass, Offer
from quorate.model.units import Count


class OwnMachine(Value, frozen=True, tag="own_machine"):
    """`offer` is what the node's self-test has shown, with the key for which the input of a job is wrapped. It is
    missing if the node runs no jobs for this caller. `busy` jobs run or wait there, and one takes about `usual_ms`."""

    device_class: DeviceClass
    offer: Offer | None
    busy: Count
    usual_ms: Count
