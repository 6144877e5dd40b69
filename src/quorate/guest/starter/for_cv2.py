"""Lets OpenCV's windows deliver their pictures. The user that it imitates presses Esc whenever the script waits for
ever."""

import atexit
from typing import Any

from . import figures

ESCAPE, NO_KEY = 27, -1
IDLE_WAITS_MAX = 1000
_WITHOUT_EFFECT = (
    "namedWindow moveWindow resizeWindow setWindowTitle setWindowProperty startWindowThread destroyWindow "
    "destroyAllWindows"
)
_NEED_A_MOUSE = "selectROI selectROIs setMouseCallback createTrackbar"


def adapt(cv2: Any) -> None:
    screen = Screen(cv2)
    vars(cv2).update(dict.fromkeys(_WITHOUT_EFFECT.split(), lambda *_, **__: None))
    vars(cv2).update(dict.fromkeys(_NEED_A_MOUSE.split(), _stop))
    vars(cv2).update(imshow=screen.show, waitKey=screen.wait, waitKeyEx=screen.wait, pollKey=lambda: screen.wait(1))
    cv2.getWindowProperty = lambda *_, **__: 1.0
    atexit.register(screen.close)


class Screen:
    def __init__(self, cv2: Any) -> None:
        self._cv2 = cv2
        self._last: dict[str, Any] = {}
        self._views: dict[str, int] = {}
        self._idle_waits = 0

    def show(self, winname: str, mat: Any) -> None:
        import numpy as np

        image = mat.get() if isinstance(mat, self._cv2.UMat) else mat
        if image is None or not image.size:
            raise self._cv2.error("imshow got an empty image")
        if np.array_equal(image, self._last.get(winname, ())):
            return
        self._last[winname] = image.copy()
        self._views[winname] = self._views.get(winname, 0) + 1
        self._idle_waits = 0
        if self._views[winname] <= figures.VIEWS_MAX:
            self._deliver(image)

    def wait(self, delay: int = 0) -> int:
        self._idle_waits += 1
        if self._idle_waits > IDLE_WAITS_MAX:
            _stop()
        return NO_KEY if delay > 0 else ESCAPE

    def close(self) -> None:
        for name, views in self._views.items():
            if views > figures.VIEWS_MAX:
                figures.say(figures.KEEPS_CHANGING)
                self._deliver(self._last[name])

    def _deliver(self, image: Any) -> None:
        if image.dtype.kind == "f":  # a window shows 1.0 as white
            image = (image * 255).clip(0, 255).round().astype("uint8")
        figures.deliver(self._cv2.imencode(".png", image)[1].tobytes())


def _stop(*_: Any, **__: Any) -> None:
    raise RuntimeError("nobody can click or press a key in a job; write the choice into the script")
