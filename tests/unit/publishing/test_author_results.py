"""Only metadata and last digits are no difference between a result and the author's own file."""

import base64
import gzip
import io
import json
import random
import zipfile
import zlib

import pytest
from PIL import Image, PngImagePlugin
from tests.support.long_mode import FRESH

from quorate.publishing.projects import author_results
from quorate.publishing.projects.author_results import NOT_COMPARED, describe_real_difference

CLOCK_MS = 1_709_294_400_000
"""Noon of Friday, 1 March 2024."""


def describe(own, new):
    return describe_real_difference(*(one.encode() if isinstance(one, str) else one for one in (own, new)), CLOCK_MS)


def image_of(dots=0, *, maker="a", size=(10, 10), mode="RGB", ink=(0, 0, 1), paper=0):
    image = Image.new(mode, size, paper)
    for x in range(dots):
        image.putpixel((x, 0), ink)
    info = PngImagePlugin.PngInfo()
    info.add_text("Software", maker)
    image.save(file := io.BytesIO(), "PNG", pnginfo=info, compress_level=len(maker))
    return file.getvalue()


def tiff_of(*shades):
    first, *others = (Image.new("L", (2, 2), shade) for shade in shades)
    first.save(file := io.BytesIO(), "TIFF", save_all=True, append_images=others)
    return file.getvalue()


def map_of(east):
    Image.new("L", (2, 2)).save(file := io.BytesIO(), "TIFF", tiffinfo={33922: (0.0, 0.0, 0.0, east, 0.0, 0.0)})
    return file.getvalue()


def pdf_of(height="40.1234567", font="Arial", date="2020", level=9):
    stream = zlib.compress(f"0 0 m\n0 {height} l\nS".encode(), level)
    head = f"%PDF-1.4\n1 0 obj\n<< /BaseFont /ABCDEF+{font} /CreationDate (D:{date}) >>\nendobj\n2 0 obj\n"
    head += f"<< /Length {len(stream)} /Filter /FlateDecode >>\nstream\n"
    tail = f"\nendstream\nendobj\nxref\n{len(head):010} 00000 n\nstartxref\n{len(head) + len(stream)}\n%%EOF"
    return head.encode() + stream + tail.encode()


def svg_of(first="m0123456789", second="mabcdefabcd", used=0, date="2020"):
    marks = f'<path id="{first}" d="M 0 0"/>\n<path id="{second}" d="M 1 1"/>\n<use href="#{(first, second)[used]}"/>'
    return f'<?xml version="1.0"?>\n<svg><metadata>\n{date}</metadata>\n{marks}</svg>'


def workbook_of(value, date="2020", sheet="sheet1"):
    with zipfile.ZipFile(file := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("docProps/core.xml", date)
        archive.writestr(f"{sheet}.xml", f"<v>{value}</v>")
    return file.getvalue()


def notebook_of(mean="2.5", dots=0, count=1):
    figure = {"image/png": base64.b64encode(image_of(dots, maker="a" * count)).decode()}
    outputs = [
        {"output_type": "stream", "name": "stdout", "text": [f"mean {mean}\n"]},
        {"output_type": "stream", "name": "stderr", "text": f"warning {count}"},
        {"output_type": "display_data", "data": figure | {"text/plain": f"<Line at 0x{count}f>"}},
    ]
    return json.dumps({"cells": [{"source": "fit()", "execution_count": count, "outputs": outputs}]})


AGREEING = {
    "last digits": ("a,0.30000000000000004,7\n", "a,0.3,7\n"),
    "line ends": ("a\r\nb\r\n", "a\nb\n"),
    "time of the run": ("at 2020-05-06 07:08:09.1: 5", "at 2024-03-01 12:00:00.25: 5"),
    "time in words": ("Wed May  6 07:08:09 2020", "Fri Mar  1 12:00:00 2024"),
    "png": (image_of(3), image_of(3, maker="another")),
    "pdf": (pdf_of(), pdf_of("40.1234568", date="20240301Z", level=0)),
    "svg": (svg_of(), svg_of("m9999999999", "m8888888888", date="2024")),
    "gzip": (gzip.compress(b"1.5", mtime=1), gzip.compress(b"1.5", mtime=2)),
    "workbook": (workbook_of(1), workbook_of(1, "2024")),
    "notebook": (notebook_of(), notebook_of(count=7)),
}
DIFFERING = {
    "number": (
        "a\n1.00000001\n4.0",
        "a\n1.0\n10.0",
        "1 number differs, by at most 6; the largest relative difference is",
    ),
    "sixth digit": ("0.123456", "0.123457", "1 number differs"),
    "integer": ("12345678901234567890", "12345678901234567891", "line 1 has"),
    "cent": ("1234567.89", "1234567.90", "1 number differs"),
    "small probability": ("1e-20", "1e-30", "1 number differs"),
    "overflow": ("1e999", "5.0", "line 1 has"),
    "shifted cell": ("1.5\t\t2", "1.5\t2\t", "line 1 has"),
    "word": ("a\nyes", "a\nno", "line 2 has 'yes' in yours, and 'no' in the result"),
    "further line": ("a", "a\nb", "line 1 has"),
    "date of the data": ("2020-05-06 07:00", "2020-05-06 09:00", "1 number differs"),
    "number beside the time": ("2020-05-06: 5", "2024-03-01: 6", "differ"),
    "column after the time": ("2020-05-06 07:08:09,0.91,500", "2024-03-01 12:00:00,0.12,7", "differ"),
    "postal code": ("02134", "2134.0", "line 1 has"),
    "label in a drawing": ("<svg><text>#1234567890</text></svg>", "<svg><text>#9999999999</text></svg>", "differ"),
    "map elsewhere": (map_of(1.0), map_of(2.0), NOT_COMPARED),
    "many lines": ("1.00000001\n" * 500_001, "1.0\n" * 500_001, NOT_COMPARED),
    "pixels": (image_of(), image_of(3), "3% of the pixels differ"),
    "size": (image_of(), image_of(size=(20, 10)), "yours has 10 x 10 pixels, and the result 20 x 10"),
    "deep colours": (image_of(mode="I;16", paper=300), image_of(mode="I;16", paper=400), NOT_COMPARED),
    "second page": (tiff_of(1, 2), tiff_of(1, 3), NOT_COMPARED),
    "damaged image": (image_of(), image_of()[:40], NOT_COMPARED),
    "bar": (pdf_of(), pdf_of("41"), "% of the drawing instructions differ"),
    "font": (pdf_of(), pdf_of(font="DejaVuSans"), "the result lacks the font Arial"),
    "marker": (svg_of(), svg_of(used=1), "% of the drawing instructions differ"),
    "cell": (workbook_of(1), workbook_of(2), "in sheet1.xml, 1 number differs"),
    "sheet": (workbook_of(1), workbook_of(1, sheet="other"), "only one of them has other.xml"),
    "printed": (notebook_of(), notebook_of("3.5"), "in the output of cell 1, 1 number differs"),
    "shown": (notebook_of(), notebook_of(dots=5), "in figure 1 of cell 1, 5% of the pixels differ"),
    "two parts": (notebook_of(), notebook_of("3.5", 5), "also differences in figure 1 of cell 1"),
    "unknown format": (b"\0 1.00000000001", b"\0 1.00000000002", NOT_COMPARED),
}


@pytest.mark.parametrize("name", AGREEING)
def test_metadata_and_last_digits_are_no_difference(name):
    own, new = AGREEING[name]
    assert own != new
    assert describe(own, new) == ""


@pytest.mark.parametrize("name", DIFFERING)
def test_anything_else_is_described(name):
    own, new, said = DIFFERING[name]
    assert said in describe(own, new)


@pytest.mark.parametrize("name", ["pdf", "gzip", "workbook"])
def test_a_file_that_unpacks_to_too_much_is_not_called_equal(name, monkeypatch):
    monkeypatch.setattr(author_results, "BYTES_MAX", 2)
    assert describe(*AGREEING[name]) == NOT_COMPARED


@pytest.mark.slow
def test_a_damaged_file_gets_a_short_description_and_no_error():
    draw = random.Random(FRESH)
    for own, _ in AGREEING.values():
        content = own.encode() if isinstance(own, str) else own
        for _ in range(100):
            start = draw.randrange(len(content))
            damaged = content[:start] + draw.randbytes(draw.randrange(4)) + content[start + draw.randrange(9) :]
            assert len(describe(content, damaged)) < 600
            assert len(describe(damaged, content)) < 600
