"""The products that have pages in the dashboard."""

from quorate.dashboard.page import Section
from quorate.products.clauses.dashboard import CLAUSES_SECTION
from quorate.products.contracts.dashboard import CONTRACTS_SECTION
from quorate.products.services.dashboard import SERVICES_SECTION

SECTIONS: tuple[Section, ...] = (
    SERVICES_SECTION,
    CONTRACTS_SECTION,
    CLAUSES_SECTION,
)
