"""`quorate function`: manages the functions and models that this machine's providers sell. A model `is_added` if it is
not from the catalogue. A function is *exact* if it gives the same bytes on every machine."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

from cyclopts import App, Parameter
from msgspec.structs import asdict

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.purge import confirm_purge
from quorate.cli.terminal import foreground, render
from quorate.client.formatting.rates import rates
from quorate.client.formatting.units import size
from quorate.execute.functions.task import NAME
from quorate.home.config import BASE_MICRO, MEGA_FUEL_MICRO, home_folder
from quorate.home.paths import is_local
from quorate.model.offer import FunctionOffer, Prices, prices_of

if TYPE_CHECKING:
    from quorate.execute.functions.catalogue import CatalogueModel
    from quorate.model.responses.monitoring_views import FunctionView
    from quorate.node.roles.provider.functions import FunctionStore

OFFERED_WITHIN_S = 20.0

app = App(
    name="function",
    help="Sell models, and functions of installed Python packages.",
    help_epilogue=epilogue("quorate function list\nquorate function add search", errors.NoSuchFunction),
)


@app.command(
    help_epilogue=epilogue(
        "quorate function add search\nquorate function add matmul --per-minute 3000000",
        errors.NoSuchFunction,
        errors.BrokenFunction,
        errors.InvalidField,
        errors.UnreadableFile,
        errors.AboveCap,
        errors.MissingExtra,
        errors.UnsupportedMachine,
        errors.WorldError,
        done="the function is for sale",
    )
)
def add(
    name: str,
    /,
    *,
    per_call: int | None = None,
    per_minute: int | None = None,
    per_mebibyte: int | None = None,
    per_mega_fuel: int | None = None,
    folder: Annotated[Path | None, Parameter(name="--from")] = None,
    gpu: int | None = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Test a function in the jail and sell it, or change its prices. Running providers offer it at once.

    A model is downloaded and converted first. A package is loaded with your rights, so add only what you trust. Prices
    are in micro-credits and add up. If you set none, the function costs as much as a program: 100 per call, and 10 per
    million fuel. A minute of CPU time then costs 3,000,000.

    Parameters
    ----------
    name
        The function or model, as `quorate function list` names it. A task, such as translate, selects its default
        model. Add another model as hf:OWNER/NAME@REVISION, or by the path of its directory.
    per_call
        The price of each call, in micro-credits.
    per_minute
        Micro-credits per minute of run time, or of audio for speech models. Each started second is billed.
    per_mebibyte
        The price of a MiB of input and result, in micro-credits.
    per_mega_fuel
        Micro-credits per million fuel. For a function, one second of CPU time counts as 5,000 million fuel.
    folder
        Read the model's files from this directory instead of downloading them.
    gpu
        Give an installed function this NVIDIA GPU, as `nvidia-smi -L` numbers it, in a weaker jail. This has never been
        tested on a real GPU.
    """
    given = {"base": per_call, "minute": per_minute, "mebibyte": per_mebibyte, "mega_fuel": per_mega_fuel}
    named = {what: amount for what, amount in given.items() if amount is not None}
    prices = prices_of(**named) if named else usual_prices()
    if _is_directory(name) and folder:
        raise errors.ContradictoryOptions(f"{name} is already a directory", field="from", fix="omit --from")
    folder = Path(name) if _is_directory(name) else folder
    model = _model_for(name)
    uuid = "" if gpu is None else _gpu_for(model.name if model and model.is_added else name, gpu)
    if model:
        name = model.name
        _prepare(model, folder, prices)
    elif folder:
        raise _no_model(name, "from")
    else:
        _refuse_misspelt_model(name)
    began_s = time.monotonic()
    function = _store().add(name, prices, render.note, uuid)
    foreground.on_interruption(f"interrupted; {name} is for sale, and providers offer it once they have loaded it")
    _wait_for_offers(name, function, time.monotonic() - began_s)
    return output.answer(
        _plain(function), f"{name} is for sale: {rates(function.prices)}; {'' if function.exact else 'not '}exact"
    )


def _is_directory(name: str) -> bool:
    """Return whether `name` is a directory path. A plain name never is, so a directory cannot shadow a function."""
    return not NAME.fullmatch(name) and os.path.isdir(name)


def _model_for(name: str) -> CatalogueModel | None:
    """Resolve a catalogue name, a Hugging Face reference or a directory to a model, or return None."""
    from quorate.execute.functions.added.names import HUB_PREFIX
    from quorate.execute.functions.added.records import recall_model
    from quorate.execute.functions.added.sources import describe_directory, describe_hub_model
    from quorate.node.roles.provider.functions import model_named

    if name.startswith(HUB_PREFIX):
        return recall_model(describe_hub_model(name))
    model = describe_directory(Path(name)) if _is_directory(name) else model_named(name)
    return recall_model(model) if model else None


def _prepare(model: CatalogueModel, folder: Path | None, prices: Prices) -> None:
    from quorate.cli.market.model_download import install_model
    from quorate.node.roles.provider.functions import model_named

    if model_named(name := model.name) is None:
        fix = f"add {name} to sell the package's function, or choose another model"
        raise errors.InvalidField(
            f"an installed package already provides a function named {name}", field="function", fix=fix
        )
    if not model.files:
        fix = "add it as hf:OWNER/NAME@REVISION, or by the path of its directory"
        raise errors.NoSuchFunction(f"the files of {name} are not on this machine", field="function", fix=fix)
    _store().check(name, prices)
    install_model(model, folder, max(1, next(_poll_offers(name), []).count(None)))
    render.note("testing it against its known answer")


def _gpu_for(name: str, index: int) -> str:
    from quorate.execute.functions.gpu import gpu_uuid
    from quorate.node.roles.provider.functions import model_named

    if model_named(name):
        message = f"{name} is a catalogue model, and those give exact results only on the CPU"
        raise errors.InvalidField(message, field="gpu", fix="omit --gpu")
    uuid = gpu_uuid(index)
    render.note(f"testing on {uuid}, in a weaker jail; this part of Quorate was never run on a GPU before its release")
    return uuid


def usual_prices() -> Prices:
    return prices_of(BASE_MICRO, MEGA_FUEL_MICRO)


@app.command(name="list", help_epilogue=epilogue("quorate function list\nquorate function list --json"))
def list_functions(*, output: OutputOptions = PLAIN) -> int:
    """Show the functions of the installed packages, the catalogue of models, and what you sell."""
    from quorate.execute.functions.added.names import find_model
    from quorate.execute.functions.added.records import recall_model, recorded_names
    from quorate.execute.functions.catalogue import catalogue
    from quorate.execute.functions.installed import installed_functions

    sold = {one.name: one for one in _store().listed()}
    packages = {name: "not installed" for name in sold if not find_model(name)}
    packages |= {one.name: one.package for one in installed_functions()}
    ranked = sorted(catalogue().values(), key=lambda model: (model.task, model.rank))
    others = sorted({*sold, *recorded_names()} - catalogue().keys())
    ranked += map(recall_model, filter(None, map(find_model, others)))
    models = [(_describe(model), sold.get(model.name)) for model in ranked if model.name not in packages]
    rows = [(name, package, sold.get(name)) for name, package in sorted(packages.items())]
    if output.json:
        found = [{"name": name, "package": package, "sold": one and _plain(one)} for name, package, one in rows]
        render.say_json(
            {"functions": found, "models": [model | {"sold": one and _plain(one)} for model, one in models]}
        )
        return 0
    shown = [(name, package, rates(one.prices) if one else "not for sale") for name, package, one in rows]
    render.say_table(("function", "package", "price"), shown)
    render.say()
    render.say_table(("model", "task", "download", "licence", "price"), [_model_row(*one) for one in models])
    for model in ranked:
        if model.is_added and model.repository:
            render.say(f"{model.name} is hf:{model.repository}@{model.revision}")
    if any(model["installed"] for model, _ in models):
        render.say("\nto free the disk: quorate function remove MODEL --purge")
    return 0


@app.command(
    help_epilogue=epilogue(
        "quorate function remove search", errors.InvalidField, errors.PolicyRefused, errors.WorldError
    )
)
def remove(name: str, /, *, purge: bool = False, yes: bool = False, output: OutputOptions = PLAIN) -> int:
    """Stop selling a function. Its package stays installed, and calls that are running continue.

    Parameters
    ----------
    name
        The function, as `quorate function list` names it.
    purge
        Also delete the converted files of a model.
    yes
        Do not ask before a purge.
    """
    model = _model_for(name)
    if purge and not model:
        raise _no_model(name, "purge")
    if purge and model:
        confirm_purge(
            [f"the converted files of {model.name}, for every home directory of this user"],
            yes=yes,
            as_json=output.json,
        )
    # `name` may be both a task and a function still for sale; then remove the function.
    if model and name not in _store().changed_ns():
        name = model.name
    if removed := _store().remove(name):
        _wait_for_offers(name, None)
    answer = {"name": name, "removed": removed}
    lines = [f"{name} is no longer for sale" if removed else f"{name} was not for sale"]
    if model and purge:
        answer["freed_bytes"] = freed_bytes = _delete(model)
        download = f"; to delete its download too: hf cache rm model/{model.repository}" if model.repository else ""
        lines.append(f"freed {size(freed_bytes)}{download}")
    elif model and _describe(model)["installed"]:
        lines.append(f"its files stay; to free the disk: quorate function remove {model.name} --purge")
    return output.answer(answer, *lines)


def _refuse_misspelt_model(name: str) -> None:
    from difflib import get_close_matches

    from quorate.execute.functions.catalogue import catalogue
    from quorate.execute.functions.installed import installed_functions

    near = get_close_matches(name.rpartition("/")[2].lower(), catalogue())
    if os.path.isdir(name):
        near = [f"./{name}"]
    elif name.count("/") == 1 and name[0].isalnum():
        near.append(f"hf:{name}")
    if near and all(one.name != name for one in installed_functions()):
        fix = f"add {' or '.join(near)}, or see `quorate function list`"
        raise errors.NoSuchFunction(
            f"neither the model catalogue nor an installed package provides {name}", field="function", fix=fix
        )


def _no_model(name: str, option: str) -> errors.InvalidField:
    fix = f"omit --{option}, or choose a model from `quorate function list`"
    return errors.InvalidField(f"{name} is not a model in the catalogue", field=option, fix=fix)


def _store() -> FunctionStore:
    from quorate.node.roles.provider.functions import FunctionStore

    return FunctionStore(home_folder())


def _plain(function: FunctionOffer) -> dict[str, Any]:
    digests = {"id": function.id.hex(), "build": function.build.hex()}
    return asdict(function) | digests | {"prices": asdict(function.prices)}


def _describe(model: CatalogueModel) -> dict[str, Any]:
    from quorate.execute.functions.catalogue import converted_folder

    fields = ("name", "task", "repository", "revision", "licence", "notice", "download_bytes", "loaded_bytes")
    is_here = os.path.isdir(converted_folder(model))
    return {field: getattr(model, field) for field in fields} | {"default": model.rank == 1, "installed": is_here}


def _model_row(model: dict[str, Any], sale: FunctionOffer | None) -> tuple[str, ...]:
    from quorate.node.roles.provider.functions import needs_conversion

    if model["installed"]:
        state = rates(sale.prices) if sale else "on disk, not for sale"
    elif sale and needs_conversion(sale.name):
        state = f"{rates(sale.prices)}, once a provider has converted it"
    else:
        state = "files are missing: add it again" if sale else "not for sale"
    task = model["task"] + (" (default)" if model["default"] else "")
    licence = "; ".join(filter(None, (model["licence"], model["notice"])))
    return model["name"], task, size(model["download_bytes"]), licence, state


def _delete(model: CatalogueModel) -> int:
    """Delete a model's files once all providers have unloaded it, and return the number of bytes freed."""
    from quorate.execute.functions.added.records import forget_model
    from quorate.execute.functions.model_install import delete_model

    until = time.monotonic() + OFFERED_WITHIN_S
    while (freed_bytes := delete_model(model)) is None:
        if time.monotonic() > until:
            fix = "wait for its calls to end, remove it in every QUORATE_HOME that sells it, and try again"
            raise errors.WorldError(
                "the model is no longer for sale here, but a provider still has it loaded", field=model.name, fix=fix
            )
        time.sleep(0.2)
    forget_model(model)
    return freed_bytes


def _poll_offers(name: str) -> Iterator[list[FunctionView | None]]:
    """Poll the local network, if it is up, and yield a list of each ready provider's offer for `name`, or None."""
    from quorate import connect

    if is_local(str(home_folder())):
        with contextlib.suppress(errors.QuorateError), connect() as client:
            while True:
                ready = (provider for provider in client.providers().providers if provider.state == "ready")
                yield [next((one for one in provider.functions if one.name == name), None) for provider in ready]
                time.sleep(0.1)


def _wait_for_offers(name: str, function: FunctionOffer | None, load_s: float = 0) -> None:
    """Wait until the offers are updated, since `quorate run` may follow. `load_s` is how long the function took to load
    here. The timeout grows by twice that for each provider, because they all load it on the same cores."""
    began_s, wanted = time.monotonic(), function and (function.build.hex(), function.prices)
    for sales in _poll_offers(name):
        behind = sum((sale and (sale.build, sale.prices)) != wanted for sale in sales)
        if not behind:
            return
        if time.monotonic() - began_s > OFFERED_WITHIN_S + 2 * load_s * len(sales):
            render.note(
                f"{behind} of {len(sales)} providers have not updated their offers yet; `quorate logs` may show why"
            )
            return
