"""Law: two firms have different cases. What is a case settled for, with and without a mediator?"""

import quorate.shares as qs

COLUMNS = {"amount": (0, 1_000_000), "mediated": ["no", "yes"]}
FIRST, SECOND = qs.expect(80, COLUMNS), qs.expect(120, COLUMNS)


@qs.program
def settlements(firm_a=FIRST, firm_b=SECOND):
    firms = firm_a, firm_b
    mediated = sum(qs.sum(firm["mediated"]) for firm in firms)
    paid = sum(qs.sum(firm["amount"]) for firm in firms)
    paid_mediated = sum(qs.sum(firm["amount"] * firm["mediated"]) for firm in firms)
    others = len(firm_a) + len(firm_b) - mediated
    return {"with a mediator": paid_mediated / mediated, "without": (paid - paid_mediated) / others}
