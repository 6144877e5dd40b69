"""The retry policy of all downloads: which failed requests are retried, and after what pause."""

from __future__ import annotations

import contextlib
import email.utils
import http.client
import random
import re
import socket
import ssl
import time
from collections.abc import Callable
from typing import TypeVar
from urllib.error import URLError

FIRST_PAUSE_S = 0.5
WAIT_S_MAX = 60
"""The maximum total time to pause between attempts that make no progress."""
TRIES = 5
INTERRUPTED_TRIES = 3
UNREACHABLE_TRIES = 2
"""Few attempts, because a machine without a network should soon fall back to its other sources."""
RESUMES_MAX = 50  # the most extra attempts after failures that still made progress
_Result = TypeVar("_Result")


class StatusError(OSError):
    """An HTTP error response. The message omits the URL, which may contain a secret."""

    def __init__(self, status: int, retry_after: str = "") -> None:
        self.status = status
        self.is_temporary = status in (408, 429) or (status >= 500 and status not in (501, 505, 511))
        self.wait_s = _parse_retry_after(retry_after) if self.is_temporary else 0
        self.detail = f"status {status}" + (f", and asks to wait {self.wait_s:,} s" if self.wait_s else "")
        super().__init__(f"the server responds with {self.detail}")


class CutOff(ConnectionError):
    """The response ended before its declared length."""

    def __init__(self) -> None:
        super().__init__("the response ended early")


def call_with_retries(
    request: Callable[[], _Result], count_kept_bytes: Callable[[], int] = lambda: 0, wait_s_max: int = WAIT_S_MAX
) -> _Result:
    """Call `request` until it succeeds, or raise its last error.

    The count of attempts is reset whenever `count_kept_bytes` shows that a download has made progress.
    """
    failures = resumes = kept_bytes = 0
    waited_s = 0.0
    while True:
        try:
            return request()
        except (OSError, http.client.HTTPException) as error:
            if count_kept_bytes() > kept_bytes and resumes < RESUMES_MAX:
                kept_bytes = count_kept_bytes()
                resumes += 1
                waited_s = failures = 0
            # The jitter keeps parallel downloads from retrying all at once.
            pause_s = max(FIRST_PAUSE_S * 2**failures * random.uniform(1, 1.25), getattr(error, "wait_s", 0))
            failures += 1
            waited_s += pause_s
            if failures >= _count_allowed_tries(error) or waited_s > wait_s_max:
                raise
        time.sleep(pause_s)


def find_busy_address(error: str) -> str:
    """Return the URL for which an error message of uv or rattler reports status 429 or 503, or ""."""
    found = re.search(r"\((?:429|503) [\w\s]+\)\s+for\s+url\s+\((http\S+)\)", error)
    return found[1] if found else ""


def _count_allowed_tries(error: Exception) -> int:
    cause = error.reason if isinstance(error, URLError) else error
    if isinstance(cause, StatusError):
        return TRIES if cause.is_temporary else 1
    if isinstance(cause, ssl.SSLCertVerificationError | FileNotFoundError | NotADirectoryError):
        return 1
    if isinstance(cause, ConnectionRefusedError | TimeoutError | socket.gaierror):
        return UNREACHABLE_TRIES
    if isinstance(cause, ConnectionError | ssl.SSLError | http.client.IncompleteRead | http.client.BadStatusLine):
        return INTERRUPTED_TRIES
    return UNREACHABLE_TRIES if isinstance(error, URLError) else 1


def _parse_retry_after(text: str) -> int:
    """Parse a Retry-After header, which is a number or a date, into seconds. Return 0 if it is malformed."""
    with contextlib.suppress(ValueError, OverflowError):
        date = email.utils.parsedate_tz(text)
        seconds = email.utils.mktime_tz(date) - int(time.time()) if date else round(float(text))
        return min(max(0, seconds), 10**9)
    return 0
