"""Describes the tree that one call of a chunk has left, as the engine does for a whole run (docs/spec/trees.md)."""

import os
from stat import S_ISDIR, S_ISLNK, S_ISREG, S_IXUSR

from . import DATA, FOLDER, ROOT, working_folder

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from .saved_files import SavedFiles

LOST_MAX, LOST_CHARACTERS_MAX = 10, 200


def describe_tree(before: "SavedFiles", left: "dict[str, os.stat_result]", files: "dict[str, bytes]") -> bytes:
    """Returns the entry for the record, or nothing. `left` is all that lies in ROOT, and `files` those that return."""
    tree: dict[str, Any] = {"executables": [], "plain": [], "folders": [], "links": {}, "deleted": [], "lost": []}
    filled, once_filled = ({*map(os.path.dirname, paths)} for paths in (left, before.statuses))
    for name, status in sorted(left.items()):
        path, place = f"{ROOT}/{name}", working_folder.place(name)
        old_mode = before.statuses[place].st_mode if place in before.statuses else 0
        if name.partition("/")[0] == ".packages":
            continue
        if S_ISREG(status.st_mode):
            if name in files and (status.st_mode | (old_mode if S_ISREG(old_mode) else 0)) & S_IXUSR:
                tree["executables" if status.st_mode & S_IXUSR else "plain"].append(name)
        elif S_ISDIR(status.st_mode):
            if name not in filled and (place in once_filled or not S_ISDIR(old_mode)):
                tree["folders"].append(name)
        elif not S_ISLNK(status.st_mode):
            tree["lost"].append(name)
        elif os.readlink(path) != before.links.get(place) and os.path.realpath(path) != DATA + name:
            if target := _target_inside(place, os.readlink(path)):
                tree["links"][name] = target
            else:
                tree["lost"].append(name)
    present = {*map(working_folder.place, left)}
    links = ((name, os.path.dirname(working_folder.place(name)), target) for name, target in tree["links"].items())
    ends = {name: os.path.normpath(os.path.join(folder, target)) for name, folder, target in links}
    tree["links_to_inputs"] = [name for name, end in ends.items() if end in before.statuses and end in present]
    inputs = (place for place in before.statuses if place.startswith(f"{FOLDER}/") or place in working_folder.sent)
    tree["deleted"] = sorted(_name_of(place) for place in inputs if place not in present and place not in once_filled)
    tree["lost"] = [ascii(name)[1:-1][:LOST_CHARACTERS_MAX] for name in tree["lost"][:LOST_MAX]]
    if not any(tree.values()):
        return b""
    text = __import__("json").dumps({field: value for field, value in tree.items() if value}, separators=(",", ":"))
    return b"tree\0%s\0" % text.encode()


def _target_inside(place: str, target: str) -> str:
    """The relative target of the link at `place`, or nothing if the link or its target may lie outside."""
    if f"{target}/".startswith(f"{FOLDER}/") and ".." not in target.split("/"):
        target = os.path.relpath(target, os.path.dirname(place))
    names = [name for name in target.split("/") if name not in ("", ".")]
    levels = names.count("..")
    is_inside = place.startswith(f"{FOLDER}/") and levels < place[len(FOLDER) :].count("/")
    return target if is_inside and not target.startswith("/") and ".." not in names[levels:] else ""


def _name_of(place: str) -> str:
    """The inverse of `working_folder.place`."""
    names = os.path.relpath(place, FOLDER).split("/")
    levels = names.count("..")
    is_moved = levels or names[0] in working_folder.RESERVED
    return "/".join([working_folder.OUTSIDE[1:], str(levels), *names[levels:]] if is_moved else names)
