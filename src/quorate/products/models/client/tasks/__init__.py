"""For each task of the catalogue: how an input is checked and cut into pieces, and how their outputs are joined."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from quorate.errors import InvalidField, MissingExtra, cause_and_fix
from quorate.execute.functions.catalogue import CatalogueModel
from quorate.products.models.client.tasks import chat, classify_image, embed, speak, transcribe, translate
from quorate.products.models.client.tasks.plan import Plan
from quorate.products.models.client.tasks.token_counts import require_fit

PLANNERS = {
    "transcribe": transcribe.plan,
    "speak": speak.plan,
    "translate": translate.plan,
    "embed": embed.plan,
    "chat": chat.plan,
    "classify-image": classify_image.plan,
}
PACKAGES = {
    "numpy": ("numpy", "models"),
    "soxr": ("soxr", "models"),
    "PIL": ("pillow", "models"),
    "av": ("av", "sound"),
}
"""For each optional module, the package that provides it and the extra of Quorate that installs it."""


def plan_of(model: CatalogueModel, given: Any, arguments: Sequence[str], piece_size: int | None = None) -> Plan:
    """Plan the jobs for an input. Raise a UserError if the model would reject it, as far as local checks can tell."""
    if piece_size is not None and piece_size < 1:
        raise InvalidField(
            f"the model's input cannot be split into chunks of size {piece_size}",
            field="piece_size",
            limit="at least 1",
            fix="omit piece_size",
        )
    try:
        "".join(arguments).encode()
        plan = PLANNERS[model.task](model, given, tuple(arguments), piece_size)
        require_fit(plan)
        return plan
    except ImportError as error:
        if error.name not in PACKAGES:
            raise
        raise MissingExtra(*PACKAGES[error.name]) from None
    except UnicodeError:
        raise InvalidField(
            "the input or an argument is not valid UTF-8", field=model.name, fix="save it as UTF-8"
        ) from None
    except ValueError as error:
        cause, fix = cause_and_fix(str(error))
        raise InvalidField(cause, field=model.name, fix=fix) from None
