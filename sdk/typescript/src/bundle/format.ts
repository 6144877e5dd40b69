/** The layout of a bundle and its JSON documents (docs/spec/bundles.md). */
import { sha256 } from "@noble/hashes/sha2.js";
import { BadBundle, OtherVersion } from "../generated/errors.js";
import { type Bytes, MIB, NONE, hex, same } from "../model/bytes.js";
import { RULES } from "../model/rules.js";
import {
  type Schema,
  type TypeOf,
  base64,
  boolean,
  decodeDocument,
  integer,
  list,
  matching,
  object,
  oneOf,
  orDefault,
  orNull,
  text,
} from "./schema.js";
import { readJson } from "./strict-json.js";

export const FORMAT = "quorate bundle 1";
/** It adds the author's report and log, withheld outputs, packages from source, RO-Crate and SSH signatures. */
export const REPORT_FORMAT = "quorate bundle 2";
/** It adds carried sources, bioconda and the origin `address`. */
export const SOURCES_FORMAT = "quorate bundle 3";
/** It adds a seed and a clock for each step, withheld seeds, and trees. */
export const FOURTH_FORMAT = "quorate bundle 4";
const FORMATS = [FORMAT, REPORT_FORMAT, SOURCES_FORMAT, FOURTH_FORMAT] as const;
export const [RECIPE, OUTCOME, STDIN, STDOUT, LOG] = ["recipe.json", "outcome.json", "stdin", "stdout", "log"];
/** The path of the withheld output that stands for a withheld standard output. */
export const WITHHELD_STDOUT = ".quorate-stdout";
export const [INPUTS, OUTPUTS, WHEELS, SIGNATURES, RECEIPTS] = ["in/", "out/", "wheels/", "signatures/", "receipts/"];
export const [GIT_ATTRIBUTES, GIT_ATTRIBUTES_TEXT] = [".gitattributes", "* -text\n"];
export const CRATE = "ro-crate-metadata.json";
export const DOCUMENT_BYTES_MAX = 16 * MIB;
export const [SIGNATURES_MAX, RECEIPTS_MAX] = [64, 8];
const FILES_MAX = 20_000;
const [STEPS_MAX, FAILED_PROCESSES_MAX, COMMAND_CHARACTERS_MAX] = [64, 100, 500];
const STARTS_MAX = STEPS_MAX + 1000;
const [REMARKS_MAX, REMARK_CHARACTERS_MAX, DETAILS_MAX] = [32, 4000, 1024];
const [DATA_SETS_MAX, CHUNKS_MAX, LARGE_BYTES_MAX] = [8, 16_384, 64n << 30n];
export const CLOCK_MS_MAX = 2n ** 62n / 10n ** 6n;

export const digest = matching(/^[0-9a-f]{64}$/, "a SHA-256 digest");
const amount = integer(0n);
const positive = integer(1n);
const path = text(1024);
const paths = list(path, FILES_MAX);
const texts = list(text(32_768), 1024);
const content = { sha256: digest, size_bytes: amount };
const listedFiles = list(
  object({ path, sha256: digest, size_bytes: orNull(amount), beside: orDefault(boolean, false) }),
  FILES_MAX,
);

const step = object({
  kind: oneOf("python", "module", "notebook", "function", "r", "r_markdown", "r_notebook", "shell", "make"),
  path,
  module: path,
  arguments: texts,
  import_folders: paths,
});

const condaFiles = list(
  object({ subdir: oneOf("linux-64", "noarch"), file_name: path, ...content, is_bioconda: orDefault(boolean, false) }),
);
const checksum = matching(/^[0-9a-f]{8}$/, "a checksum");
const shortText = text(255);

const builtPackage = object({
  origin: oneOf("cran", "bioconductor", "github", "gitlab", "bitbucket", "pypi", "address"),
  package: shortText,
  version: shortText,
  reference: shortText,
  folder: shortText,
  source: object(content),
  needs: list(shortText),
  result: object(content),
  wheels: orDefault(list(object({ file_name: path, ...content })), []),
  carried: orDefault<boolean | null>(boolean, null),
});

const readings = orDefault(base64, NONE);
const start = object({ seed: orNull(digest), clock_ms: integer(0n, CLOCK_MS_MAX), readings });

const nativeRuntime = object({
  kind: oneOf("native"),
  edition: matching(/^environment [0-9a-f]{16}$/, "the name of an edition"),
  conda: condaFiles,
  wheels: list(object({ file_name: path, ...content, carried: boolean })),
  settings: object({
    steps: list(step, STEPS_MAX, 1),
    seed: digest,
    folder: path,
    home: path,
    empty_folders: paths,
    root_names: paths,
    import_folders: paths,
    patterns: paths,
    zone_name: path,
    zone: base64,
    file_times: list(object({ path, modified_ns: matching(/^(0|[1-9][0-9]{0,18})$/, "a string of digits") })),
    observers: list(oneOf("processor_count", "unseeded_random", "variables")),
    findings: list(oneOf("random", "zone")),
    skips_missing: boolean,
    later_starts: orDefault(list(start, STARTS_MAX), []),
    withholds_seeds: orDefault(boolean, false),
    readings,
  }),
  tools: orDefault(condaFiles, []),
  builds: orDefault(list(builtPackage), []),
});

const wasmRuntime = object({ kind: oneOf("webassembly"), program: digest, starter: digest, settings: text() });

const runtime: Schema<NativeRuntime | WasmRuntime> = (value, place) =>
  (value instanceof Map && value.get("kind") === "webassembly" ? wasmRuntime : nativeRuntime)(value, place);

const tree = object({ executables: paths, folders: paths, symlinks: list(object({ path, target: path }), FILES_MAX) });

const recipe = object({
  format: oneOf(...FORMATS),
  runtime,
  arguments: texts,
  variables: texts,
  clock_ms: integer(1n, CLOCK_MS_MAX),
  limits: object({
    memory_bytes: positive,
    cores: positive,
    storage_bytes: amount,
    output_bytes: positive,
    run_ms: positive,
    fuel: positive,
  }),
  stdin: object(content),
  inputs: listedFiles,
  tree: orDefault<TypeOf<typeof tree> | null>(tree, null),
});

const failedProcess = object({
  step: integer(1n, BigInt(STEPS_MAX)),
  command: text(COMMAND_CHARACTERS_MAX),
  exit_code: integer(-(2n ** 31n), 2n ** 31n - 1n),
});

const remark = text(REMARK_CHARACTERS_MAX);

const stepFiles = object({ inputs: paths, results: paths, after: list(positive, STEPS_MAX), wrote: paths });

const citationText = text(1000);

const citation = object({
  title: citationText,
  authors: list(object({ name: citationText, orcid: matching(/^((\d{4}-){3}\d{3}[\dX])?$/, "an ORCID iD") }), 1000),
  licenses: list(citationText, 16),
  doi: matching(/^(10\.[0-9.]{4,30}\/[!-~]{1,200})?$/, "a DOI"),
  version: citationText,
});

const report = object({
  failed: list(failedProcess, FAILED_PROCESSES_MAX),
  placeholders: paths,
  earlier_results: paths,
  unprobed: paths,
  changed_versions: orDefault(list(object({ text: remark, details: list(remark, DETAILS_MAX) }), REMARKS_MAX), []),
  warnings: orDefault(list(remark, REMARKS_MAX), []),
  instructions: orDefault<object | undefined>(object({ nan: checksum, x87: checksum, estimates: checksum }), undefined),
  steps: orDefault(list(stepFiles, STEPS_MAX), []),
  citation: orDefault<TypeOf<typeof citation> | null>(citation, null),
});

const outcome = object({
  status: text(64),
  exit_code: integer(-(2n ** 63n)),
  stdout: object(content),
  files: listedFiles,
  report: orDefault<RunReport | null>(report, null),
  log: orDefault<Recipe["stdin"] | null>(object(content), null),
  crate: orDefault<Recipe["stdin"] | null>(object(content), null),
  tree: orDefault<TypeOf<typeof tree> | null>(tree, null),
});

const dataSet = object({ key: digest, paths, chunks: list(digest, CHUNKS_MAX) });

export const receiptFile = object({
  receipt: base64,
  salt: base64,
  out_key: base64,
  run_record: base64,
  data_sets: orDefault(list(dataSet, DATA_SETS_MAX), []),
});

export type NativeRuntime = TypeOf<typeof nativeRuntime>;
export type BuiltPackage = TypeOf<typeof builtPackage>;
export type WasmRuntime = TypeOf<typeof wasmRuntime>;
export type Recipe = TypeOf<typeof recipe>;
export type Outcome = TypeOf<typeof outcome>;
export type RunReport = TypeOf<typeof report>;
export type ListedFile = Recipe["inputs"][number];
export type ReceiptFile = TypeOf<typeof receiptFile>;

/** The files that the bundle itself contains: they are neither withheld nor large. */
export const zippedFiles = (files: readonly ListedFile[]): ListedFile[] =>
  files.filter(({ size_bytes, beside }) => size_bytes !== null && !beside);

/** The files of which the author has published only a salted digest. */
export const withheldFiles = (files: readonly ListedFile[]): ListedFile[] =>
  files.filter(({ size_bytes }) => size_bytes === null);

/** The files that are stored beside the bundle. */
export const largeFiles = (files: readonly ListedFile[]): ListedFile[] => files.filter(({ beside }) => beside);

export const countLargeFiles = ({ recipe, outcome }: { recipe: Recipe; outcome: Outcome }): number =>
  largeFiles([...recipe.inputs, ...outcome.files]).length;

export const sha256Of = (data: Bytes): string => hex(sha256(data));

export const carriedWheels = ({ runtime }: Recipe): NativeRuntime["wheels"] =>
  runtime.kind === "native" ? runtime.wheels.filter(({ carried }) => carried) : [];

export const carriedBuilds = ({ runtime }: Recipe): BuiltPackage[] =>
  runtime.kind === "native" ? runtime.builds.filter(({ carried }) => carried) : [];

/** The path of a source in a bundle. It has the name of the build's result, which no other build has. */
export function carriedPath(build: BuiltPackage): string {
  if (build.origin !== "pypi") return `sources/r-${build.package.toLowerCase()}.tar.gz`;
  const suffix = [".tar.bz2", ".zip"].find((one) => build.reference.endsWith(one)) ?? ".tar.gz";
  return `sources/pypi-${build.package}${suffix}`;
}

const needsSourcesFormat = ({ runtime }: Recipe): boolean =>
  runtime.kind === "native" &&
  ([...runtime.conda, ...runtime.tools].some(({ is_bioconda }) => is_bioconda) ||
    runtime.builds.some(({ carried, origin }) => carried !== null || origin === "address"));

export const withholdsSeeds = ({ runtime }: Recipe): boolean =>
  runtime.kind === "native" && runtime.settings.withholds_seeds;

/** Whether a rerun repeats the times that the author's run has read, so that it confirms no duration. */
export const hasReadings = ({ runtime }: Recipe): boolean =>
  runtime.kind === "native" && [runtime.settings, ...runtime.settings.later_starts].some((one) => one.readings.length);

const needsFourthFormat = (recipe: Recipe): boolean =>
  hasReadings(recipe) ||
  recipe.tree !== null ||
  withholdsSeeds(recipe) ||
  (recipe.runtime.kind === "native" && recipe.runtime.settings.later_starts.length > 0);

/** Throws BadBundle, or OtherVersion for the format of a newer release. */
export function decodeRecipe(data: Bytes): Recipe {
  const value = readJson(data, RECIPE);
  const named = value instanceof Map && value.get("format");
  const isKnown = FORMATS.some((format) => format === named);
  if (typeof named === "string" && !isKnown && /^quorate bundle [1-9][0-9]{0,5}$/.test(named))
    throw new OtherVersion(`the bundle has the format "${named}"`, { field: RECIPE, limit: FOURTH_FORMAT });
  const decoded = recipe(value, RECIPE);
  if (decoded.format === FORMAT && decoded.runtime.kind === "native" && decoded.runtime.builds.length)
    throw new BadBundle("a bundle of format 1 cannot have packages that are built from source", { field: RECIPE });
  if (decoded.format !== FOURTH_FORMAT && needsFourthFormat(decoded))
    throw new BadBundle("only a bundle of format 4 can have a tree, a start for each step, or withheld seeds", {
      field: RECIPE,
    });
  if ((decoded.format === FORMAT || decoded.format === REPORT_FORMAT) && needsSourcesFormat(decoded))
    throw new BadBundle("only a bundle of format 3 can have carried sources, bioconda or other repositories", {
      field: RECIPE,
    });
  requirePortablePaths(decoded.inputs, RECIPE);
  requireLargeSizes(decoded.inputs, RECIPE);
  return decoded;
}

export function decodeOutcome(data: Bytes, recipe: Recipe): Outcome {
  const decoded = decodeDocument(data, outcome, OUTCOME);
  requirePortablePaths(decoded.files, OUTCOME);
  requireLargeSizes(decoded.files, OUTCOME);
  if (decoded.status !== "success" || decoded.exit_code)
    throw new BadBundle("the run did not succeed", { field: OUTCOME });
  if (withholdsSeeds(recipe) && !withheldFiles([...recipe.inputs, ...decoded.files]).length)
    throw new BadBundle("the bundle withholds its seeds but no file, so nobody could rerun it", { field: RECIPE });
  if (decoded.tree && !recipe.tree)
    throw new BadBundle("the result has a tree, but the inputs have none", { field: OUTCOME });
  if (recipe.format !== FORMAT) requireReport(decoded, recipe);
  else if (decoded.report || decoded.log || decoded.crate || withheldFiles(decoded.files).length)
    throw new BadBundle("a bundle of format 1 cannot have a report, a log or a withheld output", { field: OUTCOME });
  return decoded;
}

function requireReport({ report, files }: Outcome, { inputs, runtime }: Recipe): void {
  if (!report) throw new BadBundle("a bundle of format 2 or 3 must have a report", { field: OUTCOME });
  const known = new Set(inputs.map(({ path }) => path));
  const read = report.steps.flatMap((step) => step.inputs);
  const unknown = [...report.placeholders, ...report.earlier_results, ...report.unprobed, ...read].find(
    (path) => !known.has(path),
  );
  if (unknown !== undefined)
    throw new BadBundle(`the report names "${unknown.slice(0, 80)}", which is not an input`, { field: OUTCOME });
  if (report.steps.length && !areStepsOf(report.steps, files, runtime))
    throw new BadBundle("the steps of the report do not fit the recipe and the outputs", { field: OUTCOME });
}

/** Return whether each step has an entry, each output has one writer, and steps read only from earlier ones. */
function areStepsOf(steps: RunReport["steps"], files: readonly ListedFile[], runtime: Recipe["runtime"]): boolean {
  const writers = new Map(steps.flatMap(({ wrote }, index) => wrote.map((path) => [path, BigInt(index + 1)])));
  return (
    runtime.kind === "native" &&
    steps.length === runtime.settings.steps.length &&
    same(steps.flatMap(({ wrote }) => wrote).sort(), files.map(({ path }) => path).sort()) &&
    steps.every(({ after }, index) => after.every((earlier) => earlier <= index)) &&
    steps.every(({ results, after }) => results.every((path) => after.includes(writers.get(path) ?? 0n)))
  );
}

function requireLargeSizes(files: readonly ListedFile[], field: string): void {
  const odd = largeFiles(files).find(({ size_bytes }) => size_bytes === null || size_bytes > LARGE_BYTES_MAX);
  if (odd)
    throw new BadBundle(`the large file "${odd.path.slice(0, 80)}" is withheld or too large`, {
      field,
      limit: "64 GiB",
    });
}

/** A job must be able to have these files, and no tool that unpacks them may read a name differently. */
export function requirePortablePaths(files: readonly { path: string }[], field: string): void {
  const broken = RULES.Workspace!({ name: "", environment: [], files } as never).find(([, holds]) => !holds);
  if (broken) throw new BadBundle("a job cannot have these paths", { field, limit: broken[2] });
  const odd = files.find(({ path }) => /[\\\x00-\x1f\x7f]/.test(path));
  if (odd)
    throw new BadBundle(`the name "${odd.path.slice(0, 80)}" contains a backslash or a control character`, { field });
}
