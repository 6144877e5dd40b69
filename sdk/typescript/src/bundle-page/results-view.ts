/** The results, with reports and figures first, and for each one the step, the code and the data that it came from. */
import type { CheckedFile } from "../bundle/contents.js";
import { INPUTS, OUTPUTS, STDOUT, WITHHELD_STDOUT, withheldFiles } from "../bundle/format.js";
import type { ConsistentBundle } from "../bundle/verify.js";
import { type Child, byName, card, countOf, element, lazyDetails, nameElement, pagedList } from "./elements.js";
import { fileBrowser } from "./file-browser.js";
import { FIGURE, REPORT, TABLE, type ViewOptions, fileRow, fileView } from "./file-views.js";
import { describeStep, nameOf } from "./job-names.js";

/** A result belongs to the first group that matches its path. */
const GROUPS = [
  { title: "Reports and notebooks", pattern: REPORT, openCount: 2 },
  { title: "Figures", pattern: FIGURE, openCount: 6 },
  { title: "Tables", pattern: TABLE, openCount: 3 },
  { title: "Text", pattern: /\.(txt|tex)$/i, openCount: 2 },
  { title: "Other files", pattern: /^/, openCount: 0 },
];
const NAMES_SHOWN = 4;

/** R draws into this file whatever a script does not save, so named figures matter more. */
const isDefaultPlot = (path: string) => /(^|\/)Rplots\d*\.pdf$/.test(path);

/** The main results usually lie above directories of diagnostic ones. */
const countFolders = (path: string) => path.split("/").length;

export function groupResults(paths: readonly string[], view: (path: string, options: ViewOptions) => Node): Child[] {
  const sorted = paths.toSorted(
    (one, other) =>
      +isDefaultPlot(one) - +isDefaultPlot(other) || countFolders(one) - countFolders(other) || byName(one, other),
  );
  return GROUPS.flatMap((group) => {
    const own = sorted.filter((path) => GROUPS.find(({ pattern }) => pattern.test(path)) === group);
    if (!own.length) return [];
    const heading = element("h3", group.title);
    if (group.pattern !== FIGURE || own.length <= group.openCount)
      return [heading, pagedList(own, (path, at) => view(path, { isOpen: at < group.openCount }))];
    const gallery = pagedList(own, (path) => view(path, { hasThumbnail: true }));
    gallery.classList.add("gallery");
    return [heading, element("p.note", "The pictures are the author's content. Choose one to enlarge it."), gallery];
  });
}

/** Return the tag of an output with the digest of an input. Empty files do not count. */
export const tagCopy = ({ inputs }: ConsistentBundle, file: Pick<CheckedFile, "sha256">): string =>
  inputs.some(({ sha256, size_bytes }) => size_bytes && sha256 === file.sha256) ? "Equals an input" : "";

/** Show the file that has this name in the bundle. It may be withheld, or large and absent. */
export function memberView(bundle: ConsistentBundle, name: string, options: ViewOptions = {}): HTMLElement {
  const find = (name: string) => bundle.files.get(name) ?? bundle.largeCopies.get(name);
  const path = name.replace(/^(in|out)\//, "");
  const isResult = name.startsWith(OUTPUTS);
  const file = find(name);
  if (!file) {
    const listed = (isResult ? bundle.outcome.files : bundle.recipe.inputs).find((one) => one.path === path);
    return fileRow(path, element("span.tag.warn", listed?.beside ? "Not checked" : "Withheld"));
  }
  return fileView(path, file, {
    isCode: name.startsWith(INPUTS) && bundle.code.has(path),
    isResult,
    tag: isResult ? tagCopy(bundle, file) : "",
    findFile: (other) => find(OUTPUTS + other) ?? find(INPUTS + other),
    footer: () => isResult && sourcesView(bundle, path),
    ...options,
  });
}

function sourcesView(bundle: ConsistentBundle, path: string): HTMLElement {
  const steps = bundle.outcome.report?.steps ?? [];
  const writer = steps.findIndex(({ wrote }) => wrote.includes(path));
  const command = (index: number) => element("div", `Step ${index + 1}: `, nameElement(describeStep(bundle, index)));
  if (writer < 0) {
    const only = bundle.start.steps.length === 1 && ["Written by ", nameElement(describeStep(bundle, 0)), ". "];
    return element("p.sources.note", only, "The bundle does not record which files were read for it.");
  }
  // A loop over a set also visits what is added on the way.
  const used = new Set([writer]);
  for (const index of used) for (const number of steps[index].after) used.add(Number(number) - 1);
  const collect = (field: "inputs" | "results") => [...new Set([...used].flatMap((index) => steps[index][field]))];
  const listed = new Set(bundle.inputs.map(({ path }) => path));
  const inputs = collect("inputs").filter((path) => listed.has(path));
  const row = (term: string, value: Child | Child[]) => [element("dt", term), element("dd", value)];
  const filesRow = (term: string, folder: string, paths: string[]) => {
    const more = paths.length > NAMES_SHOWN ? ` and ${paths.length - NAMES_SHOWN} more` : "";
    const names = nameElement(paths.slice(0, NAMES_SHOWN).map(nameOf).join(", ") + more, "span");
    const views = () => [pagedList(paths, (path) => memberView(bundle, folder + path))];
    return row(term, paths.length ? lazyDetails("details.more", [names], views) : "None");
  };
  const earlier = [...used].slice(1).sort((one, other) => one - other);
  const results = collect("results");
  return element(
    "div.sources",
    element(
      "dl.facts",
      row("Written by", command(writer)),
      earlier.length > 0 && row("Builds on", earlier.map(command)),
      results.length > 0 && filesRow("Through", OUTPUTS, results),
      filesRow(
        "Code",
        INPUTS,
        inputs.filter((path) => bundle.code.has(path)),
      ),
      filesRow(
        "Data",
        INPUTS,
        inputs.filter((path) => !bundle.code.has(path)),
      ),
    ),
    element("p.note", "The steps read all of these, by the author's record. This result may use only some."),
  );
}

export function resultsCard(bundle: ConsistentBundle): HTMLElement {
  const { outcome, files, largeCopies } = bundle;
  const paths = outcome.files.filter(({ size_bytes }) => size_bytes !== null).map(({ path }) => path);
  const withheld = withheldFiles(outcome.files).filter(({ path }) => path !== WITHHELD_STDOUT);
  const count = paths.length + withheld.length;
  const stdout = files.get(STDOUT)!;
  const view = fileView("stdout.txt", stdout, {
    label: "Standard output",
    isOpen: stdout.sizeBytes > 0,
    tag: tagCopy(bundle, stdout),
  });
  const isWithheld = count < outcome.files.length && stdout.sizeBytes === 0;
  const printed = isWithheld ? element("p.note", "The standard output is withheld.") : view;
  const groups = groupResults(paths, (path, options) => memberView(bundle, OUTPUTS + path, options));
  const hasExhibits = paths.some((path) => [REPORT, FIGURE, TABLE].some((pattern) => pattern.test(path)));
  return card(
    "Results",
    count ? `${countOf(count, "file")} and standard output` : "",
    fileBrowser([...files.keys(), ...largeCopies.keys()], (name, label) => memberView(bundle, name, { label })),
    hasExhibits ? [...groups, element("h3", "Printed"), printed] : [printed, ...groups],
    withheld.length > 0 && [
      element("h3", "Withheld files"),
      pagedList(withheld, ({ path }) => memberView(bundle, OUTPUTS + path)),
    ],
  );
}
