"""The models in `examples/models` that clauses can use."""

from tests.support.repository import ROOT

MODELS = ROOT / "examples/models"
NAMES = ("runoff", "agents", "stocks", "seir", "pricing", "portfolio", "seasonal", "geometry", "treaty", "floodgate")
