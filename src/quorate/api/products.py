"""The products that the API serves, and the list of all endpoints."""

from quorate.api.endpoints import (  # noqa: F401  loading them declares the endpoints and the guards of the kernel
    access,
    admission,
    authorization,
    blobs,
    channels,
    data_sets,
    disputes,
    drain,
    earnings,
    evm,
    friends,
    governance,
    grants,
    job_posts,
    jobs,
    keys,
    market,
    money,
    monitoring,
    operations,
    overview,
    policies,
    prices,
    reservations,
    upgrades,
)
from quorate.api.endpoints.registry import DECLARED
from quorate.api.plugin import ApiPlugin
from quorate.products.anonymity.api.plugin import ANONYMITY_API
from quorate.products.clauses.api.plugin import CLAUSES_API
from quorate.products.contracts.api.plugin import CONTRACTS_API
from quorate.products.services.api.plugin import SERVICES_API

PLUGINS: tuple[ApiPlugin, ...] = (
    ANONYMITY_API,
    CLAUSES_API,
    CONTRACTS_API,
    SERVICES_API,
)

ENDPOINTS = (
    *sorted((one for one in DECLARED if one.module.startswith("quorate.api.")), key=lambda one: one.module),
    *(one for plugin in PLUGINS for module in plugin.modules for one in DECLARED if one.module == module.__name__),
)
"""All endpoints, for serving and describing the API. Their order does not depend on the order of imports."""
