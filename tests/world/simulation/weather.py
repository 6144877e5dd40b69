"""What goes wrong in a world, as named ratios with their units. The default is fair weather."""

from __future__ import annotations

from dataclasses import dataclass, fields

from tests.world.simulation.schedule import Faults

from quorate.errors import InvalidField
from quorate.model.units import Millis


@dataclass(frozen=True, slots=True, kw_only=True)
class Weather:
    """The network (messages lost, doubled, freed from their order, late, altered), the machines (kills, disks that take
    long), the links between groups (partitions) and the hosts of guests (slow runs, runs that die)."""

    drop_per_mille: int = 0
    duplicate_per_mille: int = 0
    reorder_per_mille: int = 0
    alter_per_mille: int = 0
    """Messages that arrive with a few of their bytes changed, as a peer could have sent them too."""
    delay_ms_min: int = 1
    delay_ms_max: int = 4
    kills_per_minute: int = 0
    """In the whole network; who is killed is drawn from all nodes, the sequencer among them."""
    down_ms_min: int = 50
    down_ms_max: int = 2_000
    partitions_per_minute: int = 0
    partition_ms_min: int = 500
    partition_ms_max: int = 12_000
    save_ms_min: int = 1
    save_ms_max: int = 6
    slow_save_per_mille: int = 0
    slow_save_ms: int = 400
    run_ms_min: int = 5
    run_ms_max: int = 200
    slow_run_per_mille: int = 0
    """Guests that take nearly all of their run limit on this machine, or more."""
    worker_deaths_per_mille: int = 0
    """Runs that end as a failure of the machine, which votes for nothing."""

    def __post_init__(self) -> None:
        for field in fields(self):
            value = getattr(self, field.name)
            most = 1000 if field.name.endswith("per_mille") else 1 << 40
            if not 0 <= value <= most:
                raise InvalidField(str(value), field=field.name, limit=f"0 to {most}")
            if field.name.endswith("_min") and value > getattr(self, f"{field.name[:-4]}_max"):
                raise InvalidField(str(value), field=field.name, limit=f"at most {field.name[:-4]}_max")

    @property
    def network(self) -> Faults:
        return Faults(
            drop_per_mille=self.drop_per_mille,
            duplicate_per_mille=self.duplicate_per_mille,
            reorder_per_mille=self.reorder_per_mille,
            delay_ms_min=Millis(self.delay_ms_min),
            delay_ms_max=Millis(self.delay_ms_max),
        )


FAIR = Weather()
