"""Names the options of a table's reader that `--each-row` takes. `--help` loads this module, so it imports nothing."""

LAYOUT_OPTIONS = ("separator", "quotes", "header_row", "encoding", "sheet", "rows", "skip_rows", "uneven")
"""They say where the cells are, and change no run."""
