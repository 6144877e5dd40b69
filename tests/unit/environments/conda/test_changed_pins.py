"""The note about the pins that `--nearest-versions` has changed."""

from quorate.environments.conda.locking import warn_of_changed_pins
from quorate.environments.conda.question import ChangedPin
from quorate.environments.conda.requirement import Requirement


def changed(name, version="2", need="declared"):
    return ChangedPin(Requirement(name, "==1", need=need, source="renv.lock"), version)


def test_what_is_loaded_or_left_out_is_named_and_the_rest_is_counted():
    pins = [*(changed(f"p{number}") for number in range(80)), changed("sf", need="required"), changed("wbs", "")]
    (note,) = warn_of_changed_pins(pins, {"p70"})
    assert note == (
        "renv.lock: with --nearest-versions, p70 1 is replaced by 2; sf 1 is replaced by 2; p0 1 is replaced by 2; "
        "wbs 1 is left out; other versions replace 78 more pins"
    )
    assert (len(note.details), note.details[0]) == (78, "p1 1 is replaced by 2")
