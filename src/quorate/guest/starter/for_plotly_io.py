"""Lets plotly's `show` deliver the page that it would open in a browser."""

import json
import sys
from typing import Any

from . import figures


def adapt(module: Any) -> None:
    def show(fig: Any, renderer: Any = None, validate: bool = True, **options: Any) -> None:
        if notebook := sys.modules.get(f"{__package__}.notebook_display"):
            notebook.display({"application/vnd.plotly.v1+json": json.loads(module.to_json(fig, validate))}, raw=True)
        else:
            # Plotly's own script has 5 MB, so the browser fetches it.
            page = module.to_html(fig, options.get("config"), include_plotlyjs="cdn", validate=validate, div_id="plot")
            figures.keep(page.encode(), "html")

    module.show = show
