# ruff: noqa: A004
"""Three operators compute on data that none of them can read. Any two of them together could read it.

    import quorate.shares as qs

    @qs.program
    def older(patients, limit):
        return qs.sum(patients["age"] > limit)

    older.run(qs.table("patients.csv"), 65)

docs/guides/privacy/shares.md is the guide, and docs/guides/privacy/owners.md that for the tables of several owners.
docs/guides/privacy/studies.md has joins and regressions. The code is in `products/shares/`.
"""

from quorate.errors import MissingExtra

try:
    import numpy  # noqa: F401
except ImportError:
    raise MissingExtra("numpy", "shares") from None

from quorate.products.shares.client import library
from quorate.products.shares.client.frames.analyses import cox, glm, kaplan_meier, logrank
from quorate.products.shares.client.frames.frame import concat
from quorate.products.shares.client.frames.series import cut
from quorate.products.shares.client.functions import (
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
    median,
    min,
    minimum,
    one_hot,
    outer,
    percentile,
    public,
    quantile,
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
from quorate.products.shares.client.functions import missing as __getattr__  # noqa: F401
from quorate.products.shares.client.owners.blocking import (
    gather,
    join,
    propose,
    propose_average,
    read_proposal,
    withdraw,
)
from quorate.products.shares.client.program import SharesProgram, program
from quorate.products.shares.client.studies.stand_ins import expect
from quorate.products.shares.client.tracing.secret import Secret
from quorate.tables import DataTable, table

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
    "concat",
    "concatenate",
    "convolve",
    "corrcoef",
    "cov",
    "cox",
    "cumsum",
    "cut",
    "dot",
    "exp",
    "expect",
    "gather",
    "glm",
    "histogram",
    "inv",
    "join",
    "kaplan_meier",
    "library",
    "log",
    "logrank",
    "lookup",
    "max",
    "maximum",
    "mean",
    "median",
    "min",
    "minimum",
    "one_hot",
    "outer",
    "percentile",
    "program",
    "propose",
    "propose_average",
    "public",
    "quantile",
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
