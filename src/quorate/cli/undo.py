"""`quorate undo`: puts back the files that the last result has replaced."""

import os

from cyclopts import App

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import render
from quorate.files.file_formatting import some
from quorate.files.operating_system import relative_path
from quorate.files.undo import locate_undo_folder, restore_last_files

app = App(name="undo", help_epilogue=epilogue("quorate undo", errors.UnreadableFile, errors.WorldError))


@app.default
def undo(*, output: OutputOptions = PLAIN) -> None:
    """Put back the files that the last result has replaced.

    Run it in the directory in which you ran the command that saved the result. Repeat it to go further back. The newer
    versions are kept in your cache until later results need the room. One that you have edited gets a number, as in
    report.1.csv. Files that were new stay where they are.
    """
    try:
        restored = restore_last_files()
    except OSError as error:
        fix = "correct that, and run quorate undo again"
        raise errors.WorldError(f"{error.filename}: {error.strerror}", field="undo", fix=fix) from None
    if not restored:
        message = "no file that a command in this directory has replaced is left to restore"
        fix = "if you ran it in another directory, or under another name of this one, type quorate undo there"
        raise errors.UnreadableFile(message, field="undo", fix=fix)
    names = [relative_path(file.place, os.getcwd()) for file in restored]
    displaced = [str(file.displaced) if file.displaced else None for file in restored]
    if output.json:
        render.say_json({"files": [{"place": name, "newer": new} for name, new in zip(names, displaced, strict=True)]})
        return
    render.note_field("restored", some(names))
    kept = [file.displaced for file in restored if file.displaced]
    if cached := [path for path in kept if path.is_relative_to(locate_undo_folder())]:
        render.note_field("kept", f"what was there, in {os.path.commonpath(cached)}")
    if edited := [relative_path(path, os.getcwd()) for path in kept if not path.is_relative_to(locate_undo_folder())]:
        render.note_field("kept", f"your later changes, in {some(edited)}")
