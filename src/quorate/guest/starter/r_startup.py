"""The code that each R process of a job runs before its profiles. It records what only R knows, and it replaces the
functions that would install packages. The shim seeds R's random numbers."""

import os

from . import DOWNLOADS, JOURNAL

FOLDER = "/tmp/.r"
VARIABLES = {
    "R_LIBS_USER": f"{FOLDER}/library",  # or R would look for the user's own packages
    "XDG_CACHE_HOME": f"{FOLDER}/cache",
    "CLI_NO_THREAD": "1",  # a timer thread of the package cli redraws progress bars by the real time
    "CMDSTANR_NO_VER_CHECK": "TRUE",  # or cmdstanr would ask the network for a newer release
    "cmdstanr_no_ver_check": "TRUE",
    "RENV_CONFIG_AUTOLOADER_ENABLED": "FALSE",
    "TZ": "UTC",  # or R would ask systemd
}

_TOOLS = r"""
record <- function(kind, texts) {
  journal <- file(JOURNAL, "ab")
  on.exit(close(journal))
  for (text in texts) {
    writeBin(c(kind, text), journal)
    flush(journal)  # other processes append too, so an entry must not be split
  }
}

replace_in <- function(space, name, value) {
  unlockBinding(name, space)
  assign(name, value, envir = space)
  lockBinding(name, space)
}

# The statement becomes part of the function, so its arguments and the calls in its error messages stay as they are.
begin_with <- function(name, statement, space = baseenv()) {
  changed <- get0(name, space, inherits = FALSE)
  if (is.null(changed)) return()  # this version of the package lacks it
  body(changed) <- call("{", statement, body(changed))
  replace_in(space, name, changed)
}

on_load <- function(package, change) {
  if (isNamespaceLoaded(package)) return(change(asNamespace(package)))
  setHook(packageEvent(package, "onLoad"), function(...) change(asNamespace(package)))
}

is_own <- function(frame) !isNamespace(topenv(frame, NULL)) && !identical(topenv(frame, NULL), baseenv())

absolute <- function(paths) {
  paths <- path.expand(paths[!is.na(paths) & nzchar(paths)])
  ifelse(startsWith(paths, "/"), paths, paste0(getwd(), "/", paths))
}
"""

_PACKAGES = r"""
# Packages probe for optional packages, and do without. So an absent one counts only if the user's code has asked for
# it, if a package insists on it, or if nothing will catch the error.
is_needed <- function(depth, is_loading) {
  called <- vapply(sys.calls()[seq_len(depth)], function(call) {
    name <- if (is.call(call[[1]])) call[[1]][[length(call[[1]])]] else call[[1]]
    if (is.name(name)) as.character(name) else ""
  }, "")
  if (any(c("check_installed", "try_require") %in% called)) return(TRUE)  # ggplot2 turns that error into a warning
  if (!is_loading || "..getNamespace" %in% called) return(FALSE)  # readRDS calls the latter, and does without
  if (!"tryCatch" %in% called) return(TRUE)
  for (frame in rev(sys.frames()[seq_len(depth)])) {
    if (is_own(frame)) return(TRUE)
    if (!environmentName(topenv(frame, NULL)) %in% c("base", "purrr", "pacman")) return(FALSE)
  }
  TRUE
}

# A research compendium is a package itself. It is installed from a copy, so that the project gets no object files.
install_if_own <- function(package) {
  folder <- getwd()
  while (file.access(file.path(folder, "NAMESPACE"))) if (folder == "/") return(FALSE) else folder <- dirname(folder)
  description <- file.path(folder, "DESCRIPTION")
  name <- if (!file.access(description)) tryCatch(read.dcf(description, "Package")[[1]], error = function(fault) NULL)
  library <- Sys.getenv("R_LIBS_USER")
  copy <- file.path(dirname(library), "own")
  if (!identical(name, package) || !dir.create(copy, FALSE)) return(FALSE)
  parts <- c("DESCRIPTION", "NAMESPACE", "configure", "R", "src", "data", "inst", "tools")
  parts <- file.path(folder, parts)
  file.copy(parts[!file.access(parts)], copy, recursive = TRUE)
  arguments <- c("CMD INSTALL --preclean --no-docs --no-test-load -l", library, copy, "2>&1")
  log <- suppressWarnings(system2(file.path(R.home("bin"), "R"), arguments, stdout = TRUE, env = "R_TESTS="))
  if (length(attr(log, "status"))) stop("the project's package cannot be installed:\n", paste(log, collapse = "\n"))
  TRUE
}

find.package <- base::find.package
replace_in(baseenv(), "find.package", function(package = NULL, lib.loc = NULL, quiet = FALSE, ...) {
  found <- find.package(package, lib.loc, quiet, ...)
  if (!length(found) && length(package) == 1 && (depth <- sys.parent()) > 0) {
    is_loading <- identical(sys.function(depth), library) || identical(sys.function(depth), loadNamespace)
    record("r_probes", package)  # with the user's own library, the run would have gone on with it
    if (!is_needed(depth, is_loading)) return(found)
    if (install_if_own(package)) return(find.package(package, lib.loc, quiet, ...))
    record("r_package", package)
  }
  found
})

# A handler may pass the error on, as knitr's does. This entry fails no step, but one that has failed gets the package.
reg.finalizer(environment(), onexit = TRUE, function(...) {
  pattern <- "(?s).*there is no package called\\W+([A-Za-z][A-Za-z0-9.]+).*"
  last <- geterrmessage()
  if (grepl(pattern, last, perl = TRUE, useBytes = TRUE)) {
    record("r_packages", sub(pattern, "\\1", last, perl = TRUE, useBytes = TRUE))
  }
})

# Packages ask for many programs that they never start, so the shim must not record them. LaTeX counts, because Sweave
# and many scripts do without it.
Sys.which <- base::Sys.which
replace_in(baseenv(), "Sys.which", function(names) {
  force(names)
  Sys.setenv(`_JOB_ONLY_LOOKS` = "1")
  on.exit(Sys.unsetenv("_JOB_ONLY_LOOKS"))
  found <- Sys.which(names)
  record("program_probes", grep("^((pdf|xe|lua)?latex|latexmk)$", names[!nzchar(found)], value = TRUE))
  found
})

on_load("rlang", function(space) {  # its newer versions do not ask R whether a package is installed
  begin_with("new_error_package_not_found", bquote(.(record)("r_package", pkg)), space)
  begin_with("is_on_disk", bquote(.(record)("r_probes", pkg)), space)
})

on_load("utils", function(space) {
  install.packages <- space$install.packages
  replace_in(space, "install.packages", function(pkgs, lib, repos, ...) {
    if (length(pkgs) && all(endsWith(pkgs, ".tar.gz") | (!missing(repos) && is.null(repos)))) {
      return(install.packages(pkgs, lib, repos = NULL, ...))
    }
    absent <- Filter(function(name) !length(find.package(name, quiet = TRUE)), as.character(pkgs))
    record("r_package", absent)
    if (length(absent)) warning("a job cannot install ", toString(absent), call. = FALSE)
    invisible()
  })
})

# The job has got its packages before it started. An installer only checks that they are the ones that it names.
refuse_installing <- function(what) record("refusal", paste0(
  "installs ", what, ", which the job does not have; fix: name it in renv.lock or under Remotes: in a file ",
  "DESCRIPTION, or accept the result with --allow missing-packages"
))
check_repositories <- function(repo, ...) {
  installed <- .packages(all.available = TRUE)
  is_built <- vapply(installed, function(name) grepl("; 2001-09-09", utils::packageDescription(name)$Built), NA)
  for (one in repo) {
    is_named <- tolower(installed) == tolower(sub("[.]git$", "", basename(sub("[@#].*", "", one))))
    if (!any(is_built[if (any(is_named)) is_named else TRUE])) refuse_installing(one)
  }
}
does_nothing <- function(...) invisible()
check_version <- function(package, version = NULL, ...) {
  is_exact <- length(version) == 1 && grepl("^[0-9]", version)
  has_other <- is_exact && (!nzchar(system.file(package = package)) || utils::packageVersion(package) != version)
  if (has_other) refuse_installing(paste(package, version))
}
for (package in c("remotes", "devtools")) on_load(package, function(space) {
  stubs <- list(install_version = check_version, install_cran = does_nothing, install_deps = does_nothing)
  stubs[paste0("install_", c("github", "gitlab", "bitbucket", "git"))] <- list(check_repositories)
  for (name in intersect(names(stubs), ls(space))) replace_in(space, name, stubs[[name]])
})
on_load("BiocManager", function(space) replace_in(space, "install", does_nothing))

# A cache in the project would be published, and one from an earlier run would take the place of the source.
on_load("Rcpp", function(space) begin_with("sourceCpp", quote(cacheDir <- tempdir()), space))

# A package that asks for the version of a program while it loads does without that program.
is_failing_probe <- function(words) {
  line <- paste(words, collapse = " ")
  if (!grepl("^['\"]?[[:alnum:]_-]+['\"]? +--?version *$", line, useBytes = TRUE)) return(FALSE)
  is_loading <- any(vapply(sys.calls(), function(call) identical(call[[1]], quote(runHook)), NA))
  is_loading && !nzchar(Sys.which(gsub("['\"]| .*", "", line)))
}
begin_with("system", bquote(if (.(is_failing_probe)(command)) command <- "exit 127"))
begin_with("system2", bquote(if (.(is_failing_probe)(c(command, args))) {
  command <- "exit"
  args <- "127"
}))

on_load("renv", function(space) {
  for (name in c("activate", "load", "restore")) replace_in(space, name, function(...) invisible())
})

# Older versions of these scripts have no switch. `source` is masked only while the profiles run, because scripts find
# their own path in the frames of its callers.
assign("source", envir = .AutoloadEnv, function(file, ...) {
  if (is.character(file) && grepl("(^|/)(renv/activate|packrat/init)[.]R$", file)) return(invisible())
  call <- sys.call()
  call[[1]] <- quote(base::source)
  eval(call, parent.frame())
})
attach_defaults <- .First.sys
replace_in(baseenv(), ".First.sys", function() {
  rm("source", envir = .AutoloadEnv)
  attach_defaults()
})

# R would start the worker through ssh, and wait for it for 30 days.
require_local_worker <- function(machine) {
  host <- if (is.list(machine)) machine$host else machine
  if (host == "localhost") return()
  record("hosts", host)
  stop("a job cannot start a worker on ", host, "; fix: give makeCluster a number of workers", call. = FALSE)
}
# Each worker of a cluster has its own random numbers, so no race may decide its rank or its tasks.
on_load("parallel", function(space) {
  begin_with("getClusterOption", quote(if (name == "setup_strategy") return("sequential")), space)
  replace_in(space, "dynamicClusterApply", space$staticClusterApply)
  begin_with("newPSOCKnode", bquote(.(require_local_worker)(machine)), space)
  # The parent of forks takes their answers in the order in which it made them, not in that in which they end.
  selectChildren <- space$selectChildren
  replace_in(space, "selectChildren", function(children = NULL, timeout = 0) {
    pids <- if (is.list(children)) space$processID(children) else children
    first <- if (timeout < 0 && length(pids) > 1) selectChildren(min(pids), timeout)
    if (is.integer(first)) first else selectChildren(children, timeout)
  })
  # Nobody waits for the end of a worker, so what it recorded then would be in the record of only some runs.
  for (name in c("workLoop", "slaveLoop")) begin_with(name, bquote(.(function() is_seeded <<- TRUE)()), space)
})
on_load("parallelly", function(space) {
  begin_with("makeNodePSOCK", quote(setup_strategy <- "sequential"), space)
  options(parallelly.maxWorkers.localhost = c(Inf, Inf))  # the script was written for more cores than a job may have
})
# A future takes whichever worker is free, and `grmall` clears that worker with its seed. So the future brings a seed.
on_load("future", function(space) {
  grmall <- space$grmall
  draw_seed <- function() {
    device <- file("/dev/urandom", "rb", raw = TRUE)
    on.exit(close(device))
    replace_in(space, "grmall", grmall)
    begin_with("grmall", bquote(on.exit(set.seed(.(readBin(device, "integer"))))), space)
  }
  if (is.function(grmall)) begin_with("requestNode", bquote(.(draw_seed)()), space)
})
"""

_FILES = r"""
only_look <- quote({
  Sys.setenv(`_JOB_ONLY_LOOKS` = "1")
  on.exit(Sys.unsetenv("_JOB_ONLY_LOOKS"))
})

record_listing <- function(path, pattern, all.files, recursive, ignore.case) {
  flags <- paste(c("a", "r", "i")[as.logical(c(all.files[1], recursive[1], ignore.case[1]))], collapse = "")
  regex <- if (length(pattern) && !grepl("\n", pattern[1], fixed = TRUE)) pattern[1] else ""
  folders <- if (is.character(path)) as.character(absolute(path)) else character()
  folders <- folders[!startsWith(folders, "/usr/")]
  if (length(folders)) record("E", paste(flags, regex, folders, sep = "\n"))
}
# The shim would record a listing of the whole folder. The pattern says which files can matter. Arguments are evaluated
# beforehand, because they may read files themselves.
for (name in c("list.files", "dir")) begin_with(name, bquote({
  list(full.names, include.dirs, no..)
  .(record_listing)(path, pattern, all.files, recursive, ignore.case)
  .(only_look)
}))
begin_with("unlink", bquote({
  list(x, recursive, force)
  .(only_look)
}))
# These two only check how a file begins or ends, also one that is about to be written.
begin_with("file", bquote(if (identical(open, "")) {
  description
  .(only_look)
}))
on_load("vroom", function(space) {
  begin_with("has_trailing_newline", bquote({
    filename
    .(only_look)
  }), space)
})

# Packages look before they write, and that does not count. The script's own question does, as for a cached result.
file.exists <- base::file.exists
replace_in(baseenv(), "file.exists", function(...) {
  found <- file.exists(...)
  if (!all(found) && is_own(parent.frame())) record("R", absolute(c(...)[!found]))
  found
})
"""

_DOCUMENTS = r"""
# In RStudio, the open document is the script that runs.
on_load("rstudioapi", function(space) {
  script <- sub("^--file=", "", grep("^--file=", commandArgs(), value = TRUE))
  script <- c(gsub("~+~", " ", script, fixed = TRUE), Sys.getenv("_JOB_DOCUMENT"))[1]
  path <- if (startsWith(script, "/") || !nzchar(script)) script else file.path(started_in, sub("^[.]/", "", script))
  context <- function(...) structure(list(id = "0", path = path), class = "document_context")
  find_project <- function(folder = dirname(path)) {
    if (length(Sys.glob(file.path(folder, "*.Rproj")))) return(folder)
    if (folder != dirname(folder)) Recall(dirname(folder))
  }
  answers <- list(
    getSourceEditorContext = context, getActiveDocumentContext = context,
    documentPath = function(...) path, getActiveProject = function() find_project()
  )
  for (name in if (nzchar(path)) intersect(names(answers), ls(space))) replace_in(space, name, answers[[name]])
})
started_in <- getwd()

choose_format <- function(name, input) {
  has_references <- grepl("^bookdown::", rmarkdown::default_output_format(input)$name)  # it numbers figures
  if (name == "html") return(if (has_references) "bookdown::html_document2" else "html_document")
  if (name == "docx") return(if (has_references) "bookdown::word_document2" else "word_document")
  if (!rmarkdown::pandoc_available("3.1.2")) {
    stop("the pandoc that fits these packages is too old for Typst; fix: pass --render-to html", call. = FALSE)
  }
  typst <- function(...) {
    rmarkdown::output_format(
      rmarkdown::knitr_options(opts_chunk = list(dev = "png", dpi = 200, fig.width = 6.5, fig.height = 4.5)),
      rmarkdown::pandoc_options("typst", rmarkdown::from_rmarkdown(), "--standalone", ext = ".typ"),
      post_processor = function(metadata, input_file, output_file, ...) {
        pdf <- sub("([.]typ|[.]pdf)?$", ".pdf", output_file)
        file.rename(output_file, source <- sub("[.]pdf$", ".typ", pdf))
        if (system2("typst", c("compile --root /", shQuote(source), shQuote(pdf)))) stop("Typst has failed")
        unlink(source)
        pdf
      }
    )
  }
  if (has_references) bookdown::markdown_document2(base_format = typst, fig_caption = TRUE) else typst()
}
if (nzchar(Sys.getenv("QUORATE_RENDER_TO"))) on_load("rmarkdown", function(space) {
  # Quarto calls this function too, with a format of its own that writes Markdown.
  begin_with("render", bquote(if (run_pandoc) {
    output_format <- .(choose_format)(.(Sys.getenv("QUORATE_RENDER_TO")), input)
  }), space)
})
"""

_DESKTOP = r"""
# R's default device writes Rplots.pdf. Like a screen, it remembers its plot, so that `dev.print` can copy it.
open_window <- function(width = 7, height = 7, pointsize = 12, ...) {
  message("note: a job has no screen, so the plots of this window go to a file Rplots*.pdf")
  grDevices::dev.new(width = width, height = height, pointsize = pointsize)
}
on_load("grDevices", function(space) {
  is_default <- identical(getOption("device"), space$pdf)
  begin_with("pdf", quote(if (missing(file) || isTRUE(grepl("^Rplots[0-9]*[.]pdf$", file))) {
    on.exit(if (.Device == "pdf") dev.control("enable"))
  }), space)
  if (is_default) options(device = space$pdf)
  # On Windows, the first argument is the width.
  open_named <- function(name, ...) if (!missing(name) && is.numeric(name)) open_window(name, ...) else open_window(...)
  for (name in c("X11", "x11", "quartz")) replace_in(space, name, open_named)
})
for (name in c("windows", "win.graph")) assign(name, open_window, envir = .AutoloadEnv)
on_load("utils", function(space) replace_in(space, "View", function(x, title) {
  force(x)
  message("note: a job has no screen, so View shows nothing")
}))

# Only the user can say that a directory of the author's machine is the one in which the job starts.
relocate <- function(folder) {
  former <- Sys.getenv("QUORATE_SETWD")
  if (!nzchar(former) || !is.character(folder) || length(folder) != 1) return(folder)
  paths <- sub("/*$", "/", chartr("\\", "/", c(folder, former)))
  if (!isTRUE(startsWith(paths[1], paths[2]))) return(folder)
  paste0(JOB_FOLDER, substring(paths[1], nchar(paths[2])))
}
setwd <- base::setwd
replace_in(baseenv(), "setwd", function(dir) {
  dir <- relocate(dir)
  withCallingHandlers(setwd(dir), error = function(fault) if (isTRUE(grepl("^([/~\\]|[A-Za-z]:)", dir))) {
    option <- shQuote(paste0("QUORATE_SETWD=", dir))
    message("note: if ", dir, " stands for your working directory, put --env ", option, " before the program's name")
  })
})
"""

_NETWORK = r"""
# Return the file with the response to this address, or NULL. The module `downloads` describes the index.
find_download <- function(address) {
  if (!is.character(address) || length(address) != 1 || !grepl("^https?://", address, useBytes = TRUE)) return(NULL)
  address <- sub("#.*", "", address, useBytes = TRUE)
  if (!grepl("^https?://[^/?@]+([/?][!-~]*)?$", address, perl = TRUE, useBytes = TRUE)) return(NULL)
  index <- paste0(DOWNLOADS, "/index")
  for (row in if (file.exists(index)) strsplit(readLines(index), "\t", fixed = TRUE)) {
    if (row[3] == address) return(paste0(DOWNLOADS, "/", as.integer(row[2]), ".body"))
  }
  if (nchar(address, "bytes") <= 2000) record("downloads", address)
  NULL
}

# The shim's `journal.c` explains the kind U.
record_connection <- function(host, port) {
  is_local <- isTRUE(host %in% c("localhost", "job", "127.0.0.1", "0.0.0.0"))
  if (is_local) record("U", paste(as.integer(port), "hosts", host)) else record("hosts", host)
}

begin_with("file", bquote(if (!is.null(stored <- .(find_download)(description))) description <- stored))
# With `raw`, a compressed response is not unpacked, as it would not be from the real address.
begin_with("url", bquote(if (!length(get0("headers", inherits = FALSE))) {
  stored <- .(find_download)(description)
  if (!is.null(stored)) {
    return(structure(file(stored, open, blocking, encoding, raw = TRUE), class = c("url", "connection")))
  }
}))
# `load` and `readRDS` call it for an address. It would warn about a file that is not opened as binary.
begin_with("gzcon", bquote(if (inherits(con, "url") && !isOpen(con)) {
  if (startsWith(summary(con)$description, .(DOWNLOADS))) open(con, "rb")
}))
on_load("utils", function(space) {
  begin_with("download.file", bquote(if (!length(get0("headers", inherits = FALSE)) && !length(extra)) {
    stored <- lapply(url, .(find_download))
    if (length(stored) && all(lengths(stored)) && length(stored) == length(destfile)) {
      for (number in seq_along(stored)) {
        target <- file(destfile[number], if (startsWith(mode, "a")) "ab" else "wb")
        writeBin(readBin(stored[[number]], "raw", file.size(stored[[number]])), target)
        close(target)
      }
      return(invisible(0L))
    }
  }), space)
  begin_with("make.socket", bquote(if (!server) .(record_connection)(host, port)), space)
})
begin_with("socketConnection", bquote(if (!server) .(record_connection)(host, port)))
"""

_MACHINE = r"""
Sys.getenv <- base::Sys.getenv
record_variables <- function(names) {
  if (is.null(names)) return(record("all_variables", ""))
  names <- as.character(names)
  record("variables", names[is.na(Sys.getenv(names, NA))])
}
begin_with("Sys.getenv", bquote(if (.(is_own)(parent.frame())) .(record_variables)(x)))

begin_with("Sys.info", bquote(if (.(is_own)(parent.frame())) .(record)("machine", "")))

on_load("parallel", function(space) {
  detectCores <- space$detectCores
  replace_in(space, "detectCores", function(...) {
    count <- detectCores(...)
    if (is_own(parent.frame())) record("cores", format(count))
    count
  })
})
"""

_CLOCK = r"""
# The shim takes a look for one of these paths as a message; see own_time.c.
Sys.time <- base::Sys.time
# See durations.c. A reading of the wall clock is true if the job has either file, and one of the processor's only if
# it has the first.
own_readings <- numeric()
record_duration <- function(seconds, clocks) {
  if (!any(file.exists(file.path("/dev/job", clocks)))) record("I", sprintf("%.0f", 1000 * abs(seconds)))
}
read_wall_clock <- function() {
  is_own_reading <- is_own(parent.frame())
  if (is_own_reading) file.exists("/dev/job/clock")
  now <- Sys.time()
  if (is_own_reading) own_readings[length(own_readings) + 1] <<- as.numeric(now)
  now
}
watch_difference <- function(later, earlier) {
  if (!inherits(later, "POSIXct") || !inherits(earlier, "POSIXct")) return()
  both <- c(as.numeric(later), as.numeric(earlier))
  if (length(both) == 2 && all(both %in% own_readings)) record_duration(diff(both), c("real-clock", "readings"))
}
watch_timing <- function(caller) if (is_own(caller)) record_duration(0, "real-clock")
proc.time <- base::proc.time
replace_in(baseenv(), "proc.time", function() {
  watch_timing(parent.frame())
  proc.time()
})
begin_with("system.time", bquote(.(watch_timing)(parent.frame())))
begin_with("difftime", bquote(.(watch_difference)(time1, time2)))
date <- base::date
replace_in(baseenv(), "Sys.time", read_wall_clock)
replace_in(baseenv(), "date", function() {
  if (is_own(parent.frame())) file.exists("/dev/job/clock")
  date()
})
"""

_RANDOM = r"""
is_seeded <- FALSE
record_unseeded_draws <- function(...) {
  state <- get0(".Random.seed", globalenv(), inherits = FALSE)
  # Compiled packages set the generator up without drawing. Its position is then still 624.
  if (!is_seeded && length(state) > 1 && state[2] != 624L) record("random", "")
}
record_clock_seed <- function(seed) {
  if (is.na(seed) || seed < 1e9 || abs(as.numeric(Sys.time()) - seed) > 2) return()
  record("clock_seed", sprintf("%.0f", floor(seed)))
  file.exists("/dev/job/second")
}
set.seed <- base::set.seed
replace_in(baseenv(), "set.seed", function(seed, ...) {
  if (!is_seeded && !is.null(seed)) {
    record_unseeded_draws()
    is_seeded <<- environmentName(topenv(parent.frame())) != "withr"  # it brings the earlier state back
  }
  if (length(seed) == 1 && (is.numeric(seed) || inherits(seed, "POSIXct"))) record_clock_seed(as.numeric(seed))
  set.seed(seed, ...)
})
reg.finalizer(environment(), record_unseeded_draws, onexit = TRUE)
"""


def _enclose(code: str) -> str:
    """Below the namespace of base, a script's own `paste` or `file` cannot take the place of R's."""
    return f"local(envir = new.env(parent = .BaseNamespaceEnv), {{\n{code}}})\n"


def build_clock_watcher(journal: str) -> str:
    """Return the part that the shim runs in the R of a container, which may be too old for it."""
    code = f'JOURNAL <- "{journal}"' + _TOOLS + _CLOCK
    return f'Sys.unsetenv("R_TESTS")\ninvisible(try(silent = TRUE, {_enclose(code)}))\n'


def install() -> None:
    """R's system profile reads the file that `R_TESTS` names. Unlike a site profile, it does so under `--vanilla`."""
    os.makedirs(VARIABLES["R_LIBS_USER"])
    code = f'JOURNAL <- "{JOURNAL}"\nDOWNLOADS <- "{DOWNLOADS}"'
    code += f"\nJOB_FOLDER <- rawToChar(as.raw(c({', '.join(map(str, os.getcwdb()))})))"
    code += _TOOLS + _PACKAGES + _FILES + _DOCUMENTS + _DESKTOP + _NETWORK + _MACHINE + _CLOCK + _RANDOM
    with open(f"{FOLDER}/startup.R", "w") as file:
        file.write(_enclose(code))
    os.environ["R_TESTS"] = f"{FOLDER}/startup.R"
    for name, value in VARIABLES.items():
        os.environ.setdefault(name, value)
