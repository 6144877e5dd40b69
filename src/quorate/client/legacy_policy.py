"""`quorate.Policy`: the demands of a job as release 0.1.0 named them."""

from __future__ import annotations

import msgspec

from quorate.model.demands import Demands


class FirstDemands(msgspec.Struct, frozen=True):
    """The first four fields of `Demands`. `Builder.policy` takes them."""

    require_post_quantum: bool
    jail_layers_min: tuple[str, ...]
    allow: tuple[str, ...]
    reputation_min: int

    @classmethod
    def of(cls, demands: Demands) -> FirstDemands:
        return cls(*(getattr(demands, name) for name in cls.__struct_fields__))

    def over(self, demands: Demands) -> Demands:
        """The other fields of `demands` stay."""
        return msgspec.structs.replace(demands, **msgspec.structs.asdict(self))
