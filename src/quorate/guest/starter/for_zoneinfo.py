"""Stops a script that asks for zones in a runtime without any. It could take the usual error for a wrong name."""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def adapt(zoneinfo: "Any") -> None:
    if not any(map(os.path.isdir, zoneinfo.TZPATH)) and not any(
        finder.find_spec("tzdata", None) for finder in sys.meta_path
    ):
        zoneinfo._common.load_tzdata = zoneinfo.available_timezones = _stop


def _stop(*_: str) -> None:
    sys.exit('this runtime has no time zones for zoneinfo; use --runtime python, or add the dependency "tzdata"')
