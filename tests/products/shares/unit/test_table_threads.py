"""pyarrow's threads hold no Python object after a table is read, or they could abort the process at its exit."""

import threading
import time
import weakref
from contextlib import nullcontext

import pyarrow as pa
import pytest

from quorate.errors import BadTable
from quorate.tables.csv_source import split_text
from quorate.tables.limits import ROW_BYTES_MAX
from quorate.tables.options import ReadingOptions


@pytest.mark.parametrize("letters", [1, 3 * ROW_BYTES_MAX])
def test_the_reader_waits_for_a_thread_that_still_holds_its_input(monkeypatch, letters):
    lent = []

    def open_and_hold(data, open_buffer=pa.BufferReader):
        lent.append(weakref.ref(data))
        threading.Thread(target=lambda _: time.sleep(0.1), args=[data]).start()
        return open_buffer(data)

    monkeypatch.setattr(pa, "BufferReader", open_and_hold)
    with pytest.raises(BadTable, match="too long") if letters > 1 else nullcontext():
        split_text(b'a,b\n1,"' + b"x" * letters + b'"\n', "t.csv", ReadingOptions())
    assert [reference() for reference in lent] == [None]
