# ruff: noqa: A004
"""Three operators compute on data that none of them can read. Any two of them together could read it.

    import quorate.shares as qs

    @qs.program
    def older(patients, limit):
        return qs.sum(patients["age"] > limit)

    older.run(qs.table("patients.csv"), 65)

docs/shares.md is the guide, and docs/owners.md that for the tables of several owners. The code is in `client/shares/`.
"""

from quorate.errors import MissingExtra

try:
    import numpy  # noqa: F401
except ImportError:
    raise MissingExtra("numpy", "shares") from None

from quorate.client.owners.calls import gather, join, propose, propose_average, read_proposal, withdraw
from quorate.client.owners.proposing import expect
from quorate.client.shares import library
from quorate.client.shares.functions import (
    abs,
    all,
    any,
    argmax,
    argmin,
    clip,
    concatenate,
    convolve,
    corrcoef,
    cov,
    cumsum,
    dot,
    exp,
    histogram,
    inv,
    log,
    lookup,
    max,
    maximum,
    mean,
    min,
    minimum,
    one_hot,
    outer,
    public,
    relu,
    repeat,
    rescale,
    round,
    secret,
    sigmoid,
    solve,
    sqrt,
    stack,
    std,
    sum,
    var,
    where,
)
from quorate.client.shares.functions import missing as __getattr__  # noqa: F401
from quorate.client.shares.program import SharesProgram, program
from quorate.client.shares.tables import DataTable, table
from quorate.client.shares.tracing.secret import Secret

__all__ = [
    "DataTable",
    "Secret",
    "SharesProgram",
    "abs",
    "all",
    "any",
    "argmax",
    "argmin",
    "clip",
    "concatenate",
    "convolve",
    "corrcoef",
    "cov",
    "cumsum",
    "dot",
    "exp",
    "expect",
    "gather",
    "histogram",
    "inv",
    "join",
    "library",
    "log",
    "lookup",
    "max",
    "maximum",
    "mean",
    "min",
    "minimum",
    "one_hot",
    "outer",
    "program",
    "propose",
    "propose_average",
    "public",
    "read_proposal",
    "relu",
    "repeat",
    "rescale",
    "round",
    "secret",
    "sigmoid",
    "solve",
    "sqrt",
    "stack",
    "std",
    "sum",
    "table",
    "var",
    "where",
    "withdraw",
]  # fmt: skip
