"""`quorate contract cost`: computes the cost of calls from the code, or from a run on the reference interpreter."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.api import error_codes
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import render
from quorate.cli.terminal.foreground import with_client
from quorate.errors import InvalidField
from quorate.language import reference
from quorate.language.binary import encode
from quorate.language.declaration import contract_of
from quorate.language.host import Call, CallEnd
from quorate.language.least_cycles import least_cycles
from quorate.market.amount_formatting import in_credits
from quorate.products.contracts.cli.inputs import NO_ONE, context_of, load_contract, local_arguments, read_state
from quorate.products.contracts.cli.prices import Tariff, prices_of, tariff, tariffs_of_network

if TYPE_CHECKING:
    from quorate.language.verify import VerifiedContract
PRICE_MAX = 10**15

app = App(
    name="cost",
    help_epilogue=epilogue(
        "quorate contract cost counter.mhb\n"
        "quorate contract cost counter.mhb add --arg amount=5\n"
        "quorate contract cost counter.mhb --price-per-mega-cycle 40\n"
        "quorate contract cost counter.mhb add --arg amount=5 --providers",
        errors.UnreadableFile,
        errors.InvalidField,
        errors.BadContract,
        errors.UnknownFunction,
        errors.WrongArguments,
        errors.CompileError,
        errors.NoNetwork,
        others="51 the requested call did not return",
    ),
)


@app.default
def cost(
    file: Annotated[Path, Parameter(show_default=False)],
    function: Annotated[str, Parameter(show_default=False)] = "",
    *,
    arg: Annotated[tuple[str, ...], Parameter(allow_leading_hyphen=True)] = (),
    state: Annotated[Path | None, Parameter(show_default=False)] = None,
    sender: str = NO_ONE,
    self_id: Annotated[str, Parameter(name="--self", show_default=False)] = "",
    balance: Annotated[int | None, Parameter(show_default=False)] = None,
    epoch: int = 0,
    price_per_mega_cycle: Annotated[int | None, Parameter(show_default=False)] = None,
    price_base: Annotated[int, Parameter(show_default=False)] = 0,
    providers: bool = False,
    output: OutputOptions = PLAIN,
) -> int:
    """Show what calls of a contract cost, in cycles.

    With a function and its arguments, show the exact cycles of that call. Otherwise show, for each function, the
    minimum cycles of a successful call and the maximum that the contract allows.

    Parameters
    ----------
    file
        The binary, or the Python source (.py).
    function
        An exported function.
    arg
        One argument as NAME=VALUE, as for quorate contract run.
    state
        A file with the state that the call starts from (default: empty). The file is not changed.
    sender
        The caller's id: 16 bytes, hexadecimal after 0x.
    self_id
        The contract's own id: 16 bytes, hexadecimal after 0x (default: the start of its code's digest).
    balance
        The contract's balance, including the deposit of this call, in micro-credits.
    epoch
        The ledger epoch that the contract sees.
    price_per_mega_cycle
        Also show prices, at this many micro-credits per million cycles, rounded up to a full million.
    price_base
        Add this many micro-credits to the price of each run.
    providers
        Show the prices of the providers on the running network that could run the contract now.
    """
    contract = load_contract(file)
    tariffs = _tariffs(price_base, price_per_mega_cycle) + (_tariffs_of_network(contract) if providers else [])
    if not function:
        if arg:
            raise InvalidField(
                "--arg was passed without a function to call",
                field="arg",
                fix="add the name of the function after the file",
            )
        _show_all(contract, tariffs, output)
        return error_codes.OK
    call = Call(function, local_arguments(contract, function, arg))
    context = context_of(contract.address, self_id, sender, epoch, balance)
    outcome = reference.run(contract, call, read_state(state), context)
    _show_call(function, outcome, contract.binary.max_cycles, tariffs, output)
    return error_codes.OK if outcome.status == "ok" else error_codes.TABLE[errors.JobFailed].exit_code


def _tariffs(base: int, per_mega_cycle: int | None) -> list[Tariff]:
    for field, amount in (("price_base", base), ("price_per_mega_cycle", per_mega_cycle or 0)):
        if not 0 <= amount <= PRICE_MAX:
            raise InvalidField(
                f"the price {amount} is out of range", field=field, limit=f"0 to {PRICE_MAX} micro-credits"
            )
    if per_mega_cycle is None:
        if base:
            raise InvalidField(
                "--price-base was passed without --price-per-mega-cycle", field="price_base", fix="pass both options"
            )
        return []
    return [tariff("price", base, per_mega_cycle)]


def _tariffs_of_network(contract: VerifiedContract) -> list[Tariff]:
    return with_client(lambda client: tariffs_of_network(client, contract_of(encode(contract.binary))))


def _show_all(contract: VerifiedContract, tariffs: list[Tariff], output: OutputOptions) -> None:
    most = contract.binary.max_cycles
    least = least_cycles(contract)
    if output.json:
        functions = [
            {"function": name, "at_least": cycles, "at_most": most, "prices": _priced(tariffs, most, cycles, most)}
            for name, cycles in least.items()
        ]
        render.say_json({"address": contract.address.hex(), "functions": functions})
        return
    render.say_table(
        ["function", "min cycles", "max cycles"], [[name, _known(cycles), most] for name, cycles in least.items()]
    )
    if tariffs:
        render.say("")
        titles = ["credits", *least]
        rows = [[one.provider, *(_range(one, cycles, most) for cycles in least.values())] for one in tariffs]
        render.say_table(titles, rows)


def _range(tariff: Tariff, least: int | None, most: int) -> str:
    (low,), (high,) = prices_of(least, most, [tariff]), prices_of(most, most, [tariff])
    return f"{_price(low, unit=False)} to {_price(high, unit=False)}" if low != high else _price(low, unit=False)


def _priced(tariffs: list[Tariff], limit: int, *cycles: int | None) -> list[dict[str, object]]:
    """Return each provider's prices for the given cycle counts, in micro-credits."""
    prices = [prices_of(one, limit, tariffs) for one in cycles]
    return [{"provider": one.provider, "micro": [row[i] for row in prices]} for i, one in enumerate(tariffs)]


def _show_call(function: str, outcome: CallEnd, limit: int, tariffs: list[Tariff], output: OutputOptions) -> None:
    if output.json:
        data = {"function": function, "status": outcome.status.value, "trap": outcome.trap.name, "code": outcome.code}
        render.say_json({**data, "cycles": outcome.cycles, "prices": _priced(tariffs, limit, outcome.cycles)})
        return
    if outcome.status != "ok":
        why = outcome.trap.name if outcome.status == "trap" else "the call needs state or a balance that was not passed"
        render.say(f"{outcome.status.value}: {why}" + (f", code {outcome.code}" if outcome.code else ""))
    render.say(f"cycles    {outcome.cycles}")
    for one, price in zip(tariffs, prices_of(outcome.cycles, limit, tariffs), strict=True):
        render.say(f"{one.provider:<9} {_price(price)}")


def _price(micro: int | None, *, unit: bool = True) -> str:
    return _known(None) if micro is None else in_credits(micro, unit=unit)


def _known(amount: int | None) -> str:
    return "never returns" if amount is None else str(amount)
