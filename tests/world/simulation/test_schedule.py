"""The simulated network as a pure scheduler: order, time, faults, determinism and speed."""

from __future__ import annotations

import random

import pytest
from tests.world.simulation.schedule import Faults, Network

from quorate.errors import InvalidField
from quorate.model.units import Millis, NodeId

A, B, C = NodeId(b"a" * 32), NodeId(b"b" * 32), NodeId(b"c" * 32)
LATE = Millis(1 << 40)


def network(faults: Faults | None = None, seed: int = 1) -> Network:
    return Network(faults or Faults(), random.Random(seed))


def came(net: Network, until: Millis = LATE) -> list[bytes]:
    return [delivery.message for delivery in net.deliveries(until)]


def test_nothing_arrives_before_its_time() -> None:
    net = network(Faults(delay_ms_min=Millis(5), delay_ms_max=Millis(5)))
    net.send(Millis(10), A, B, b"x")
    assert net.next_at() == 15
    assert came(net, Millis(14)) == []
    (delivery,) = net.deliveries(Millis(15))
    assert (delivery.at_ms, delivery.source, delivery.target, delivery.message) == (15, A, B, b"x")
    assert net.next_at() is None


def test_delays_stay_in_their_bounds_and_reach_both() -> None:
    net = network(Faults(reorder_per_mille=1000, delay_ms_min=Millis(3), delay_ms_max=Millis(6)))
    for _ in range(200):
        net.send(Millis(0), A, B, b"x")
    assert {delivery.at_ms for delivery in net.deliveries(LATE)} == {3, 4, 5, 6}


def test_sending_while_taking_deliveries_is_seen() -> None:
    net = network()
    net.send(Millis(0), A, B, b"ping")
    seen = []
    for delivery in net.deliveries(Millis(2)):
        seen.append((delivery.at_ms, delivery.message))
        if delivery.message == b"ping":
            net.send(delivery.at_ms, B, A, b"pong")
    assert seen == [(1, b"ping"), (2, b"pong")]


def test_time_does_not_run_backwards() -> None:
    net = network()
    net.send(Millis(10), A, B, b"x")
    came(net)
    with pytest.raises(InvalidField, match="now_ms"):
        net.send(Millis(5), A, B, b"y")


def test_a_cut_is_one_way_and_takes_what_is_under_way() -> None:
    net = network()
    net.send(Millis(0), A, B, b"under way")
    net.cut(A, B)
    net.send(Millis(0), A, B, b"after")
    net.send(Millis(0), B, A, b"the other way")
    assert came(net) == [b"the other way"]
    assert net.counts.cut == 2
    assert not net.reaches(A, B)
    assert net.reaches(B, A)
    net.heal()
    net.send(Millis(5), A, B, b"healed")
    assert came(net) == [b"healed"]


def test_a_crashed_node_gets_nothing_and_what_it_sent_still_arrives() -> None:
    net = network()
    net.send(Millis(0), A, B, b"from the crashing one")
    net.send(Millis(0), B, A, b"to it")
    net.crash(A)
    assert came(net) == [b"from the crashing one"]
    assert net.counts.down == 1
    assert not net.reaches(B, A)
    net.restart(A)
    net.send(Millis(2), B, A, b"welcome back")
    assert came(net) == [b"welcome back"]


def test_to_itself_there_are_no_faults() -> None:
    net = network(Faults(drop_per_mille=1000, delay_ms_min=Millis(9), delay_ms_max=Millis(9)))
    net.send(Millis(3), A, A, b"self")
    (delivery,) = net.deliveries(Millis(3))
    assert delivery.message == b"self"


def test_a_cut_does_not_shift_the_dice_of_other_messages() -> None:
    def survivors(cut: bool) -> set[bytes]:
        net = network(Faults(drop_per_mille=500), seed=3)
        if cut:
            net.cut(A, C)
        for number in range(100):
            net.send(Millis(0), A, C, b"c%d" % number)
            net.send(Millis(0), A, B, b"b%d" % number)
        return {message for message in came(net) if message.startswith(b"b")}

    assert survivors(True) == survivors(False)


def test_the_trace_tells_runs_apart() -> None:
    def trace(seed: int, last: bytes = b"x") -> bytes:
        net = network(Faults(drop_per_mille=300, delay_ms_max=Millis(20)), seed)
        for number in range(50):
            net.send(Millis(number), A, B, b"x")
        net.send(Millis(50), A, B, last)
        net.send(Millis(50), A, A, last)
        came(net)
        return net.trace()

    assert trace(1) == trace(1)
    assert len({trace(1), trace(2), trace(1, b"y")}) == 3


@pytest.mark.parametrize(
    ("values", "field"),
    [
        ({"drop_per_mille": 1001}, "drop_per_mille"),
        ({"duplicate_per_mille": -1}, "duplicate_per_mille"),
        ({"reorder_per_mille": 2000}, "reorder_per_mille"),
        ({"delay_ms_min": 5, "delay_ms_max": 4}, "delay_ms_min"),
        ({"delay_ms_min": -1}, "delay_ms_min"),
    ],
)
def test_faults_out_of_bounds_are_refused(values: dict[str, Millis], field: str) -> None:
    with pytest.raises(InvalidField, match=field):
        Faults(**values)
