"""The starter of a job in WebAssembly is rebuilt from its id and its settings, and only from plain settings."""

import base64
import zlib

import msgspec
import pytest

from quorate.bundle.format import WasmRuntime
from quorate.bundle.wasm_starter import SETTINGS_VALUES_MAX, build_starter, read_settings, split_starter, with_seed
from quorate.errors import BadBundle, OtherVersion
from quorate.execute.starter_packing import packed_sources
from quorate.scripts.languages.python import starter

pytestmark = pytest.mark.slow


PLACE = {"folder": '/Ä\'s "😀"', "home": "/h", "empty": ["out"], "environment": {"HOME": "/h"}}
PARTS = {
    "zone": (b"TZif\0'\\", {"timezone": -3600, "altzone": -7200, "daylight": 1, "tzname": ("CET", "CEST")}),
    "file_times": {"'sources': None": 5},
    "variables": None,
    "project": (["src"], ["json"]),
}


def starter_of(parts=PARTS, main=()):
    return starter.starter_file(starter.Start("a.py", ("",), main), PLACE, parts, ())


def runtime_of(file):
    return WasmRuntime("0" * 64, *split_starter(file.content))


def test_the_starter_of_today_is_known_and_is_rebuilt_exactly():
    """If it is unknown, run `make vectors`."""
    for file in (starter_of(), starter_of({}, ("_starter.project", "a"))):
        assert build_starter(runtime_of(file)) == file
    assert read_settings(runtime_of(starter_of()))["parts"] == PARTS | {"lookups": None}


def test_a_seed_takes_the_place_that_the_client_gives_it():
    zone, file_times, *later = PARTS.items()
    seeded = starter_of(dict([zone, file_times, ("unseeded_random", -7), *later]))
    assert build_starter(with_seed(with_seed(runtime_of(starter_of()), 1), -7)) == seeded


def test_another_zlib_gives_the_stored_bytes_but_an_edit_does_not(monkeypatch):
    stored, today = starter_of(), packed_sources(False)
    text = zlib.decompress(base64.b64decode(today.modules[""]))

    def starter_with(packed):
        modules = today.modules | {"": base64.b64encode(packed).decode()}
        monkeypatch.setattr(starter, "packed_sources", lambda _: today._replace(modules=modules))
        return starter_of()

    assert starter_with(zlib.compress(text, 1)) == stored
    with pytest.raises(OtherVersion):
        runtime_of(starter_with(zlib.compress(text + b"# edited")))


def test_an_unknown_starter_is_another_version():
    with pytest.raises(OtherVersion):
        build_starter(msgspec.structs.replace(runtime_of(starter_of()), starter="0" * 64))
    with pytest.raises(OtherVersion):
        split_starter(starter_of().content + b"\nprint('forged')")


@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        ("'a.py'", "print('forged')", "plain literal"),
        ("'patterns': []}", "'patterns': []}); print({'sources': None, 'patterns': []}", "plain literal|levels"),
        ("'a.py'", "'a' '.py'", "plain literal"),
        ("'a.py'", r"'\q'", "plain literal"),
        ("'a.py'", "'a\0'", "plain literal"),
        ("'a.py'", "{[]: 1}", "plain literal"),
        ("'a.py'", "1" + "-1" * 100_000, "plain literal"),
        ("'a.py'", "[" * 100_000, "levels"),
        ("'a.py'", "[" + "1, " * SETTINGS_VALUES_MAX + "1]", "values"),
        ("'a.py'", '"a.py"', "canonical"),
        ("'script': 'a.py'", "'script': 'b.py', 'script': 'a.py'", "canonical"),
        ("'a.py'", "b'a.py'", "'script'"),
        ("'needs'", "'steps': [], 'needs'", "exactly the keys"),
        ("'main': ()", "'main': ('forged',)", "'main'"),
        ("'main': ()", "'main': ('_starter.notebook', '{}', 'forged')", "--runtime native"),
        ("'main': ()", "'main': ('quorate.calling',)", "pickled"),
        ("'variables'", "'system_files'", "'parts'"),
        ("'daylight'", "'time'", "'parts'"),
        ("'HOME'", "'PYTHONPATH'", "'environment'"),
        ("'mentioned': []", "'mentioned': ['os']", "'mentioned'"),
        ("'sources': None", "'sources': {'lookups': 'forged'}", "'sources'"),
    ],
    ids=lambda text: ascii(text[:30]),
)
def test_other_settings_are_refused(old, new, cause):
    runtime = runtime_of(starter_of())
    with pytest.raises(BadBundle, match=cause):
        build_starter(msgspec.structs.replace(runtime, settings=runtime.settings.replace(old, new)))
