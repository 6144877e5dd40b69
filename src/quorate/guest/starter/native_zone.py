"""Makes the user's time zone that of the C library, and of other Pythons."""

import os
import time

FILE = "/tmp/.zone"


def begin(zone: tuple[str, bytes]) -> None:
    """`zone` has a name and a TZif file."""
    name, tzif = zone
    # Libraries with their own tables, such as duckdb, need the name.
    is_rule = tzif.endswith(os.fsencode(f"\n{name}\n"))
    if not is_rule and not os.path.isfile(f"/usr/share/zoneinfo/{name}"):
        with open(FILE, "wb") as file:
            file.write(tzif)
        name = f":{FILE}"
    os.environ["TZ"] = name
    time.tzset()
