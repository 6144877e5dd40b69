/** The body of the report: what ran, what came out, and the code, data and packages that it needed. */
import { type Facts, searchPattern } from "../bundle/facts.js";
import {
  INPUTS,
  type ListedFile,
  OUTPUTS,
  STDIN,
  STDOUT,
  WHEELS,
  carriedWheels,
  largeFiles,
  zippedFiles,
} from "../bundle/format.js";
import { type Package, findRuntime, listPackages } from "../bundle/job-values.js";
import { PACKAGES, type Step } from "../bundle/startup-code.js";
import type { ConsistentBundle } from "../bundle/verify.js";
import { card, countOf, disclosure, element, formatSize, nameElement, pagedList, scrollBox } from "./elements.js";
import { quoteForShell } from "./evidence-view.js";
import { FIGURE, TABLE, fileView } from "./file-views.js";

const PROGRAMS: Partial<Record<Step["kind"], string>> = { python: "python", r: "Rscript", shell: "bash" };
const SOURCES = { "conda-forge": "conda-forge", index: "Python package index", bundle: "The author's own wheel" };
const OPEN_FIGURES = 6;
const OPEN_TABLES = 3;
const OPEN_SCRIPTS = 3;

/** Return what a file of the job is called from the working folder. */
const nameOf = (path: string) => path.replace(/^\.outside\/(\d\d?)\//, (_, levels) => "../".repeat(Number(levels)));

export function contentCards(bundle: ConsistentBundle, facts: Facts): HTMLElement[] {
  return [
    runCard(bundle, facts),
    resultsCard(bundle),
    codeCard(bundle),
    dataCard(bundle, facts),
    ...largeFilesCards(bundle),
    packagesCard(bundle, facts),
  ];
}

function describeStep({ kind, path, module, arguments: own }: Step, further: readonly string[]): string {
  const program = kind === "make" ? ["make"] : kind === "module" ? ["python", "-m", module] : [nameOf(path)];
  return [PROGRAMS[kind] ?? [], program, own, further].flat().map(quoteForShell).join(" ");
}

function runCard({ recipe, start, id }: ConsistentBundle, facts: Facts): HTMLElement {
  const { runtime } = recipe;
  const title =
    runtime.kind === "native" ? `Native, ${runtime.edition}` : `${findRuntime(runtime, facts).title} in WebAssembly`;
  const clock = new Date(Number(recipe.clock_ms)).toISOString().replace(/T(.{8}).*/, " $1 UTC");
  const row = (term: string, ...values: (HTMLElement | string)[]) => [element("dt", term), element("dd", values)];
  const variables = recipe.variables.map((entry) => element("div", nameElement(entry)));
  return card(
    "The run",
    "",
    start.steps.map((step, index) => nameElement(describeStep(step, index ? [] : recipe.arguments), "pre.command")),
    element(
      "dl.facts",
      row("Runtime", title),
      row("Clock", `${clock}, as the author set it`),
      row("Folder", nameElement(start.folder)),
      variables.length ? row("Variables", ...variables) : [],
      row("Bundle id", element("code", id)),
    ),
  );
}

function resultsCard({ outcome, files }: ConsistentBundle): HTMLElement {
  const paths = zippedFiles(outcome.files).map(({ path }) => path);
  const group = (title: string, chosen: string[], openCount: number) => {
    const view = (path: string, index: number) =>
      fileView(nameOf(path), files.get(OUTPUTS + path)!, { isOpen: index < openCount });
    return chosen.length ? [element("h3", title), pagedList(chosen, view)] : [];
  };
  const stdout = files.get(STDOUT)!;
  const figures = paths.filter((path) => FIGURE.test(path));
  const tables = paths.filter((path) => TABLE.test(path));
  const others = paths.filter((path) => !FIGURE.test(path) && !TABLE.test(path));
  return card(
    "Results",
    paths.length ? `Standard output and ${countOf(paths.length, "file")}` : "",
    fileView("Standard output", stdout, { isOpen: stdout.sizeBytes > 0, savedName: "stdout.txt" }),
    group("Figures", figures, OPEN_FIGURES),
    group("Tables", tables, OPEN_TABLES),
    group("Other files", others, 0),
  );
}

function codeCard({ code, start, files, recipe }: ConsistentBundle): HTMLElement {
  const usesMake = start.steps.some(({ kind }) => kind === "make");
  const isStep = (path: string) =>
    start.steps.some((step) => step.path === path) || (usesMake && /^(GNUm|m|M)akefile$/.test(path));
  const zipped = [...code].filter((path) => files.has(INPUTS + path));
  const own = zipped.filter((path) => !path.startsWith(PACKAGES)).sort((one, other) => +isStep(other) - +isStep(one));
  const carried = zipped.filter((path) => path.startsWith(PACKAGES));
  const wheels = carriedWheels(recipe).map(({ file_name }) => file_name);
  const view = (path: string, index: number) =>
    fileView(nameOf(path), files.get(INPUTS + path)!, { isCode: true, isOpen: isStep(path) && index < OPEN_SCRIPTS });
  return card(
    "Code",
    countOf(zipped.length + wheels.length, "file"),
    own.length > 0 && pagedList(own, view, 100),
    carried.length > 0 && [element("h3", "Packages that the author sent as files"), pagedList(carried, view)],
    wheels.length > 0 && [
      element("h3", "The author's own wheels"),
      element("p.note", "These come from no index, and this page does not show the code in them."),
      pagedList(wheels, (name) => fileView(name, files.get(WHEELS + name)!), wheels.length),
    ],
  );
}

function dataCard({ recipe, code, files }: ConsistentBundle, facts: Facts): HTMLElement {
  const isSerialized = (path: string) => searchPattern(facts.serialized_path, path, "i");
  const isNotable = (path: string) => !files.has(INPUTS + path) || isSerialized(path);
  const paths = recipe.inputs.filter(({ path, beside }) => !beside && !code.has(path)).map(({ path }) => path);
  paths.sort((one, other) => +isNotable(other) - +isNotable(one));
  const view = (path: string) => {
    const file = files.get(INPUTS + path);
    if (file) return fileView(nameOf(path), file, { tag: isSerialized(path) ? "Can contain code" : "" });
    const row = element("div.row", nameElement(nameOf(path), "code.name"), element("span.tag.warn", "Withheld"));
    return element("div.file", row);
  };
  const stdin = files.get(STDIN);
  return card(
    "Data",
    paths.length ? countOf(paths.length, "file") : "",
    stdin && fileView("Standard input", stdin, { savedName: "stdin.txt" }),
    paths.length > 0 && pagedList(paths, view),
    element(
      "p.note",
      paths.length || stdin || largeFiles(recipe.inputs).length
        ? "A script can also run a data file as code."
        : "The run had no data files.",
    ),
  );
}

function largeFilesCards({ recipe, outcome, code, votes }: ConsistentBundle): HTMLElement[] {
  const [inputs, results] = [largeFiles(recipe.inputs), largeFiles<ListedFile>(outcome.files)];
  if (!inputs.length && !results.length) return [];
  const view = ({ path, size_bytes }: ListedFile) =>
    element(
      "div.file",
      element(
        "div.row",
        nameElement(nameOf(path), "code.name"),
        code.has(path) && element("span.tag.plain", "Code"),
        element("span.tag.warn", "Not checked"),
        element("span.note.size", formatSize(size_bytes!)),
      ),
    );
  const group = (title: string, files: ListedFile[]) =>
    files.length ? [element("h3", title), pagedList(files, view)] : [];
  const untied = votes.length && inputs.length ? " Nor has it checked that the providers read these inputs." : "";
  const note = `They are stored beside the bundle, and this page does not read them.${untied} Use quorate verify for that.`;
  const count = countOf(inputs.length + results.length, "file");
  return [card("Large files", count, element("p.note", note), group("Inputs", inputs), group("Results", results))];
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

function packagesCard({ recipe: { runtime } }: ConsistentBundle, facts: Facts): HTMLElement {
  if (runtime.kind !== "native") {
    const rows = Object.entries(findRuntime(runtime, facts).packages).map((row) => [...row, "The runtime"]);
    if (!rows.length) return card("Packages", "", element("p.note", "The runtime has only Python's standard library."));
    return card("Packages", "", disclosure(`${countOf(rows.length, "package")} of the runtime`, packageTable(rows)));
  }
  const rank = ({ source }: Package) => ["bundle", "index", "conda-forge"].indexOf(source);
  const packages = listPackages(runtime).sort((one, other) => rank(one) - rank(other));
  if (!packages.length) return card("Packages", "", element("p.note", "The run installed no packages."));
  return card(
    "Packages",
    countOf(packages.length, "package"),
    packageTable(packages.map(({ name, version, source }) => [name, version, SOURCES[source]])),
    element("p.note", "Each is fixed by its digest. This page has not compared them with an index; a rerun does."),
  );
}
