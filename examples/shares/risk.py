"""Credit scores: the mean score of a bank's clients, and how many are above 100."""

import quorate.shares as qs


@qs.program
def risk(clients, weights):
    score = clients["income"] * weights[0] + clients["debt"] * weights[1]
    return {"mean": qs.mean(score), "above": qs.sum(score > 100)}
