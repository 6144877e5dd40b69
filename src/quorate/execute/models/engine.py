"""The engine for models, where no other warm workers are needed."""

from __future__ import annotations

from quorate.execute.engine import Engine
from quorate.execute.models.workers import ModelWorker
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.warm_workers.engine import WithWarmWorkers


class WithModels(WithWarmWorkers):
    def __init__(self, others: Engine, settings: PoolSettings) -> None:
        super().__init__(others, settings, ModelWorker)
