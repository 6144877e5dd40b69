"""Prepares an unreleased output for a secure sum over several data owners (sites), which hides each one's numbers."""

from __future__ import annotations

import re
from decimal import Decimal

from quorate.client.hooks.secure_sum import SecureSum
from quorate.errors import BadTable, RevealingPlan
from quorate.model.units import MIB

NUMBERS_BYTES_MAX = MIB
_NUMBER = re.compile(rb"-?[0-9]{1,30}(\.[0-9]{1,30})?([eE][+-]?[0-9]{1,3})?")


def parse_numbers(name: str, content: bytes) -> list[Decimal]:
    """Return the numbers of a rectangular CSV file, row by row. Raises BadTable for anything else.

    A header is not accepted: it would not be part of the sum, so nothing could compare it between the sites.
    """
    fix = "refuse the request, and ask for a CSV file that contains only numbers, without a header"
    if len(content) > NUMBERS_BYTES_MAX:
        raise BadTable("the file is too large for a sum over sites", field=name, limit="1 MiB", fix=fix)
    rows = [line.removesuffix(b"\r").split(b",") for line in content.removesuffix(b"\n").split(b"\n")]
    for line, cells in enumerate(rows, 1):
        if len(cells) != len(rows[0]):
            raise BadTable(f"row {line} does not have as many cells as row 1", field=name, fix=fix)
        for column, cell in enumerate(cells, 1):
            if not _NUMBER.fullmatch(cell):
                raise BadTable(f"the cell in row {line}, column {column} is not a number", field=name, fix=fix)
    return [Decimal(cell.decode()) for cells in rows for cell in cells]


def require_only_sites(secure_sum: SecureSum, site_count: int) -> None:
    """Reject a proposed sum with more owners than the request has sites. The analyst could control the extra ones."""
    if len(secure_sum.owners) > site_count:
        raise RevealingPlan(
            f"the proposal lists {len(secure_sum.owners)} owners, but the request was made for only {site_count}",
            field="into",
            fix="ask the analyst for one request to all sites, and a proposal that lists only them",
        )


def describe_target(secure_sum: SecureSum) -> str:
    """Describe the sum and all its parties, as the checkers sign it and the record lists it."""
    owners = ", ".join(f"{name} (key {key})" for name, key in secure_sum.owners.items())
    return (
        f"proposal {secure_sum.proposal}: {secure_sum.recipient} learns the sum over at least {secure_sum.least} of "
        f"{owners}, from the operators {', '.join(secure_sum.operators)}"
    )
