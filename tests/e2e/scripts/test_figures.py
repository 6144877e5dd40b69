"""What a user would see in a window comes back as a file."""

import struct

import pytest
from tests.support.programs.scripts import run_script, write

pytestmark = pytest.mark.slow

PYPLOT = "import matplotlib.pyplot as plt\nplt.rcParams['figure.dpi'] = 10\n"


def drawn(source):
    """The files, the output and the log of a script."""
    write({"job.py": source})
    element, log = run_script("job.py", "python")
    assert element.status == "success", log
    assert b"figure-" not in element.record  # else the next run would ask for these files
    return element.files, element.written.decode(), log


def widths(files):
    """The scripts give each figure another width, in inches."""
    return {path: struct.unpack(">I", png[16:20])[0] // 10 for path, png in files.items() if png[:4] == b"\x89PNG"}


def test_each_shown_figure_comes_back_once_and_covers_no_file():
    files, output, log = drawn(f"""import os, matplotlib
matplotlib.use("TkAgg")
os.mkdir("deep"); os.chdir("deep")
{PYPLOT}
import networkx, pandas, seaborn
from PIL import Image
plt.figure(figsize=(1, 1)); pandas.Series([1, 3]).plot()
plt.figure(figsize=(2, 1)); seaborn.histplot([1, 2, 2])
plt.figure(1)
plt.show()
print(plt.get_fignums(), *sorted(os.listdir("..")))
plt.show()
figure = plt.figure(figsize=(3, 1)); networkx.draw_circular(networkx.path_graph(3))
figure.show()
plt.show()
Image.new("CMYK", (40, 10)).show()
plt.figure(figsize=(5, 1)); plt.plot([1]); plt.savefig("../figure-2.png")
""")
    assert widths(files) == {f"figure-{n}.png": width for n, width in enumerate([1, 5, 2, 3, 4], 1)}
    assert (output, log) == ("[] deep job.py\n", "")


def test_a_changing_window_and_an_animation_are_bounded_and_say_so():
    files, output, log = drawn(f"""{PYPLOT}
from matplotlib.animation import FuncAnimation
for frames in (5, None):
    figure, seen = plt.figure(figsize=(1, 1)), []
    animation = FuncAnimation(figure, seen.append, frames, cache_frame_data=False)
    plt.show()
    print(seen[-1])
plt.ion()
figure = plt.figure(figsize=(2, 1))
figure.text(0, 0, "x")
for step in range(500):
    figure.set_facecolor(str(step % 250 / 250))
    plt.pause(1)
figure.set_size_inches(3, 1)
""")
    assert widths(files) == {f"figure-{n}.png": width for n, width in enumerate([1, 1, *[2] * 20, 3], 1)}
    assert output == "4\n199\n"
    assert [line.split(";")[0] for line in log.splitlines()] == [
        "quorate: of an animation, only its last frame comes back",
        "quorate: of an animation, only its frame 200 comes back",
        "quorate: a figure keeps changing",
    ]


def test_a_script_takes_the_pictures_itself_and_a_click_stops_it():
    write(
        {
            "job.py": f"""{PYPLOT}
from _starter import figures
figures.deliver = lambda png: print(png[1:4])
plt.figure()
plt.show()
plt.ginput(1)"""
        }
    )
    element, log = run_script("job.py", "python")
    assert (element.exit_code, element.written, element.files) == (1, b"b'PNG'\n", {})
    assert "nobody can click" in log
