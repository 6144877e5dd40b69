# /// script
# dependencies = ["pydantic"]
# ///
"""Validates the rows of a CSV file."""

import csv
from datetime import date
from pathlib import Path

from pydantic import BaseModel, Field, ValidationError


class Sale(BaseModel):
    day: date
    city: str
    price: float = Field(lt=90)


for row in csv.DictReader(Path("sales.csv").read_text().splitlines()):
    try:
        Sale(**row)
    except ValidationError as error:
        print(row["day"], error.errors()[0]["msg"])
