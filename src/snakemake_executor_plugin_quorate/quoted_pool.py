"""Prints the odds of a workflow's votes, and holds its jobs back while too few operators are online for those odds."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

import quorate
from quorate import errors
from quorate.client.batches.operator_pool import OperatorPool
from quorate.client.batches.quoted_odds import describe_batch_odds, describe_too_few


class ThinPoolError(Exception):
    """A job must wait, because more than a third of the quoted operators cannot be drawn. Its text says how many."""


class QuotedPool:
    """The operators that could run the workflow's rules before its first job was submitted."""

    def __init__(self, compute: quorate.Quorate, say: Callable[[str], None], *, accepts_smaller: bool) -> None:
        self._compute = compute
        self._say = say
        self._accepts_smaller = accepts_smaller
        self._operators: set[str] = set()
        self._pool: OperatorPool | None = None
        self._announced: set[tuple[int, int]] = set()

    def observe_first_quote(self, quote: quorate.Quote) -> None:
        """Count the operators of a rule's quote, and print its odds."""
        self._operators.update(offer.operator for offer in quote.offers)
        self._announce(quote)

    def require_quoted_odds(self, quote: quorate.Quote) -> None:
        """Raise ThinPoolError unless the job with this quote may be submitted now."""
        if quote.replicas == 1:  # the user has waived the vote for this rule
            return
        if self._accepts_smaller:
            self._announce(quote)
            return
        if self._pool is None:
            self._pool = OperatorPool.for_varied_jobs(self._operators)
        with contextlib.suppress(errors.UserError):  # a token may lack the scope
            self._pool.observe_providers(self._compute.providers().providers)
        try:
            self._pool.observe_quote(quote)
        except errors.CohortTooLarge as error:
            raise ThinPoolError(error.message) from None
        except errors.UnaffordableJob as error:
            raise errors.UnaffordableJob(error.message, fix="run Snakemake with a higher --quorate-budget") from None
        if quote.risk and quote.risk.operators < self._pool.operators_min:
            # Few operators have the resources for this step, so the odds that were printed do not cover it.
            self._announce(quote)

    def _announce(self, quote: quorate.Quote) -> None:
        """Print the odds once for each size of the pool and of the vote, since they change a little with every job."""
        risk = quote.risk
        if risk is None or quote.replicas == 1 or (risk.operators, quote.replicas) in self._announced:
            return
        self._announced.add((risk.operators, quote.replicas))
        self._say(describe_batch_odds(risk, runs=None) or describe_too_few(risk))
