"""`quorate shares`: the functions of `products/shares/client/library.py`, and `blame`. Help and `list` need no
numpy."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

from cyclopts import Parameter
from msgspec.structs import asdict

from quorate import errors
from quorate.cli import render
from quorate.cli.foreground import with_client
from quorate.cli.global_options import PLAIN, OutputOptions
from quorate.cli.help_pages import FOUND, PAID, WORLD, epilogue
from quorate.cli.job_ids import JobArgument, job_named
from quorate.cli.job_options import CHECKED, CLOCKS, OPERATORS_HELP, TableOptions, whole_number
from quorate.cli.option_cache import PreparedApp
from quorate.model.demands import allowed_parts
from quorate.model.mpc_session import TWO_CAN_READ
from quorate.products.shares.cli.owners import add_owner_commands

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.products.shares.client.tables import DataTable

F = TypeVar("F", bound=Callable[..., int])
WHO = f"Three operators compute on shares of your table. One share alone is noise. {TWO_CAN_READ}"
REFUSALS = (
    *(errors.UnreadableFile, errors.BadTable, errors.InvalidField, errors.CouldOverflow, errors.MissingExtra),
    *(*PAID, errors.SessionFailed, *WORLD),
)
BINS, BINS_MAX = 8, 256
FUNCTIONS: list[dict[str, str]] = []
TableFile = Annotated[Path, Parameter(help="A CSV file with a header, or a Parquet file.")]
OneColumn = Annotated[str, Parameter(help="The name of the column.")]
Features = Annotated[str, Parameter(help="The names of the columns to use, with commas between them.")]
PublicWeights = Annotated[bool, Parameter(help="Show the weights to the operators, which costs less.")]


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class LinearModel:
    """The options of a linear model."""

    on: Features
    weights: Annotated[tuple[str, ...], Parameter(allow_leading_hyphen=True)]
    """One number for each column, with commas between them; 9 places count. Repeat it for each of several classes."""
    bias: Annotated[str, Parameter(allow_leading_hyphen=True)] = "0"
    """The number that is added to the score, or one for each class."""
    public_weights: PublicWeights = False


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class LibraryOptions(TableOptions):
    """The options that each function of `quorate shares` has."""

    operators: Annotated[str | None, Parameter(group=CHECKED, help=OPERATORS_HELP)] = None
    allow: Annotated[tuple[str, ...], Parameter(group=CHECKED)] = ()
    """As for quorate run."""
    here: Annotated[bool, Parameter(group=CHECKED)] = False
    """Compute it on this machine with plain numpy. That needs no network and costs nothing."""
    quote: Annotated[bool, Parameter(group=CLOCKS)] = False
    """Only show the price, the bytes, the rounds, and who could read your data."""
    budget: Annotated[int | None, Parameter(group=CLOCKS, converter=whole_number)] = None
    """The most that may be held for one attempt, in micro-credits."""
    output: OutputOptions = PLAIN


USUAL = LibraryOptions()
app = PreparedApp(
    name="shares",
    help=WHO,
    help_epilogue=epilogue("quorate shares list\nquorate shares mean patients.csv --column age", *REFUSALS),
)
add_owner_commands(app)


def _function(example: str) -> Callable[[F], F]:
    """Makes a command, and its entry in `list`. The example begins with its name."""

    def add(command: F) -> F:
        name, purpose = example.split()[0], (command.__doc__ or "").partition("\n")[0]
        line = f"quorate shares {example}"
        FUNCTIONS.append({"name": name, "purpose": purpose, "example": line})
        page = epilogue(line, *REFUSALS)
        app.command(command, name=name, help=f"{purpose}\n\n{WHO}", help_epilogue=page, sort_key=len(FUNCTIONS))
        return command

    return add


def _table(file: Path, options: LibraryOptions) -> DataTable:
    from quorate.products.shares.cli.arguments import table_of

    return table_of(file, options)


def _titles(table: DataTable, names: str) -> list[str]:
    return [table.title(name.strip()) for name in names.split(",")]


def _compute(name: str, options: LibraryOptions, public: str = "", **arguments: Any) -> int:
    from quorate.cli import job_draft
    from quorate.client.client import COLLUDERS_PER_MILLE
    from quorate.products.shares.cli import function_call
    from quorate.products.shares.client import library
    from quorate.products.shares.client.drafts import PlanOptions

    program = getattr(library, name)
    if options.here:
        for option in ("operators", "allow", "quote", "budget"):
            if getattr(options, option) != getattr(USUAL, option):
                raise errors.ContradictoryOptions("given with --here", field=option, fix="give one of them")
        return function_call.previewed(program.preview(**arguments), options.output)
    terms = PlanOptions(
        operators=job_draft.operators_of(options.operators),
        budget_micro=job_draft.budget_of(options.budget),
        allow=allowed_parts(options.allow),
        name=name,
    )
    call = function_call.ready(program, arguments, terms, public)
    if options.quote:
        return function_call.quote(call, COLLUDERS_PER_MILLE, False, options.output)
    return function_call.run(call, options.output, brief=True)


@_function("sum patients.csv --column cost")
def total(file: TableFile, *, column: OneColumn, options: LibraryOptions = USUAL) -> int:
    """The sum of a column."""
    return _compute("sum", options, values=_table(file, options)[column])


@_function("mean patients.csv --column age")
def mean(file: TableFile, *, column: OneColumn, options: LibraryOptions = USUAL) -> int:
    """The mean of a column."""
    return _compute("mean", options, values=_table(file, options)[column])


@_function("variance patients.csv --column age")
def variance(file: TableFile, *, column: OneColumn, sample: bool = False, options: LibraryOptions = USUAL) -> int:
    """The variance of a column.

    Parameters
    ----------
    sample
        Divide by one less than the number of rows, as pandas and spreadsheets do.
    """
    return _compute("variance", options, values=_table(file, options)[column], sample=sample)


@_function("histogram patients.csv --column age --edges 0,40,65,120")
def histogram(
    file: TableFile,
    *,
    column: OneColumn,
    edges: Annotated[str | None, Parameter(allow_leading_hyphen=True)] = None,
    bins: int | None = None,
    options: LibraryOptions = USUAL,
) -> int:
    """How many rows are in each bin or category.

    Parameters
    ----------
    edges
        The edges of the bins. A bin holds its lower edge, and the last one holds both. Other values are not counted.
    bins
        Instead of --edges: so many equal bins over the range of the column (default 8).
    """
    from quorate.products.shares.cli.arguments import numbers_of

    values = _table(file, options)[column]
    if bool(values.categories) + (edges is not None) + (bins is not None) > 1:
        fix = "give one of --edges, --bins and --categories"
        raise errors.ContradictoryOptions("the bins are given twice", field="bins", fix=fix)
    if values.categories:
        return _compute("counts", options, values=values, categories=values.categories)
    count, width = BINS if bins is None else bins, values.high - values.low
    if not 1 <= count <= BINS_MAX:
        raise errors.InvalidField(str(bins), field="bins", limit=f"1 to {BINS_MAX}", fix="choose a number in between")
    even = [(values.low * count + width * at) / (count * 10**values.places) for at in range(count + 1)]
    cuts = even if edges is None else numbers_of(edges, "edges")
    return _compute("histogram", options, "the edges", values=values, edges=cuts)


@_function("correlation patients.csv --columns age,cost")
def correlation(file: TableFile, *, columns: Features, options: LibraryOptions = USUAL) -> int:
    """Pearson's correlation of two or more columns."""
    table = _table(file, options)
    return _compute("correlation", options, table=table, columns=_titles(table, columns))


@_function("regression patients.csv --target cost --on age,visits")
def regression(file: TableFile, *, target: OneColumn, on: Features, options: LibraryOptions = USUAL) -> int:
    """The coefficients of a linear regression."""
    table = _table(file, options)
    return _compute("regression", options, table=table, target=table.title(target), on=_titles(table, on))


@_function("train patients.csv --target readmitted --on age,visits")
def train(file: TableFile, *, target: OneColumn, on: Features, steps: int = 8, options: LibraryOptions = USUAL) -> int:
    """Approximate weights of a logistic regression, for a target of 0 and 1.

    Parameters
    ----------
    steps
        How many steps the gradient descent takes.
    """
    table = _table(file, options)
    from quorate.products.shares.client.library import training_set

    return _compute("train", options, data=training_set(table, table.title(target), _titles(table, on)), steps=steps)


@_function("score patients.csv --on age,visits --weights 0.04,0.3 --bias -4")
def score(file: TableFile, *, model: LinearModel, options: LibraryOptions = USUAL) -> int:
    """The probability that a logistic regression gives to each row."""
    return _linear("score", file, model, options)


@_function("classify clients.csv --on income,debt --weights 0.2,-0.5 --bias -100")
def classify(file: TableFile, *, model: LinearModel, options: LibraryOptions = USUAL) -> int:
    """The class of each row by a linear classifier, with secret or public weights."""
    return _linear("classify", file, model, options)


def _linear(name: str, file: Path, model: LinearModel, options: LibraryOptions) -> int:
    from quorate.products.shares.cli.arguments import numbers_of, weights_of

    table, public = _table(file, options), model.public_weights
    classes = [numbers_of(text, "weights") for text in model.weights]
    weights = weights_of(list(itertools.zip_longest(*classes)) if classes[1:] else classes[0], "weights", public=public)
    bias = weights_of(numbers_of(model.bias, "bias"), "bias", public=public)
    on = _titles(table, model.on)
    return _compute(name, options, "the weights" if public else "", table=table, on=on, weights=weights, bias=bias)


@_function("search clients.csv --column name --find client-017 --get debt")
def search(file: TableFile, *, column: OneColumn, find: str, get: str, options: LibraryOptions = USUAL) -> int:
    """Look up a secret key in a secret list.

    Parameters
    ----------
    find
        The key, as it is written in the column. No operator alone learns it, or whether it is there.
    get
        The column whose value you want. If several rows have the key, you get their sum.
    """
    from quorate.products.shares.cli.arguments import keys_of

    table = _table(file, options)
    keys, wanted = keys_of(table, column, find)
    return _compute("search", options, keys=keys, values=table[get], wanted=wanted)


@_function("network clients.csv --on income,debt --model network.json")
def network(
    file: TableFile,
    *,
    on: Features,
    model: Path,
    public_weights: PublicWeights = False,
    options: LibraryOptions = USUAL,
) -> int:
    """The class of each row by a small neural network with ReLU.

    Parameters
    ----------
    model
        A JSON file with "layers". Each has "weights", with one row for each input, and "bias". 9 places count.
    """
    from quorate.products.shares.cli.arguments import layers_of

    table, layers = _table(file, options), layers_of(model, public=public_weights)
    public = "the weights" if public_weights else ""
    return _compute("network", options, public, table=table, on=_titles(table, on), layers=layers)


@app.command(name="list", help_epilogue=epilogue("quorate shares list"), sort_key=0)
def list_functions(*, output: OutputOptions = PLAIN) -> int:
    """List the functions, each with an example."""
    if output.json:
        render.say_json({"functions": FUNCTIONS, "who_could_read": WHO})
        return 0
    for function in FUNCTIONS:
        render.say(f"{function['purpose']}\n  {function['example']}")
    render.note(
        f"{WHO}\nThe files are in examples/shares. "
        "docs/guides/privacy/shares.md shows how to write a function of your own."
    )
    return 0


@app.command(
    help_epilogue=epilogue("quorate shares blame 3fa41b2c", *FOUND, errors.NotFinished, errors.MissingKey, *WORLD)
)
def blame(job: JobArgument = None, *, output: OutputOptions = PLAIN) -> int:
    """Name the operator that lied in a job, or the two between whom the lie happened.

    It replays all three parties on this machine. The answer holds if at most one of them is dishonest. Any two of them
    together could read your data, and could make the third look like a liar.
    """

    async def work(client: Client) -> int:
        view = await job_named(client, job, "shares")
        found = await client.blame(view.job)
        if output.json:
            render.say_json({"job": view.job, **asdict(found)})
        else:
            render.say_filled(found.sentence)
        return 0

    return with_client(work)
