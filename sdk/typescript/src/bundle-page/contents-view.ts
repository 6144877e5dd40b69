/** The body of the report: what ran, what came out, and the code, data and packages that it needed. */
import { type Facts, searchPattern } from "../bundle/facts.js";
import {
  type BuiltPackage,
  INPUTS,
  LOG,
  type ListedFile,
  type RunReport,
  OUTPUTS,
  STDIN,
  WHEELS,
  carriedBuilds,
  carriedPath,
  carriedWheels,
  hasReadings,
  largeFiles,
} from "../bundle/format.js";
import { type Package, findRuntime, listPackages } from "../bundle/job-values.js";
import { PACKAGES } from "../bundle/startup-code.js";
import type { ConsistentBundle } from "../bundle/verify.js";
import { citationCard } from "./citation-view.js";
import {
  byId,
  byName,
  card,
  countOf,
  disclosure,
  element,
  formatSize,
  nameElement,
  pagedList,
  scrollBox,
} from "./elements.js";
import { fileRow, fileView } from "./file-views.js";
import { describeStep } from "./job-names.js";
import { memberView, resultsCard, tagCopy } from "./results-view.js";

const README = /^readme(\.(md|markdown|txt|rst))?$/i;
const SOURCES = {
  "conda-forge": "conda-forge",
  bioconda: "bioconda",
  debian: "Debian",
  index: "Python package index",
  bundle: "The author's own wheel",
};
const ORIGINS = {
  cran: "CRAN",
  bioconductor: "Bioconductor",
  github: "GitHub",
  gitlab: "GitLab",
  bitbucket: "Bitbucket",
  pypi: "Python package index,",
  address: "another repository",
};
const OPEN_SCRIPTS = 3;
const PLAIN_RUN_PREFIX = "plain run: ";
const REPEATED_READINGS =
  "times and durations are those that the author's run has read; a rerun repeats them, unchecked";
const REMARKS_SHOWN = 5;

export function contentCards(bundle: ConsistentBundle, facts: Facts): HTMLElement[] {
  return [
    resultsCard(bundle),
    ...reportCards(bundle),
    ...readmeCards(bundle),
    runCard(bundle, facts),
    codeCard(bundle),
    dataCard(bundle, facts),
    ...largeFilesCards(bundle),
    packagesCard(bundle, facts),
    citationCard(bundle),
  ];
}

function readmeCards(bundle: ConsistentBundle): HTMLElement[] {
  const found = bundle.inputs.filter(({ path }) => README.test(path));
  const views = found.map(({ path }, index) => memberView(bundle, INPUTS + path, { isOpen: !index }));
  return views.length ? [card("README", "", views)] : [];
}

/** A line of text from the bundle, with its invisible characters made visible. */
const sentence = (text: string) => nameElement(text, "div.sentence");

function runCard(bundle: ConsistentBundle, facts: Facts): HTMLElement {
  const { recipe, start } = bundle;
  const { runtime } = recipe;
  const title =
    runtime.kind === "native" ? `Native, ${runtime.edition}` : `${findRuntime(runtime, facts).title} in WebAssembly`;
  const clock = new Date(Number(recipe.clock_ms)).toISOString().replace(/T(.{8}).*/, " $1 UTC");
  const row = (term: string, ...values: (HTMLElement | string)[]) => [element("dt", term), element("dd", values)];
  const variables = recipe.variables.map((entry) => element("div", nameElement(entry)));
  const substitutes = recipe.variables.flatMap((entry) => {
    const [, name = "", value] = /^([^=]*)=(.{1,40})/su.exec(entry) ?? [];
    return Object.hasOwn(facts.substitutes, name) ? sentence(facts.substitutes[name].replace("{}", () => value)) : [];
  });
  return card(
    "The run",
    "",
    start.steps.map((_, index) => nameElement(describeStep(bundle, index), "pre.command")),
    element(
      "dl.facts",
      row("Runtime", title),
      row("Clock", `${clock}, as the author set it`),
      row("Folder", nameElement(start.folder)),
      variables.length ? row("Variables", ...variables) : [],
      substitutes.length ? row("Instead", ...substitutes) : [],
    ),
  );
}

function reportCards({ recipe, outcome: { report }, placeholders, files }: ConsistentBundle): HTMLElement[] {
  if (!report) return [];
  const group = <T>(title: string, note: string, items: readonly T[], view: (item: T) => Node) =>
    items.length ? [element("h3", title), element("p.note", note), pagedList(items, view, REMARKS_SHOWN)] : [];
  const failure = ({ step, command, exit_code }: RunReport["failed"][number]) =>
    element(
      "div.file",
      element(
        "div.row",
        nameElement(command, "code.name"),
        element("span.tag.warn", `Exit code ${exit_code}`),
        element("span.note.size", `Step ${step}`),
      ),
    );
  const placeholder = ({ path, size_bytes }: ListedFile) =>
    fileRow(path, !!size_bytes && element("span.note.size", formatSize(size_bytes)));
  const remark = (text: string, details: readonly string[] = []) =>
    element(
      "div",
      sentence(text),
      details.length > 0 && disclosure(countOf(details.length, "more package"), ...details.map(sentence)),
    );
  const warnings = report.warnings.filter((text) => !text.startsWith(PLAIN_RUN_PREFIX));
  if (hasReadings(recipe) && !warnings.includes(REPEATED_READINGS)) warnings.push(REPEATED_READINGS);
  const plainRun = report.warnings
    .filter((text) => text.startsWith(PLAIN_RUN_PREFIX))
    .map((text) => text.slice(PLAIN_RUN_PREFIX.length));
  const log = files.get(LOG);
  const parts = [
    group(
      "Versions that are not the project's",
      "The run did not have exactly the packages that the project asks for.",
      report.changed_versions,
      ({ text, details }) => remark(text, details),
    ),
    group(
      "Plain run",
      "An author can also run the command without Quorate, and have the results compared.",
      plainRun.length ? plainRun : ["the bundle records no comparison with a run without Quorate"],
      (text) => remark(text),
    ),
    group("Warnings", "The result may differ on another machine, or without Quorate.", warnings, (text) =>
      remark(text),
    ),
    group("Failed processes", "The run went on after these had failed.", report.failed, failure),
    group(
      "Earlier results",
      "These inputs come from a run that the bundle does not repeat.",
      report.earlier_results,
      (path) => fileRow(path),
    ),
    group(
      "Untested inputs",
      "It was not tested whether these are old results of the script.",
      report.unprobed,
      (path) => fileRow(path),
    ),
    group(
      "Placeholders",
      "The run used only their names or sizes, so they have no content.",
      placeholders,
      placeholder,
    ),
    log ? [element("h3", "Log"), fileView("log.txt", log, { label: "Standard error" })] : [],
  ].flat();
  return [card("The author's report", "A rerun does not check it", parts)];
}

export function codeCard({ code, start, files, recipe }: ConsistentBundle): HTMLElement {
  const usesMake = start.steps.some(({ kind }) => kind === "make");
  const isStep = (path: string) =>
    start.steps.some((step) => step.path === path) || (usesMake && /^(GNUm|m|M)akefile$/.test(path));
  const zipped = [...code].filter((path) => files.has(INPUTS + path)).sort(byName);
  const own = zipped.filter((path) => !path.startsWith(PACKAGES)).sort((one, other) => +isStep(other) - +isStep(one));
  const carried = zipped.filter((path) => path.startsWith(PACKAGES));
  const wheels = carriedWheels(recipe).map(({ file_name }) => file_name);
  const sources = carriedBuilds(recipe).map(carriedPath);
  const view = (path: string, index: number) =>
    fileView(path, files.get(INPUTS + path)!, { isCode: true, isOpen: isStep(path) && index < OPEN_SCRIPTS });
  return card(
    "Code",
    countOf(zipped.length + wheels.length + sources.length, "file"),
    own.length > 0 && pagedList(own, view, 100),
    carried.length > 0 && [element("h3", "Packages that the author sent as files"), pagedList(carried, view)],
    wheels.length > 0 && [
      element("h3", "The author's own wheels"),
      element("p.note", "These come from no index, and this page does not show the code in them."),
      pagedList(wheels, (name) => fileView(name, files.get(WHEELS + name)!), wheels.length),
    ],
    sources.length > 0 && [
      element("h3", "The author's copies of the sources of packages"),
      element("p.note", "This page has not compared them with their origins, and does not show the code in them."),
      pagedList(sources, (name) => fileView(name, files.get(name)!), sources.length),
    ],
  );
}

function dataCard(bundle: ConsistentBundle, facts: Facts): HTMLElement {
  const { inputs, code, files } = bundle;
  const isSerialized = (path: string) => searchPattern(facts.serialized_path, path, "i");
  const isNotable = (path: string) => !files.has(INPUTS + path) || isSerialized(path);
  const paths = inputs
    .filter(({ path, beside }) => !beside && !code.has(path) && !README.test(path))
    .map(({ path }) => path);
  paths.sort((one, other) => +isNotable(other) - +isNotable(one) || byName(one, other));
  const view = (path: string) =>
    memberView(bundle, INPUTS + path, { tag: isSerialized(path) ? "Can contain code" : "" });
  const stdin = files.get(STDIN);
  return card(
    "Data",
    paths.length ? countOf(paths.length, "file") : "",
    stdin && fileView("stdin.txt", stdin, { label: "Standard input" }),
    paths.length > 0 && pagedList(paths, view),
    element(
      "p.note",
      paths.length || stdin || largeFiles(inputs).length
        ? "A script can also run a data file as code."
        : "The run had no data files.",
    ),
  );
}

function largeFilesCards(bundle: ConsistentBundle): HTMLElement[] {
  const { recipe, outcome, code, votes, largeCopies } = bundle;
  const [inputs, results] = [largeFiles(recipe.inputs), largeFiles(outcome.files)];
  if (!inputs.length && !results.length) return [];
  const group = (title: string, folder: string, files: ListedFile[], tagOf: (file: ListedFile) => string) => {
    const view = (file: ListedFile) =>
      fileRow(
        file.path,
        tagOf(file) && element("span.tag.plain", tagOf(file)),
        largeCopies.has(folder + file.path)
          ? element("span.tag.plain", "Checked")
          : element("span.tag.warn", "Not checked"),
        element("span.note.size", formatSize(file.size_bytes!)),
      );
    return files.length ? [element("h3", title), pagedList(files, view)] : [];
  };
  const isComplete = largeCopies.size === inputs.length + results.length;
  const lacksInput = inputs.some(({ path }) => !largeCopies.has(INPUTS + path));
  const untied =
    votes.length && lacksInput ? " Only with all inputs can the page check that the providers read them." : "";
  const note = `They are stored beside the bundle, in a folder whose name ends with .large.${untied}`;
  const choose = element("button", "Choose large files to check");
  choose.addEventListener("click", () => byId("large").click());
  const count = countOf(inputs.length + results.length, "file");
  return [
    card(
      "Large files",
      count,
      element("p.note", note),
      !isComplete && choose,
      group("Inputs", INPUTS, inputs, ({ path }) => (code.has(path) ? "Code" : "")),
      group("Results", OUTPUTS, results, (file) => tagCopy(bundle, file)),
    ),
  ];
}

function packageTable(rows: readonly string[][]): HTMLElement {
  const rowView = (tag: string, row: string[]) =>
    element(
      "tr",
      row.map((text) => element(tag, text)),
    );
  const body = rows.map((row) => rowView("td", row));
  const table = element(
    "table",
    element("thead", rowView("th", ["Package", "Version", "From"])),
    element("tbody", body),
  );
  return element("div.file", scrollBox("Packages", table));
}

function describeOrigin({ origin, reference, folder, carried }: BuiltPackage): string {
  const [, repository, commit] = /^(.+)\/(.+)$/.exec(reference) ?? [];
  const place = repository ? `${repository}${folder && `/${folder}`} at ${commit}` : reference;
  const claim = carried ? "the author's copy, said to be from " : "";
  return `Built from source: ${claim}${ORIGINS[origin]} ${place}`.trimEnd();
}

export function packagesCard({ recipe: { runtime } }: ConsistentBundle, facts: Facts): HTMLElement {
  if (runtime.kind !== "native") {
    const rows = Object.entries(findRuntime(runtime, facts).packages).map((row) => [...row, "The runtime"]);
    if (!rows.length) return card("Packages", "", element("p.note", "The runtime has only Python's standard library."));
    return card("Packages", "", disclosure(`${countOf(rows.length, "package")} of the runtime`, packageTable(rows)));
  }
  const rank = ({ source }: Package) => ["bundle", "index", "bioconda", "conda-forge", "debian"].indexOf(source);
  const packages = listPackages(runtime).sort((one, other) => rank(one) - rank(other));
  const isOfGit = ({ reference }: BuiltPackage) => reference.includes("/");
  const builds = runtime.builds.toSorted((one, other) => +isOfGit(other) - +isOfGit(one));
  const rows = [
    ...builds.map((build) => [build.package, build.version, describeOrigin(build)]),
    ...packages.map(({ name, version, source }) => [name, version, SOURCES[source]]),
  ];
  if (!rows.length) return card("Packages", "", element("p.note", "The run installed no packages."));
  return card(
    "Packages",
    countOf(rows.length, "package") + (builds.length ? `, ${builds.length} built from source` : ""),
    packageTable(rows),
    element("p.note", "Each is fixed by its digest. This page has not compared them with an index; a rerun does."),
  );
}
