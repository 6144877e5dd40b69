"""Records a worker that dies for lack of a module or the network. It prints its traceback, and skips `atexit`."""

from . import part

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def adapt(module: "Any") -> None:
    bootstrap = module.BaseProcess._bootstrap

    def watched_bootstrap(self: "Any", *arguments: "Any", **options: "Any") -> "Any":
        import traceback

        print_exc = traceback.print_exc

        def print_and_record(*arguments: "Any", **options: "Any") -> None:
            if module.sys._getframe(1).f_code is bootstrap.__code__:
                part("missed_packages").record_if_missed(module.sys.exc_info()[1])
            print_exc(*arguments, **options)

        traceback.print_exc = print_and_record
        return bootstrap(self, *arguments, **options)

    module.BaseProcess._bootstrap = watched_bootstrap
