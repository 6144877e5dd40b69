"""A vaccination register and a hospital link their tables, without learning which people they have in common."""

import quorate.shares as qs

VACCINATIONS = qs.expect(300, {"person": str, "age": (0, 120), "doses": (0, 2)})
STAYS = qs.expect(240, {"person": str, "nights": (0, 365), "died": (0, 1)})


@qs.program(style="pandas")
def study(register=VACCINATIONS, hospital=STAYS):
    both = register.merge(hospital, on="person")
    old = both[both["age"] >= 65]
    return old.groupby("doses")["nights"].mean(), qs.glm(old, "died", ["age", "doses"], family="binomial")
