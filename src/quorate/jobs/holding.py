"""What stoppable and reserved jobs cannot have, and what they cost (docs/adr/0116)."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.errors import ContradictoryOptions
from quorate.market.book import Listing
from quorate.market.reserving import for_nothing, stoppable
from quorate.model.job import JobCore
from quorate.verify.methods import method_of


def require_holdable(core: JobCore) -> None:
    """Raises ContradictoryOptions."""
    if core.buy is None or core.buy.hold.kind == "firm":
        return
    way, method = core.buy.way, method_of(core.proof)
    if core.privacy:
        what = f"a job with privacy {core.privacy[0]} cannot be stopped and go on"
        raise ContradictoryOptions(what, field="buy", fix=f"leave out --buy {way} or --privacy")
    if method.is_checked_by_owner:
        what = f"{core.proof.method} cannot check a result that depends on when the job was stopped"
        raise ContradictoryOptions(what, field="proof", fix=f"--proof trust, or leave out --buy {way}")
    if way == "reserved" and method.places > 1:
        what = f"{core.proof.method} needs {method.places} operators, and reserved machines belong to one"
        raise ContradictoryOptions(what, field="proof", fix="--proof trust, or leave out --buy reserved")


def as_held(core: JobCore, listings: Sequence[Listing]) -> Sequence[Listing]:
    """For a quote: the standing offers with the prices that this job will be offered."""
    answer = {"stoppable": stoppable, "reserved": for_nothing}.get(core.buy.way if core.buy else "")
    return [one._replace(offer=answer(one.offer)) for one in listings] if answer else listings
