"""The import path of release 0.2.0 for `quorate.products.anonymity.client.anonymous`."""

from quorate.products.anonymity.client.anonymous import (
    AnonymousClient,
    aconnect_anonymously,
    client_of_job,
    paid_identity,
    require_nameless,
)

__all__ = ["AnonymousClient", "aconnect_anonymously", "client_of_job", "paid_identity", "require_nameless"]
