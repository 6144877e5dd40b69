"""The registry of privacy tiers. To add a tier, write its file and add it to `TIERS`.

A job that requests an unlisted tier is rejected, and never falls back to a weaker one.
"""

from __future__ import annotations

from quorate.errors import PolicyRefused
from quorate.model.attestation import VM_FAMILIES
from quorate.model.demands import Level
from quorate.model.job import JobCore
from quorate.model.offer import TierPrice
from quorate.privacy.tier import JobKeys, Tier
from quorate.privacy.tiers.enclave import ENCLAVE, HARDWARE_ENCLAVE
from quorate.privacy.tiers.open import OPEN
from quorate.privacy.tiers.padded import PADDED
from quorate.privacy.tiers.sealed import SEALED
from quorate.privacy.tiers.shares import SHARES
from quorate.privacy.tiers.split import after_shares, split_over

TIERS = (OPEN, SEALED, PADDED, SHARES, ENCLAVE, split_over(SEALED), split_over(ENCLAVE))
CHAINS = (after_shares(split_over(SEALED)),)
"""Further tiers that a user can select. The client runs each as two consecutive jobs."""
COMPARED: tuple[Tier, ...] = (*TIERS, *CHAINS)
"""The rows of the comparison table in the quote, `quorate doctor`, the dashboard and docs/guides/privacy/."""
SHOWN = (*COMPARED, HARDWARE_ENCLAVE)
"""The rows with the hardware enclave, shown only for a job that lists trusted images (launch measurements)."""
TITLES = ("who sees your data", "one dishonest party", "two together", "hardware", "extra work")
"""The column titles, one for each field of `TierCells`."""
FOOTNOTE = "Except on shares, the proof method decides how many dishonest parties it takes for a wrong result."


def tier_of(core: JobCore) -> Tier:
    """Return the privacy tier of a job. Raises PolicyRefused if that tier is not implemented."""
    tier = tier_named(core.privacy_level, core.privacy)
    return in_hardware(tier) if core.demands.launch_measurements else tier


def in_hardware(tier: Tier) -> Tier:
    """Return the tier for a job with launch measurements. Raises PolicyRefused unless `tier` is `ENCLAVE`."""
    if tier is not ENCLAVE:
        message = f"privacy {tier.name} cannot run in enclave hardware"
        raise PolicyRefused(message, field="measurement", fix="pass --privacy enclave, or omit --measurement")
    return HARDWARE_ENCLAVE


def tier_in_view(name: str) -> Tier:
    """Return the tier named in a job's status view. Unlike `tier_called`, this accepts the hardware enclave's name."""
    return HARDWARE_ENCLAVE if name == HARDWARE_ENCLAVE.name else tier_called(name)


def tier_prices(capabilities: tuple[str, ...], per_mille: int) -> tuple[TierPrice, ...]:
    """Return the tier prices for the offer of a provider with these capabilities. `per_mille` is its price factor.

    The factor applies neither to a simulated enclave nor to a padded job, which already pays for all of its fuel.
    """
    if any(family in capabilities for family in VM_FAMILIES):
        capabilities += (ENCLAVE.capability,)  # an offer lists hardware and simulated enclaves as one tier
    served = (tier for tier in TIERS if tier.capability in capabilities)
    return tuple(
        TierPrice(word, 1000 if tier.simulated or tier.step_ms else per_mille)
        for tier in served
        for word in tier.privacy
    )


def tier_of_keys(keys: JobKeys | None) -> Tier:
    """Return the tier of the job that `keys` belong to. A job without keys is public."""
    return tier_of(keys.job.core) if keys else OPEN


def tier_called(word: str) -> Tier:
    """Return the tier that a user's option selects. Raises PolicyRefused for an unknown name.

    `public` and `private` are aliases of `none` and `sealed`. A combination is separated by commas, in any order.
    """
    words = sorted(map(str.strip, word.split(",")))
    for tier in (*TIERS, *CHAINS):
        if words == sorted(tier.name.split(",")) or (word == tier.level and not tier.privacy):
            return tier
    message = f"there is no tier {word[:40]!r}, and nothing weaker is used instead"
    raise PolicyRefused(message, field="privacy", fix=f"choose {' or '.join(tier.name for tier in (*TIERS, *CHAINS))}")


def tier_named(level: Level, privacy: tuple[str, ...]) -> Tier:
    for tier in TIERS:
        if tier.level == level and tier.privacy == privacy:
            return tier
    raise PolicyRefused(
        f"privacy tier {', '.join(privacy)} is not available here, and nothing weaker is used instead",
        field="privacy",
        fix="omit --privacy; the executors then see the input",
    )
