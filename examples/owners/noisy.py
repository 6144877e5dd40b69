"""A register asks how many of its older people were in a hospital, which protects its patients with noise."""

import quorate.shares as qs

VACCINATIONS = qs.expect(300, {"person": str, "age": (0, 120)})
STAYS = qs.expect(240, {"person": str, "nights": (0, 365)})


@qs.program(style="pandas")
def study(register=VACCINATIONS, hospital=STAYS):
    both = register.merge(hospital, on="person")
    return both[both["age"] >= 65]["nights"].clip(0, 14).agg(["count", "mean", "sem"])
