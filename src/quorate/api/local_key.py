"""Checks the key of `quorate api`, which keeps web pages and other local users from spending the user's credits."""

from __future__ import annotations

import hmac

from starlette.requests import Request

from quorate.errors import NotSignedIn


def require_key(request: Request, key: str) -> None:
    scheme, _, given = request.headers.get("authorization", "").partition(" ")
    if scheme.lower() != "bearer" or not hmac.compare_digest(given.encode(), key.encode()):
        raise NotSignedIn(
            "the API key is missing or wrong", field="api_key", fix="send the key that quorate api printed"
        )
