"""Finance: two banks have the same customers. How much has one lent to those who are late at the other?"""

import quorate.shares as qs

LOANS = qs.expect(150, {"loan": (0, 500_000)}, key="customer")
ARREARS = qs.expect(150, {"late": ["no", "yes"]}, key="customer")


@qs.program
def exposure(bank_a=LOANS, bank_b=ARREARS):
    return {"lent": qs.sum(bank_a["loan"]), "lent to late payers": qs.sum(bank_a["loan"] * bank_b["late"])}
