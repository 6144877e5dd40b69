"""The privacy tier `shares`: three operators compute together, and each sees only noise (docs/spec/shares.md).

Every text about this tier must say that two operators together can read everything, and must not call it private.
"""

from __future__ import annotations

from quorate.privacy.tier import Tier, TierCells, TierWords
from quorate.privacy.tiers.sealed import SEALED
from quorate.privacy.tiers.shares.tier import RESULTS, SharesMember, SharesOwner, SharesPublic

SHARES = Tier(
    name="shares",
    level="private",
    privacy=("shares",),
    wraps_keys=True,
    owner=SharesOwner(),
    member=SharesMember(),
    public=SharesPublic(),
    results=RESULTS,
    capability="plan:pure",
    words=TierWords(
        summary="three operators get shares; any two of them together could read the data",
        compared=TierCells(
            sees="no operator alone",
            one_dishonest="sees noise, can stop the run",
            two_dishonest="read it, can change the result",
            hardware="three operators",
            extra_work="three runs, and rounds between them",
        ),
        note="any two of {providers} together could read them",
        who_sees=(
            "Each of three operators sees one share, which is noise. Any two of them together could read your data. "
            "Each sees the number of rows, the ranges and the plan with its public arguments."
        ),
        asked="{asked} of the {drawn} drawn members were given the key of their share.",
        dispute="A lie stops the run. It is not slashed, because proving it would show the data.",
        others_see=SEALED.words.others_see,
        caveats=SEALED.words.caveats,
        split=(
            "Your data was split among {operators}. Any two of them together could have read it. One alone could not, "
            "and could not change the result unnoticed."
        ),
    ),
)
