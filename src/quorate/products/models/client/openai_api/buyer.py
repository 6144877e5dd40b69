"""The object through which a request handler chooses a model and buys jobs."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.products.models.client import precision
from quorate.products.models.client.choice import best_sold, sellers
from quorate.products.models.client.openai_api.parameters import OPENAI_MODEL, model_for
from quorate.products.models.client.openai_api.retries import Order
from quorate.products.models.client.terms import Terms

if TYPE_CHECKING:
    from quorate.client.client import Client


class Buyer:
    """Buys the jobs of one request. Its retries share one `Order`, so each gets the same model and the same jobs."""

    def __init__(self, client: Client, order: Order) -> None:
        self.models = client.models
        self.seed = order.seed
        self._client = client
        self._order = order

    async def choose_model(self, task: str, asked: str) -> str:
        """Return the catalogue's name for the model that the request names."""
        if not self._order.model:
            self._order.model = await self._resolve_model(task, asked)
        return self._order.model

    async def _resolve_model(self, task: str, asked: str) -> str:
        """Resolve a model name. An alias of a task, such as `whisper-1`, may end in `-float32` for full precision."""
        stem = asked.lower().removesuffix(precision.FULL_SUFFIX)
        is_full = (
            task == precision.TASK and stem != asked.lower() and bool(stem == task or OPENAI_MODEL.fullmatch(stem))
        )
        if not is_full and (name := model_for(task, asked)) != task:
            return name
        words = [f"{precision.ARGUMENT}float32"] if is_full else []
        return best_sold(task, precision.narrow_sellers(task, words, (await sellers(self._client)).buyable)).name

    def make_terms(self, *, step: int = 0, piece_size: int | None = None) -> Terms:
        """Return the terms of a purchase. `step` distinguishes the successive purchases of one stream."""
        return Terms(key=f"{self._order.key}-{step}", piece_size=piece_size)
