"""Runs the cells of a notebook on the job's IRkernel, and writes the notebook with their outputs.

One R process passes the cells to IRkernel's executor, without sockets or threads. It appends the messages that a kernel
would send to a file, and they become outputs when R has ended.
"""

import json
import os
import re
import sys
from typing import Any

from . import part

FOLDER = "/tmp/.r"
CELLS, MESSAGES, DRIVER = f"{FOLDER}/cells.json", f"{FOLDER}/messages.json", f"{FOLDER}/notebook.R"
_OUTPUT_FIELDS = {
    "stream": ("name", "text"),
    "display_data": ("data", "metadata"),
    "error": ("ename", "evalue", "traceback"),
}
_COLOUR = re.compile(r"\x1b\[[0-9;]*m")

_DRIVER_CODE = r"""
kernel <- asNamespace("IRkernel")
process <- Sys.getpid()
flush_stream <- flush.connection  # the executor replaces it with a function that asks for more output
has_failed <- FALSE

send_response <- function(type, request, socket, content) {
  if (Sys.getpid() != process) return(invisible())  # the sockets of a kernel do not work in a fork either
  if (type == "execute_reply") has_failed <<- content$status != "ok"
  if (type == "stream") {
    stream <- getConnection(if (content$name == "stdout") 1L else 2L)  # stdout() is the sink of the cell
    writeLines(content$text, stream, sep = "", useBytes = TRUE)
    flush_stream(stream)
  }
  line <- jsonlite::toJSON(list(cell = request$cell, type = type, content = content), auto_unbox = TRUE)
  messages <- file(MESSAGES, "ab")  # a cell may close all connections
  on.exit(close(messages))
  writeLines(line, messages, useBytes = TRUE)
}

callbacks <- list(
  send_response = send_response,
  abort_queued_messages = function() NULL,
  handle_stdin = function() stop("a job cannot ask for input; fix: put the value into the cell", call. = FALSE)
)
executor <- do.call(kernel$Executor$new, callbacks[names(callbacks) %in% names(kernel$Executor$fields())])
assign("comm_manager", kernel$CommManager$new(send_response = function(...) NULL), envir = kernel$runtime_env)
options(jupyter.in_kernel = TRUE)

for (cell in jsonlite::read_json(CELLS)) {
  executor$execute(list(cell = cell$number, content = list(code = cell$code, silent = FALSE, store_history = TRUE)))
  if (has_failed && !cell$may_fail) break
}
"""


def run_notebook(name: str, arguments: "list[str]") -> int:
    """Return the exit code of the step. The client has converted the notebook to format 4, and has checked it."""
    path = os.path.abspath(name)
    with open(path, encoding="utf-8-sig") as file:
        notebook = json.load(file)
    due = []
    for number, cell in enumerate(notebook["cells"], 1):
        part("ipython_notebook").clear_cell(cell)
        source, tags = "".join(cell["source"]), cell["metadata"].get("tags", ())
        if cell["cell_type"] == "code" and source.strip() and "skip-execution" not in tags:
            due.append({"number": number, "code": source, "may_fail": "raises-exception" in tags})
    os.chdir(os.path.dirname(path))
    code = _run_r(due, arguments)
    replies = _add_outputs(notebook["cells"])
    part("ipython_notebook").save_notebook(notebook, path)
    failure = _describe_failure(due, replies, code)
    if failure:
        print(f"{name}: {failure}", file=sys.stderr, flush=True)
    return code or int(bool(failure))


def _run_r(cells: "list[dict[str, Any]]", arguments: "list[str]") -> int:
    # Below the namespace of base, the names that a cell defines or removes cannot disturb the driver.
    code = f'CELLS <- "{CELLS}"\nMESSAGES <- "{MESSAGES}"{_DRIVER_CODE}'
    driver = f"local(envir = new.env(parent = .BaseNamespaceEnv), {{\n{code}}})\n"
    os.makedirs(FOLDER, exist_ok=True)
    for path, text in ((CELLS, json.dumps(cells)), (MESSAGES, ""), (DRIVER, driver)):
        with open(path, "w") as file:
            file.write(text)
    child = os.fork()
    if not child:
        # As in Jupyter, R has no `--file`, which a cell would take for its own path.
        part("commands").replace_process(["R", "--slave", "-e", f"eval(parse('{DRIVER}'))", "--args", *arguments])
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    return status if status >= 0 else 128 - status


def _add_outputs(cells: "list[Any]") -> "dict[int, Any]":
    """Treat the messages as nbconvert does. Return the reply for each cell that has ended, by its number."""
    replies, clears_at_next_output = {}, False
    with open(MESSAGES, encoding="utf-8", errors="replace", newline="\n") as file:
        messages = [json.loads(line) for line in file if line.endswith("\n")]  # R may have died while it wrote
    for message in messages:
        kind, content, cell = message["type"], message["content"], cells[message["cell"] - 1]
        if kind == "execute_input":
            cell.update(execution_count=content["execution_count"], outputs=[])
            clears_at_next_output = False
        elif kind == "execute_reply":
            replies[message["cell"]] = content
        elif kind == "clear_output":
            clears_at_next_output = content["wait"]
            cell["outputs"] = cell["outputs"] if clears_at_next_output else []
        elif kind in _OUTPUT_FIELDS:
            output = {"output_type": kind, **{field: content[field] for field in _OUTPUT_FIELDS[kind]}}
            if clears_at_next_output:
                cell["outputs"], clears_at_next_output = [], False
            cell["outputs"].append(output)
    return replies


def _describe_failure(cells: "list[dict[str, Any]]", replies: "dict[int, Any]", code: int) -> str:
    """Return an empty string if each cell has run, and has failed only if it may."""
    for cell in cells:
        reply = replies.get(cell["number"])
        if reply is None:
            return f"R ended with exit code {code} before the end of cell {cell['number']}"
        if reply["status"] != "ok" and not cell["may_fail"]:
            reason = _COLOUR.sub("", reply.get("evalue", "it was interrupted")).rstrip()
            return f"cell {cell['number']} failed\n{reason}"
    return ""
