"""A lender's rule. The applicant proves that the score reaches the bar, and shows neither income nor debts."""

from mhr import export, nat


@export
def at_least(income: nat, debts: nat, years: nat, bar: nat) -> bool:
    score = 300 + income // 250 + years * 12 - debts // 100
    return score >= bar
