"""The table that compares the tiers. Quote, doctor, dashboard and docs/guides/privacy/ all show these rows."""

from __future__ import annotations

from quorate.privacy.tier import Tier
from quorate.privacy.tiers import CHAINS, TIERS

COMPARED: tuple[Tier, ...] = (*TIERS, *CHAINS)
TITLES = ("who sees your data", "one dishonest party", "two together", "hardware", "extra work")
"""One for each field of `TierCells`."""
FOOTNOTE = "Except on shares, the proof method decides how many dishonest parties it takes for a wrong result."
