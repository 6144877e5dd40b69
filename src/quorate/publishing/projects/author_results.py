"""Compares the results of a project run with the files that the author's own run has left under the same names.

That reveals whatever the job's environment lacks, such as a font or a setting, without a rule for each cause. Two files
agree only if they were compared. The descriptions quote values, so they must never become part of a bundle.
"""

from __future__ import annotations

import base64
import contextlib
import gzip
import io
import json
import os
import re
import time
import zipfile
import zlib
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from functools import reduce
from pathlib import Path

from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import FileContent, hash_content, list_contents, measure_content
from quorate.files.file_formatting import printable, some
from quorate.files.job_paths import name_of
from quorate.files.user_notes import ImportantNote
from quorate.files.zip_archives import ZIP_MAGIC
from quorate.model.units import MIB
from quorate.publishing.differences import compare_contents, describe_numbers, differ_by_rounding
from quorate.publishing.progress import Progress
from quorate.publishing.project_record import ProjectRecord, hash_file

BYTES_MAX = 32 * MIB
"""Larger files, and those that unpack to more, are compared only byte by byte."""
PIXELS_MAX = 50_000_000
LINES_MAX = 500_000
LINES_SHOWN = 4
NAMES_MAX = 12
NOT_COMPARED = "the bytes differ, and Quorate cannot compare such files in any other way"
PRINTED_OUTPUT = "the printed output"
_ROUNDING = "may differ from a run without Quorate, because every job computes as on one model of processor"
_LINEAR_ALGEBRA = frozenset({"numpy", "libblas", "libopenblas", "mkl"})
"""These libraries choose instructions by processor, which can change even the rounding of a short number."""
_FRACTION = re.compile(rb"[0-9]\.[0-9]")
_FULL_PRECISION = re.compile(rb"[0-9]\.[0-9]{12}")
_FIGURES = (".eps", ".jpeg", ".jpg", ".pdf", ".png", ".svg", ".tif", ".tiff")
_IMAGES = (b"\x89PNG", b"\xff\xd8\xff", b"II*\0", b"MM\0*")
_TIFF_BANDS = 277
_TIFF_EXTENSIONS = 32768
_DRAWING = re.compile(rb"%PDF|%!PS|(<[?!][^>]*>\s*)*<svg")
_METADATA = re.compile(
    rb"/(CreationDate|ModDate|Producer|Creator) ?\((\\.|[^\\)]){0,300}\)\s*|/ID ?\[[^]]{0,200}\]"
    rb"|/Length \d+|obj\s+\d+\s+endobj|\b\d{10} \d{5} [fn]|startxref\s+\d+"  # sizes and offsets follow from the rest
    rb"|%%(CreationDate|Creator):[^\n]*|<metadata>.{0,5000}?</metadata>",
    re.DOTALL,
)
_RANDOM_ID = re.compile(rb'(?:(?<=id=")|(?<=href="#)|(?<=url\(#))\w{0,20}[0-9a-f]{10}\b')
_SUBSET_TAG = re.compile(rb"(?<![A-Z])[A-Z]{6}\+")
"""XeTeX draws these prefixes of font names at random."""
_FONT = re.compile(rb'/(?:BaseFont|FontName) ?/(?:[A-Z]{6}\+)?([\w-]+)|<path id="([A-Z][\w-]{1,60})-[0-9a-f]+"')
_MOMENT = re.compile(
    rb"\d{4}-\d\d-\d\d([ T]\d\d:\d\d(:\d\d(\.\d+|,\d{3}(?= ))?)?)?" rb"|\w{3} \w{3} [ \d]\d [\d:]{8} (\w{3,5} )?\d{4}"
)


def compare_results(
    record: ProjectRecord,
    result: Element,
    read: Collection[str],
    packages: Collection[str],
    find_clock_ms: Callable[[str], int],
) -> dict[str, str]:
    """Return how each result differs from the author's file.

    `read` names the run's inputs, and `packages` the packages of its job. On a project's first run, this also records
    the outputs whose digits cannot be compared.

    The text is empty if the two agree in all but metadata and last digits. Call this before the results are saved,
    because they may replace the author's files.
    """
    found = {}
    for path, content in list_contents(result.files).items() if result.ok else ():
        name = name_of(path)
        key = (name, hash_content(content))
        with contextlib.suppress(OSError):
            if key not in record.compared and _is_authors_result(name, record, is_input=name in read):
                record.compared[key] = compare_file(Path(name), content, find_clock_ms(name))
        if (difference := record.compared.get(key)) is not None:
            found[name] = difference
    record.differences = {name: difference for name, difference in found.items() if difference}
    if record.is_first_run and result.ok:
        names = _list_inexact_outputs(result, packages)
        record.uncompared_digits.update(name for name in names if not os.path.exists(name))
    return found


def _list_inexact_outputs(result: Element, packages: Collection[str]) -> list[str]:
    """Return the outputs with numbers whose last digits may depend on the processor."""
    number = _FULL_PRECISION if _LINEAR_ALGEBRA.isdisjoint(packages) else _FRACTION
    files = {name_of(path): content for path, content in list_contents(result.files).items()}
    texts = {name: content for name, content in files.items() if not name.endswith(_FIGURES)}
    outputs = {**texts, PRINTED_OUTPUT: result.written}.items()
    return [name for name, content in outputs if isinstance(content, bytes) and number.search(content)]


def warn_of_last_digits(result: Element, packages: Collection[str]) -> Iterator[str]:
    """Yield what the readers of a bundle are told about rounding, if no plain run was compared."""
    # The author is told only in the first run. Readers always are, or publishing again would change the bundle's id.
    if _list_inexact_outputs(result, packages):
        yield f"the last digits of numbers {_ROUNDING}"


def report_differences(record: ProjectRecord, progress: Progress) -> None:
    """Report the differences that the last comparison has found, once per command."""
    if record.has_told_differences:
        return
    record.has_told_differences = True
    if record.uncompared_digits:
        names_text = some(sorted(record.uncompared_digits), 3)
        progress("note", ImportantNote(f"the last digits in {names_text} {_ROUNDING}"))
    found = record.differences
    names = sorted(found, key=lambda name: (found[name] == NOT_COMPARED, name.endswith(_FIGURES)))  # numbers first
    for name in names[:LINES_SHOWN]:
        progress("note", ImportantNote(printable(f"your {name} differs from the result: {found[name]}")))
    if others := names[LINES_SHOWN:]:
        progress("note", ImportantNote(f"the results also differ from your {some(others)}; --json says how"))


def _is_authors_result(name: str, record: ProjectRecord, *, is_input: bool) -> bool:
    """Return whether the file is the author's version of a result. Among inputs, only an executed notebook can be."""
    if not os.path.isfile(name) or record.is_own_file(name):
        return False
    return not is_input or (name.endswith(".ipynb") and b'"output_type"' in Path(name).read_bytes())


def compare_file(place: Path, content: FileContent, clock_ms: int) -> str | None:
    """Return how the result differs from the file, or None if they have the same bytes."""
    if hash_file(place) == hash_content(content):
        return None
    if max(place.stat().st_size, measure_content(content)) > BYTES_MAX:
        return NOT_COMPARED
    new = content if isinstance(content, bytes) else content.read_bytes()
    return describe_real_difference(place.read_bytes(), new, clock_ms)


def describe_real_difference(own: bytes, new: bytes, clock_ms: int, depth: int = 0) -> str:
    """Return how two contents differ, or an empty text if they differ only in metadata and last digits.

    `clock_ms` is the time that the job saw when it wrote the `new` one.
    """
    if own == new:
        return ""
    try:
        if depth < 2 and (own_parts := _unpack(own)) and (new_parts := _unpack(new)):
            return _compare_parts(own_parts, new_parts, clock_ms, depth + 1)
        if own.startswith(_IMAGES):
            return _compare_images(own, new)
        if _DRAWING.match(own) and _DRAWING.match(new):
            return _compare_drawings(_read_drawing(own), _read_drawing(new))
    except Exception:  # the libraries raise many kinds of errors for a damaged file, and none may stop the command
        return NOT_COMPARED
    if any(b"\0" in one or one.count(b"\n") > LINES_MAX for one in (own, new)):
        return NOT_COMPARED
    return _compare_texts(own, new, clock_ms)


def _compare_parts(own: dict[str, bytes], new: dict[str, bytes], clock_ms: int, depth: int) -> str:
    if only := sorted(own.keys() ^ new.keys()):
        return f"only one of them has {some(only, 2)}"
    found = {name: describe_real_difference(own[name], new[name], clock_ms, depth) for name in own}
    names = [name for name in found if found[name]]
    if names[1:]:
        return f"in {names[0]}, {found[names[0]]}; there are also differences in {some(names[1:], 3)}"
    return f"in {names[0]}, {found[names[0]]}" if names else ""


def _unpack(content: bytes) -> dict[str, bytes]:
    """Return the parts of a gzip file, a notebook, or a zip file such as a workbook. Any other file has none."""
    if content.startswith(b"\x1f\x8b"):
        with gzip.open(io.BytesIO(content)) as file:
            parts = {"its unpacked content": file.read(BYTES_MAX + 1)}
        return parts if sum(map(len, parts.values())) <= BYTES_MAX else {}
    if content.startswith(ZIP_MAGIC):
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            members = [one for one in archive.infolist() if not one.filename.startswith("docProps/")]
            # With other methods, zipfile does not limit the memory to the size that a member claims.
            is_safe = all(one.compress_type in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED) for one in members)
            if is_safe and sum(one.file_size for one in members) <= BYTES_MAX:
                return {one.filename: archive.open(one).read(one.file_size) for one in members}
    if re.match(rb'\{\s*"cells"', content):
        return _read_notebook(content)
    return {}


def _read_notebook(content: bytes) -> dict[str, bytes]:
    """Return the source, the text and the figures of each cell. Its warnings and memory addresses are left out."""
    parts = {}
    for number, cell in enumerate(json.loads(content)["cells"], 1):
        parts[f"the source of cell {number}"] = "".join(cell["source"]).encode()
        outputs = [output for output in cell.get("outputs", ()) if output.get("name") != "stderr"]
        shown = [
            output.get("data") or {"text/plain": output.get("text") or output.get("ename", "")} for output in outputs
        ]
        text = "".join("".join(data.get("text/plain", "")) for data in shown)
        parts[f"the output of cell {number}"] = re.sub(r" at 0x[0-9a-f]+", "", text).encode()
        for index, image in enumerate((data["image/png"] for data in shown if "image/png" in data), 1):
            parts[f"figure {index} of cell {number}"] = base64.b64decode("".join(image))
        others = [value for data in shown for kind, value in data.items() if kind not in ("text/plain", "image/png")]
        parts[f"the formatted output of cell {number}"] = json.dumps(others, indent=0).encode()
    return parts


def _compare_images(own: bytes, new: bytes) -> str:
    from PIL import Image, ImageChops  # most runs have no image to compare

    images = [Image.open(io.BytesIO(one), formats=("PNG", "JPEG", "TIFF")) for one in (own, new)]
    if images[0].size != images[1].size:
        return "yours has {} x {} pixels, and the result {} x {}".format(*images[0].size, *images[1].size)
    pixels = images[0].width * images[0].height
    for image in images:
        # The conversion would drop further pages and bands, deeper colours and a map's coordinates.
        is_deep = image.mode in ("I", "F") or ";16" in str(image.tile)
        tags = getattr(image, "tag_v2", {})
        has_more = tags.get(_TIFF_BANDS, 1) > len(image.getbands()) or max(tags, default=0) >= _TIFF_EXTENSIONS
        if is_deep or has_more or getattr(image, "is_animated", False) or pixels > PIXELS_MAX:
            return NOT_COMPARED
    bands = ImageChops.difference(*(image.convert("RGBA") for image in images)).split()
    changed = pixels - reduce(ImageChops.lighter, bands).histogram()[0]
    return f"{100 * changed / pixels:.3g}% of the pixels differ" if changed else ""


def _read_drawing(content: bytes) -> bytes:
    """Return the instructions of a PDF, PostScript or SVG file, without metadata and with repeatable ids."""
    sections = []
    room_bytes = BYTES_MAX
    for section in content.split(b"endstream"):
        head, _, stream = section.partition(b"stream")
        if b"/XRef" in head:  # it has only offsets
            stream = b""
        elif b"/FlateDecode" in head:
            decompressor = zlib.decompressobj()
            stream = decompressor.decompress(stream.lstrip(b"\r\n"), room_bytes + 1)
            room_bytes -= len(stream)
            if room_bytes < 0 or not decompressor.eof:
                raise ValueError("a stream is too large or damaged")
        sections += [head, stream]
    numbers: dict[bytes, int] = {}
    text = _SUBSET_TAG.sub(b"", _METADATA.sub(b"", b"\n".join(sections)))
    return _RANDOM_ID.sub(lambda found: b"id%d" % numbers.setdefault(found[0], len(numbers)), text)


def _compare_drawings(own: bytes, new: bytes) -> str:
    own_lines = own.split(b"\n")
    new_lines = new.split(b"\n")
    if len(own_lines) == len(new_lines) and all(map(differ_by_rounding, own_lines, new_lines)):
        return ""
    total = max(len(own_lines), len(new_lines))
    changed = total - (Counter(own_lines) & Counter(new_lines)).total()
    if not changed:
        return "the drawing instructions have another order"
    message = f"{100 * changed / total:.3g}% of the drawing instructions differ"
    own_fonts, new_fonts = ({b"".join(names).decode() for names in _FONT.findall(one)} for one in (own, new))
    if lacked := sorted(own_fonts - new_fonts):
        message += f", and the result lacks the font {some(lacked, 2)}"
    return message


def _compare_texts(own: bytes, new: bytes, clock_ms: int) -> str:
    """Describe the lines that really differ. A date counts as data, unless the job's line has the day of its clock."""
    day = time.gmtime(clock_ms // 1000)
    today = re.compile(time.strftime("%Y-%m-%d|%b %e", day).encode())
    own_lines, new_lines = (one.replace(b"\r\n", b"\n").split(b"\n") for one in (own, new))
    for index, (before, after) in enumerate(zip(own_lines, new_lines, strict=False)):
        if before == after:
            continue
        lines = [_MOMENT.sub(b"", line) if today.search(after) else line for line in (before, after)]
        if differ_by_rounding(*lines):
            own_lines[index] = after
    if own_lines == new_lines:
        return ""
    found = compare_contents("", b"\n".join(own_lines), b"\n".join(new_lines))
    if found.numbers:
        return describe_numbers(found.numbers)
    return f"line {found.line:,} has {found.first!r} in yours, and {found.again!r} in the result"
