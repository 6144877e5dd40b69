"""`quorate.Policy`: a job's requirements on its providers, in the form of release 0.1.0."""

from __future__ import annotations

import msgspec

from quorate.model.demands import Demands


class FirstDemands(msgspec.Struct, frozen=True):
    """Requirements on providers in the form of release 0.1.0, exported as `quorate.Policy`. New code uses `Demands`.

    Args:
        require_post_quantum: Require post-quantum signatures.
        jail_layers_min: The sandbox layers that a provider must have, such as `seccomp`.
        allow: The weaker or simulated components that you accept.
        reputation_min: The minimum reputation score of an operator, from 0 to 10,000.
    """

    require_post_quantum: bool
    jail_layers_min: tuple[str, ...]
    allow: tuple[str, ...]
    reputation_min: int

    @classmethod
    def of(cls, demands: Demands) -> FirstDemands:
        """Convert `demands` to this older form, which keeps only four of its fields.

        For internal use.
        """
        return cls(*(getattr(demands, name) for name in cls.__struct_fields__))

    def over(self, demands: Demands) -> Demands:
        """Return a copy of `demands` in which the four fields of this older form are replaced.

        For internal use.
        """
        return msgspec.structs.replace(demands, **msgspec.structs.asdict(self))
