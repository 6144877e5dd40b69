# /// script
# dependencies = ["pydantic"]
# ///
"""Fills a model with an identifier, a time and a set."""

from datetime import datetime
from pathlib import Path
from uuid import UUID, uuid4

from pydantic import BaseModel, Field


class Order(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    placed: datetime = Field(default_factory=datetime.now)
    tags: set[str]


print(Order.model_json_schema())
Path("order.json").write_text(Order(tags=["gift", "fragile", "express"]).model_dump_json())
