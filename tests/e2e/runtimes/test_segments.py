"""Segments in the real engines: each one finds the files that a plain directory would have."""

from __future__ import annotations

import dataclasses
import hashlib
import shutil
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest
from tests.support.long_mode import sample
from tests.support.networks.network import running
from tests.support.programs.images import busybox_image, require_containers
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write

from quorate.client.draft import Draft
from quorate.client.drafting.defaults import AskedLimits
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.drafting.segment_drafts import draft_first_segment, draft_next_segment, require_voted_input
from quorate.client.local.local_run import pack_for_this_machine, run_here
from quorate.crypto.segment_links import tag_input
from quorate.model.runs.large_files import LocalFile, read_large_files
from quorate.model.runs.output import Output
from quorate.model.runs.segments import list_state
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import decode
from quorate.model.units import MIB
from quorate.node.deployment.configs import Switches

pytestmark = pytest.mark.slow

KEY = bytes(range(32))
PATHS = ("a", "a/x", "b", "b/y", "b/y/z", "c", "big", "data/one", "data/two", "data/three", "data")
SMALL = {"a": 10, "b/y": 20, "kept": 30}
LARGE = {"big": 300_000, "data/one": 300_000, "data/two": 7, "data/three": 300_000, "data2": 5}
"""These are passed as data, so they are large inputs whatever their size."""
IN_PYTHON = {
    "write": "os.makedirs(os.path.dirname({0!r}), exist_ok=True); open({0!r}, 'wb').write(b'{2}\\n' * ({1} // 2))",
    "append": "open({0!r}, 'ab').write(b'more')",
    "remove": "shutil.rmtree({0!r}) if os.path.isdir({0!r}) else os.remove({0!r})",
    "rename": "os.makedirs(os.path.dirname({1!r}), exist_ok=True); os.replace({0!r}, {1!r})",
}
IN_SHELL = {
    "write": "mkdir -p $(busybox dirname {0}); yes {2} | head -c {1} > {0}",
    "append": "printf more >> {0}",
    "remove": "busybox rm -r {0}",
    "rename": "mkdir -p $(busybox dirname {1}); busybox mv {0} {1}",
}
LISTS_IN_PYTHON = """import hashlib, os, shutil, sys
number = int(open('count').read()) if os.path.exists('count') else 0
open('count', 'w').write(str(number + 1))
for folder, _, names in os.walk('w'):
    for name in names:
        print(hashlib.md5(open(f'{folder}/{name}', 'rb').read()).hexdigest() + f'  {folder}/{name}')
"""
LISTS_IN_SHELL = """set -e
number=0; [ -f count ] && number=$(cat count); echo $((number + 1)) > count
busybox find w -type f | sort | busybox xargs -r busybox md5sum
"""


@pytest.fixture(autouse=True)
def _project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "none"))
    with native_visible("python-small"):
        yield
    shutil.rmtree(tmp_path)


def list_files(top: Path) -> list[str]:
    files = (path for path in top.glob("w/**/*") if path.is_file())
    return sorted(f"{hashlib.md5(path.read_bytes()).hexdigest()}  {path.relative_to(top)}" for path in files)


def draw_changes(dice: Random, top: Path, sizes: tuple[int, ...]) -> Iterator[tuple[object, ...]]:
    """Yield one random change of the plain directory `top`, after the removals that make room for it."""
    files = sorted(str(path.relative_to(top)) for path in top.glob("w/**/*") if path.is_file() and path.name != "kept")
    kind = dice.choice(("write", "write", "append", "remove", "rename", "rename")) if files else "write"
    source = dice.choice(files) if files else ""
    target = f"w/{dice.choice(PATHS)}"
    if kind in ("append", "remove"):
        yield kind, source
    elif kind == "write" or not (f"{source}/".startswith(f"{target}/") or target.startswith(f"{source}/")):
        yield from (("remove", path) for path in files if target.startswith(f"{path}/"))
        if (top / target).is_dir():
            yield "remove", target
        yield ("write", target, dice.choice(sizes), dice.randrange(10)) if kind == "write" else (kind, source, target)


def draft_random_chain(engine: str, seed: int, segments: int) -> tuple[Draft, list[list[str]]]:
    """Return a program that changes its files at random, and what each of its segments finds in a plain directory."""
    dice = Random(seed)
    for path, size in (SMALL | LARGE).items():
        Path("w", path).parent.mkdir(parents=True, exist_ok=True)
        Path("w", path).write_bytes(dice.randbytes(size))
    plain = Path(shutil.copytree(".", "../plain")).absolute()
    is_shell = engine == "container"
    sizes = (0, 10, 1000) if engine == "python-small" else (0, 10, 3 * MIB, 5 * MIB)
    source = LISTS_IN_SHELL if is_shell else LISTS_IN_PYTHON
    expected = []
    for number in range(segments):
        expected.append(list_files(plain))
        for _ in range(6):
            for kind, *values in draw_changes(dice, plain, sizes):
                with pytest.MonkeyPatch.context() as patch:
                    patch.chdir(plain)
                    exec("import os, shutil; " + IN_PYTHON[kind].format(*values), {"open": Closing})
                line = (IN_SHELL if is_shell else IN_PYTHON)[kind].format(*values)
                source += (
                    f"if [ $number = {number} ]; then {line}; fi\n" if is_shell else f"if number == {number}: {line}\n"
                )
        # An empty directory is not part of the state, so the plain run must not depend on one.
        for folder in sorted(filter(Path.is_dir, plain.glob("w/**/*")), reverse=True):
            if not any(folder.iterdir()):
                folder.rmdir()
    files = [f"w/{path}" for path in SMALL]
    data = [f"w/{path}" for path in LARGE]
    if is_shell:
        require_containers()
        Path("tool.tar").write_bytes(busybox_image())
        arguments = ["sh", "-c", source + "exit 85"]
        request = RunRequest(
            program="tool.tar", arguments=arguments, files=files, data=data, container=True, repeatable=True
        )
    else:
        write({"job.py": source + "sys.exit(85)"})
        request = RunRequest(program="job.py", files=files, data=data, runtime=engine)
        if engine != "native":  # in WebAssembly, data files are read-only
            request = dataclasses.replace(request, files=files + data, data=())
    return draft_first_segment(builder_of(request).build(), 85, KEY), expected


class Closing:
    """Stands for `open` in the plain run, and closes the file after one write."""

    def __init__(self, path: str, mode: str) -> None:
        self._opening = path, mode

    def write(self, content: bytes) -> None:
        with open(*self._opening) as file:
            file.write(content)


def run_segments(draft: Draft, count: int) -> Iterator[Output]:
    draft = pack_for_this_machine(draft)
    runs = []  # they own the directories of the large files
    for _ in range(count):
        runs.append(ran := run_here(draft))
        assert ran.output is not None
        yield ran.output
        assert ran.output.exit_code == 85, ran.logs
        places = {file.path: ran.result_folder.path / file.path for file in read_large_files(ran.output.files)}
        large = [LocalFile(path, str(one), one.stat().st_size, one.stat().st_mtime_ns) for path, one in places.items()]
        draft = draft_next_segment(draft, ran.output, local_state=large)


def draft_script(source: str, **request: object) -> Draft:
    write({"job.py": f"import os, random, sys\n{source}\nsys.exit(85)"})
    return draft_first_segment(builder_of(RunRequest(program="job.py", **request)).build(), 85, KEY)


@pytest.mark.parametrize("seed", range(sample(1, large=10)))
@pytest.mark.parametrize("engine", ["native", "container", "python-small"])
def test_each_segment_finds_the_files_of_a_plain_directory(engine: str, seed: int) -> None:
    draft, expected = draft_random_chain(engine, seed, 5)
    assert [sorted(output.stdout.decode().splitlines()) for output in run_segments(draft, 5)] == expected


def test_members_agree_on_links_that_lead_from_each_segment_to_the_next() -> None:
    draft, expected = draft_random_chain("container", 100, 4)
    with running(3, switches=Switches(containers=True)) as net:
        client = net.client()
        draft = client.fit(draft).draft
        for files in expected:
            result = client.run(draft)
            output = decode(result.canonical(), Output)
            assert sorted(output.stdout.decode().splitlines()) == files
            sent = client.team.original(result.job).input  # its local files have become a data set
            assert result.outcome.accepted.link.start == tag_input(decode(sent, RunInput))
            state = client.add_result_data(result.job, "state") if read_large_files(output.files) else None
            draft = draft_next_segment(dataclasses.replace(draft, input=sent, local_files=()), output, state)
            require_voted_input(decode(draft.input, RunInput), result.outcome.accepted)
        assert client.wait_settled(result.job).vote_line == "3 of 3 agree"
        assert any(data.visible_files != data.files for data in decode(sent, RunInput).workspace.data)


@pytest.mark.parametrize("runtime", ["native", "python-small"])
def test_files_above_the_working_directory_are_state_and_random_numbers_do_not_repeat(runtime: str) -> None:
    write({"../old": "1", "../kept": "2"})
    source = """print(random.random(), [name for name in ('old', 'kept', 'new') if os.path.exists('../' + name)])
if os.path.exists('../old'): os.rename('../old', '../new')"""
    draft = draft_script(source, files=["../old", "../kept"], runtime=runtime, seed=1)
    outputs = list(run_segments(draft, 3))
    numbers, found = zip(*(output.stdout.decode().strip().split(" ", 1) for output in outputs), strict=True)
    assert (len(set(numbers)), found) == (3, ("['old', 'kept']", "['kept', 'new']", "['kept', 'new']"))
    assert [output.removed for output in outputs] == [(".outside/1/old",), (), ()]
    assert {list_state(output) for output in outputs} == {(".outside/1/new",)}


NEWEST_IN_PYTHON = """import glob
def newest(pattern): return max(glob.glob(pattern), key=os.path.{getter})
step = int(open(newest('saved/*')).read())
for step in (step + 1, step + 2):
    open(f'saved/{{step}}', 'w').write(str(step).ljust({size}))
os.mkdir(f'run{{20 - step}}')
open(f'run{{20 - step}}/model', 'w').close()
if step < 12: open('slot_' + 'ab'[step % 4 // 2], 'w').write(str(step))
print(newest('saved/*'), open(newest('slot_*')).read(), *sorted(glob.glob('run*'), key=os.path.{getter}))
print(*(open(name).read() for name in sorted(glob.glob('slot_*'), key=os.path.{getter})))"""


@pytest.mark.parametrize(
    ("options", "getter", "size"),
    [
        ({"runtime": "python-small"}, "getctime", 1),
        ({"runtime": "native"}, "getmtime", 3 * MIB),
        ({"runtime": "native", "public": True}, "getmtime", 1),
    ],
)
def test_a_script_finds_its_newest_checkpoint_by_date(options: dict[str, object], getter: str, size: int) -> None:
    write({"saved/start": "6", "slot_a": "0", "slot_b": "0"})
    source = NEWEST_IN_PYTHON.format(getter=getter, size=size)
    # In the last segment, both slots are carried, and replace inputs that have dates of their own.
    draft = draft_script(source, files=["saved/start", "slot_a", "slot_b"], **options)
    assert [output.stdout.decode() for output in run_segments(draft, 3)] == [
        "saved/8 8 run12\n0 8\n",
        "saved/10 10 run12 run10\n8 10\n",
        "saved/12 10 run12 run10 run8\n8 10\n",
    ]


@pytest.mark.parametrize(("repeatable", "size"), [(True, 1), (True, 3 * MIB), (False, 3 * MIB)])
def test_a_container_finds_its_newest_checkpoint_by_date(repeatable: bool, size: int) -> None:
    require_containers()
    Path("tool.tar").write_bytes(busybox_image())
    write({"saved/start/step": "6\n"})
    source = f"""set -e
step=$(head -n 1 $(busybox ls -t saved/*/step | head -n 1))
for step in $((step + 1)) $((step + 2)); do
    mkdir saved/$step; (echo $step; head -c {size} /dev/zero) > saved/$step/step
done
echo $(busybox ls -t saved/*/step | busybox tail -n +3) $(busybox ls -t saved | busybox tail -n +3) > seen
exit 85"""
    request = RunRequest(
        program="tool.tar",
        arguments=["sh", "-c", source],
        files=["saved/start/step"],
        container=True,
        repeatable=repeatable,
        vote_on=["saved", "seen"] if repeatable else (),
    )
    *_, last = run_segments(draft_first_segment(builder_of(request).build(), 85, KEY), 3)
    names = ["10", "9", "8", "7", "start"]
    assert last.files[-1].content.decode().split() == [*(f"saved/{name}/step" for name in names), *names]
    assert "saved/start/step" not in list_state(last)


def test_only_voted_files_pass_to_the_next_segment() -> None:
    write({"other": "mine", "deleted": "mine", "out/old": "mine"})
    source = """seen = open('out/seen', 'a')
print(open('other').read(), os.path.exists('deleted'), os.path.exists('out/old'), file=seen)
open('other', 'w').write('changed')
os.remove('deleted')
if os.path.exists('out/old'): os.remove('out/old')"""
    first, second = run_segments(draft_script(source, files=["other", "deleted", "out/old"], vote_on=["out"]), 2)
    assert (first.removed, second.removed, list_state(second)) == (("out/old",), (), ("out/seen",))
    assert second.files[-1].content == b"mine True True\nmine True False\n"


def test_a_segment_in_webassembly_does_not_ask_for_another_without_its_files() -> None:
    limits = AskedLimits(output_bytes=1000)
    draft = draft_script("open('state', 'w').write('x' * 2000)", runtime="python-small", limits=limits)
    assert run_here(draft).output.status == "output_limit"
