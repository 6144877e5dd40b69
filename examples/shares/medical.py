"""Medical statistics: what smokers and others cost, and how many old patients came back."""

import quorate.shares as qs


@qs.program
def medical(patients, old=65):
    smokes, cost = patients["smoker"] == "yes", patients["cost"]
    return {
        "smokers": qs.sum(smokes),
        "mean cost of smokers": qs.sum(cost * smokes) / qs.sum(smokes),
        "mean cost of others": qs.sum(cost * ~smokes) / qs.sum(~smokes),
        "old and readmitted": qs.sum((patients["age"] >= old) * patients["readmitted"]),
    }
