"""What `import quorate` gives to a script inside a job. The client sends this folder along under that name.

So its files import each other relatively, and nothing else of Quorate. Every run compiles what it imports, and pays
for it: they import as little and as late as they can. This file also runs on Python 3.6.
"""

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def progress(share: float) -> None:
    """Tells the requester how much of the work is done, from 0 to 1. Outside a job nobody listens."""
    if not 0 <= share <= 1:
        raise ValueError(f"progress: {share!r}; limit: 0 to 1; fix: give a share, such as done / total")
    if sys.platform == "wasi" or "_starter" in sys.modules:
        with open("/dev/progress", "wb", buffering=0) as device:
            device.write((b"%d" if sys.platform == "wasi" else b"%d\n") % round(1000 * share))


def save(state: bytes) -> None:
    """Keeps `state` for the case that this job is stopped. After a notice, the run ends here."""
    if sys.platform == "wasi":
        with open("/resume", "wb") as file:
            file.write(state)


def saved() -> bytes:
    """What this job saved last, also at another provider. Empty at its first start, and outside a job."""
    if sys.platform != "wasi":
        return b""
    with open("/resume", "rb") as file:
        return file.read()


def stopping() -> bool:
    """Whether the provider has given notice. The job then has 30 s to `save`."""
    try:
        with open("/dev/stopping", "rb", buffering=0):
            return True
    except OSError:
        return False


def job(*functions: "Any", **options: "Any") -> "Any":
    """A job cannot start jobs. Inside one, a decorated function and its `map` run on the spot."""
    if not functions or functions[0] is None:
        return job
    function = functions[0]
    function.here = function
    strict: Any = {"strict": True} if sys.version_info >= (3, 10) else {}
    function.map = lambda *columns, **shared: [function(*row, **shared) for row in zip(*columns, **strict)]
    return function
