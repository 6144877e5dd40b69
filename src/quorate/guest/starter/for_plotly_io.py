"""Lets plotly's `show` deliver the page that it would open in a browser."""

import json
from typing import Any

from . import figures


def adapt(module: Any) -> None:
    def show(fig: Any, renderer: Any = None, validate: bool = True, **options: Any) -> None:
        if figures.display:
            figures.display({"application/vnd.plotly.v1+json": json.loads(module.to_json(fig, validate))}, raw=True)
        else:
            # Plotly's own script has 5 MB, so the browser fetches it.
            name = {"div_id": "plot"} if "div_id" in module.to_html.__code__.co_varnames else {}  # since plotly 5.5
            page = module.to_html(fig, options.get("config"), include_plotlyjs="cdn", validate=validate, **name)
            figures.keep(page.encode(), "html")

    module.show = show
