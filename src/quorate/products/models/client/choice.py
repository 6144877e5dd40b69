"""Chooses a model for a task from what providers sell. A *build* is a digest of a model's files and code."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from typing import TYPE_CHECKING, NamedTuple

from quorate.client.drafting.defaults import SMALL_QUORUM
from quorate.errors import NoSuchFunction
from quorate.execute.functions.added.names import HUB_PREFIX, find_model
from quorate.execute.functions.added.sources import describe_hub_model
from quorate.execute.functions.catalogue import CatalogueModel, catalogue, models_of
from quorate.execute.functions.model_build import catalogue_build

if TYPE_CHECKING:
    from quorate.client.client import Client


class Sellers(NamedTuple):
    """How many operators sell each name: in `models` with the catalogue's build, and in `others` with any other."""

    models: Counter[str]
    others: Counter[str]

    def means_other(self, name: str) -> bool:
        """Return whether `name` refers to a function outside the catalogue. The majority of operators decides, so that
        none can hijack a name. In a tie, a task's name means that function: the model can be bought by its own name."""
        if find_model(name):
            return self.others[name] > self.models[name]
        return self.others[name] >= max(1, *(self.models[model.name] for model in models_of(name)))

    @property
    def buyable(self) -> Counter[str]:
        """The seller counts of the names for which a job would get the catalogue's build."""
        return Counter({name: count for name, count in self.models.items() if not self.means_other(name)})


async def sellers(client: Client, operators: Collection[str] = (), regions: Collection[str] = ()) -> Sellers:
    providers = [
        one
        for one in (await client.providers()).providers
        if one.state == "ready" and one.operator in (operators or [one.operator])
        if one.region in (regions or [one.region])
    ]
    offers = [(sold, one.operator) for one in providers for sold in one.functions]
    models = filter(None, map(find_model, {sold.name for sold, _ in offers}))
    builds = {model.name: catalogue_build(model).hex() for model in models}
    found = Sellers(Counter(), Counter())
    for name, is_model, _ in {(sold.name, sold.build == builds.get(sold.name), who) for sold, who in offers}:
        (found.models if is_model else found.others)[name] += 1
    return found


def resolve_model(name: str) -> CatalogueModel | None:
    """Return the model called `name`, if any. For `hf:...` this blocks to query the Hugging Face hub, because a
    provider could pass off other files as that revision."""
    return describe_hub_model(name) if name.startswith(HUB_PREFIX) else find_model(name)


def best_sold(name: str, sold: Counter[str], needed: int = SMALL_QUORUM.replicas) -> CatalogueModel:
    """Return the named model, or the task's best model that `needed` operators sell, or else its most sold one."""
    if name in catalogue():
        return catalogue()[name]
    best = max(models_of(name), key=lambda model: min(needed, sold[model.name]))
    if not sold[best.name]:
        fix = (
            f"ask providers to run quorate function add {name} with your release of Quorate, or wait if they have "
            "just started"
        )
        raise NoSuchFunction(f"no suitable provider sells a model for the task {name}", field="function", fix=fix)
    return best
