"""A backend of matplotlib that behaves like one with windows, and delivers what a user would see in them."""
# mypy: disable-error-code="import-not-found,misc"

import atexit
import io
import sys
import time
from typing import Any

import matplotlib
from matplotlib._pylab_helpers import Gcf
from matplotlib.backend_bases import FigureManagerBase, TimerBase
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure

from . import figures
from .figures import VIEWS_MAX

FRAMES_MAX = 200
"""An animation may have no end."""


class Window(FigureManagerBase):
    canvas: "FigureCanvas"
    is_open = False
    _views = 0
    _last_png = b""

    @classmethod
    def create_with_canvas(cls, canvas_class: Any, figure: Any, num: Any) -> "Window":
        window = cls(canvas_class(figure), num)
        window.is_open = matplotlib.is_interactive()
        return window

    @classmethod
    def pyplot_show(cls, *, block: "bool | None" = None) -> None:
        blocks = not matplotlib.is_interactive() if block is None else block
        for window in _windows():
            window.is_open = True
            if blocks:
                window.play()
                window.deliver()
                window.is_open = False
                Gcf.destroy(window.num)
            else:
                window.look()

    def show(self) -> None:
        self.is_open = True
        self.look()

    def look(self) -> None:
        """The script gives its user a moment to see the window."""
        if not self.is_open or self._views > VIEWS_MAX or self._is_blank():
            return
        if self._views < VIEWS_MAX:
            self._views += self.deliver()
        elif self._png() != self._last_png:
            self._views += 1
            figures.say(figures.KEEPS_CHANGING)

    def destroy(self) -> None:
        if self.is_open and not self._is_blank():
            self.play()
            self.deliver()
        self.is_open = False
        super().destroy()

    def deliver(self) -> bool:
        """Returns whether there was something new to see."""
        before, self._last_png = self._last_png, self._png()
        if self._last_png != before:
            figures.deliver(self._last_png)
        return self._last_png != before

    def play(self) -> None:
        """Runs each animation once."""
        if not self.canvas.timers:
            return
        self.canvas.draw()  # an animation begins when its figure is first drawn
        steps = [step for timer in self.canvas.timers for step, _, _ in timer.callbacks]
        self.canvas.timers = ()
        playing = [step.__self__ for step in steps if getattr(step, "__name__", "") == "_step"]
        if not playing:
            return
        for animation in playing:
            vars(animation).update(_repeat=False, repeat=False)  # it got its new name in matplotlib 3.7
        for _ in range(FRAMES_MAX):
            playing = [animation for animation in playing if animation._step()]
        frame = f"frame {FRAMES_MAX}" if playing else "last frame"
        figures.say(f"of an animation, only its {frame} comes back; its save('NAME.gif') keeps all")

    def _is_blank(self) -> bool:
        return len(self.canvas.figure.get_children()) == 1  # the background

    def _png(self) -> bytes:
        file, figure = io.BytesIO(), self.canvas.figure
        colours = {"facecolor": figure.get_facecolor(), "edgecolor": figure.get_edgecolor()}
        with matplotlib.rc_context({"savefig.bbox": figures.bbox}):
            self.canvas.print_figure(file, format="png", dpi="figure", **colours)
        return file.getvalue()


class FigureCanvas(FigureCanvasAgg):
    manager_class = Window
    supports_blit = False
    timers: "tuple[TimerBase, ...]" = ()
    _is_due = False

    def new_timer(self, *arguments: Any, **keywords: Any) -> TimerBase:
        self.timers += (super().new_timer(*arguments, **keywords),)
        return self.timers[-1]

    def draw_idle(self) -> None:
        """Drawing is slow, so it waits until somebody asks for the pixels."""
        self._is_due = True

    def draw(self) -> None:
        self._is_due = False
        super().draw()

    def buffer_rgba(self) -> Any:
        if self._is_due:
            self.draw()
        return super().buffer_rgba()

    def flush_events(self) -> None:
        if getattr(self, "manager", None):
            self.manager.look()

    def start_event_loop(self, timeout: float = 0) -> None:
        if sys._getframe(2).f_code.co_name in ("ginput", "clabel"):
            raise RuntimeError("nobody can click into a figure in a job; write the points into the script")
        self.flush_events()
        time.sleep(max(timeout, 0))


if not hasattr(FigureManagerBase, "pyplot_show"):  # before 3.7, matplotlib takes these from the module

    def new_figure_manager(num: Any, *arguments: Any, **keywords: Any) -> Window:
        kind = keywords.pop("FigureClass", Figure)
        return new_figure_manager_given_figure(num, kind(*arguments, **keywords))

    def new_figure_manager_given_figure(num: Any, figure: Any) -> Window:
        return Window.create_with_canvas(FigureCanvas, figure, num)

    def draw_if_interactive() -> None:
        """A window is drawn when it is looked at."""

    def show(block: "bool | None" = None) -> None:
        Window.pyplot_show(block=block)


def _windows() -> "list[Window]":
    return [window for _, window in sorted(Gcf.figs.items()) if isinstance(window, Window)]


@atexit.register
def _close_all() -> None:
    for window in _windows():
        window.destroy()
