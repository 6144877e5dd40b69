/** Rebuilds the values of a job from a recipe, byte for byte. It follows `bundle/job_values.py`. */
import { hexToBytes } from "@noble/hashes/utils.js";
import { BadBundle, InvalidField, OtherVersion, TooLarge } from "../generated/errors.js";
import type { DataSet, RunFile } from "../generated/values.js";
import { sum } from "../model/amounts.js";
import { type Bytes, NONE, compare, isSortedSet } from "../model/bytes.js";
import { encode } from "../model/codec.js";
import type { Facts, PublishedRuntime } from "./facts.js";
import { type BuiltPackage, type NativeRuntime, RECIPE, type Recipe, type WasmRuntime } from "./format.js";
import { buildStarter } from "./wasm-starter.js";

/** `source` is `bundle` for a wheel that the bundle carries. */
export interface Package {
  readonly name: string;
  readonly version: string;
  readonly source: "conda-forge" | "bioconda" | "debian" | "index" | "bundle";
  readonly fileName: string;
  readonly sizeBytes: bigint;
}

const CONDA_NAME = /^([a-z0-9_][a-z0-9_.-]*)-([\w.+!]+)-[\w.+]+\.(?:conda|tar\.bz2)$/;
const WHEEL_NAME = /^([A-Za-z0-9][\w.]*)-([\w.+!]+)(?:-[\w.+!]+){3,4}\.whl$/;
const [PACKAGES_BYTES_MAX, SOURCE_BYTES_MAX] = [4096n << 20n, 512n << 20n];
const CONDA_PACKAGES_MAX = 1024;
const SOURCE_FOLDER = /^(\w[\w.-]*(\/\w[\w.-]*)*)?$/;
const GIT_REFERENCE = /^\w[\w.-]*(\/\w[\w.-]*)*\/[0-9a-f]{40}$/;
const REFERENCES: Partial<Record<BuiltPackage["origin"], RegExp>> = {
  cran: /^$/,
  address: /^$/,
  bioconductor: /^\d+\.\d+$/,
  pypi: /^\w[\w.+!-]*\.(tar\.gz|tar\.bz2|tgz|zip)$/,
};

export const sortFiles = (files: RunFile[]): RunFile[] => files.toSorted((one, other) => compare(one.path, other.path));

/** Return all packages but the `builds`. Throws InvalidField for a malformed name. */
export function listPackages({ conda, wheels, tools }: NativeRuntime): Package[] {
  const describe = (file: { file_name: string; size_bytes: bigint }, source: Package["source"]): Package => {
    const isConda = source !== "index" && source !== "bundle";
    const [, name, version] = (isConda ? CONDA_NAME : WHEEL_NAME).exec(file.file_name) ?? [];
    if (!name) throw new InvalidField(`'${file.file_name.slice(0, 80)}' is not the name of a package`);
    const normalized = isConda ? name : name.replace(/[_.]+/g, "-").toLowerCase();
    return { name: normalized, version, source, fileName: file.file_name, sizeBytes: file.size_bytes };
  };
  const describeConda = (file: (typeof conda)[number]) =>
    describe(file, file.file_name.endsWith("-debian.conda") ? "debian" : file.is_bioconda ? "bioconda" : "conda-forge");
  return [
    ...conda.map(describeConda),
    ...wheels.map((file) => describe(file, file.carried ? "bundle" : "index")),
    ...tools.map(describeConda),
  ];
}

export function encodeLock({ conda, wheels, edition, tools, builds }: NativeRuntime): Bytes {
  const withBytes = <T extends { sha256: string }>(file: T) => ({ ...file, sha256: hexToBytes(file.sha256) });
  const common = { conda: conda.map(withBytes), wheels: wheels.map(({ carried: _, ...file }) => withBytes(file)) };
  if (!builds.length && !tools.length) return encode({ type: "environment_lock", ...common });
  return encode({
    type: "source_lock",
    ...common,
    edition,
    tools: tools.map(withBytes),
    builds: builds.map(({ source, needs, wheels, result, carried: _, origin, ...place }) => ({
      source: {
        ...place,
        ...withBytes(source),
        origin: origin === "address" ? ("cran" as const) : origin,
        is_elsewhere: origin === "address",
      },
      needs,
      wheels: wheels.map(withBytes),
      ...withBytes(result),
    })),
  });
}

function encodeSettings({ settings }: NativeRuntime, clockMs: bigint): Bytes {
  const { withholds_seeds: _, ...shared } = settings;
  return encode({
    ...shared,
    type: "run_settings",
    seed: hexToBytes(settings.seed),
    later_starts: settings.later_starts.map(({ seed, clock_ms, readings }) => ({
      seed: seed === null ? null : hexToBytes(seed),
      clock_ms: Number(clock_ms),
      readings,
    })),
    clock_ms: clockMs,
    preloaded_modules: [],
    file_times: settings.file_times.map(({ path, modified_ns }) => ({ path, modified_ns: BigInt(modified_ns) })),
  });
}

/** Return the input of a job that has these `files` and `data` sets, and whose own clock starts at `startedMs`. */
export function encodeInput(
  recipe: Recipe,
  files: RunFile[],
  stdin: Bytes,
  startedMs: bigint,
  facts: Facts,
  data: readonly DataSet[] = [],
): Bytes {
  const { runtime, clock_ms: clockMs } = recipe;
  const first =
    runtime.kind === "native"
      ? { path: ".packages/settings", content: encodeSettings(runtime, startedMs === clockMs ? 0n : clockMs) }
      : { path: ".packages/start.py", content: buildStarter(runtime, facts) };
  const plain = { name: first.path, environment: recipe.variables, files: sortFiles([...files, first]), data };
  const workspace = recipe.tree ? { ...plain, tree: recipe.tree } : plain;
  return encode({ type: "run_input", workspace, arguments: recipe.arguments, inputs: [stdin] });
}

/** Throws OtherVersion. An unknown program could be the author's own code, which would run before the script. */
export function findRuntime({ program }: WasmRuntime, facts: Facts): PublishedRuntime {
  if (Object.hasOwn(facts.runtimes, program)) return facts.runtimes[program];
  throw new OtherVersion(`this release does not know the runtime ${program.slice(0, 16)}`, { field: RECIPE });
}

/** Throws BadBundle unless the recipe obeys the rules of a job's values. */
export function requireValidJob(recipe: Recipe, facts: Facts): void {
  try {
    if (recipe.runtime.kind === "native") requireValidLock(recipe.runtime, facts);
    const files = recipe.inputs.map(({ path }) => ({ path, content: NONE }));
    encodeInput(recipe, files, NONE, 0n, facts);
  } catch (fault) {
    if (!(fault instanceof InvalidField || fault instanceof TooLarge)) throw fault;
    throw new BadBundle(`the recipe describes no valid job: ${fault.message.split("; fix: ")[0]}`, { field: RECIPE });
  }
}

function requireValidLock(runtime: NativeRuntime, facts: Facts): void {
  encodeLock(runtime);
  const conda = listPackages({ ...runtime, wheels: [], tools: [] });
  const wheels = listPackages({ ...runtime, conda: [], tools: [] });
  const known = new Set(conda.map(({ name }) => name));
  const results = runtime.builds.map((build) => {
    requireValidSource(build);
    if (!build.needs.every((name) => known.has(name)))
      throw new InvalidField(`the build of ${build.package} needs a package which no earlier entry has`);
    const ownWheels = build.wheels.map((file) => ({ ...file, carried: false }));
    requireValidLock({ ...runtime, conda: [], tools: [], builds: [], wheels: ownWheels }, facts);
    const name = `${build.origin === "pypi" ? "pypi" : "r"}-${build.package.toLowerCase()}`;
    known.add(name);
    return { name, sizeBytes: build.result.size_bytes };
  });
  const withTools = listPackages({ ...runtime, wheels: [] });
  const builds = [...withTools, ...results].sort((one, other) => compare(one.name, other.name));
  for (const [field, listed] of Object.entries({ conda, wheels, builds })) {
    if (!isSortedSet(listed.map(({ name }) => name))) throw new InvalidField("not sorted by package", { field });
    if (sum(listed.map(({ sizeBytes }) => sizeBytes)) > PACKAGES_BYTES_MAX)
      throw new InvalidField("the packages are too large", { field, limit: "4 GiB" });
  }
  if (builds.length > CONDA_PACKAGES_MAX) throw new InvalidField("there are too many packages", { field: "builds" });
  const python = withTools.find(({ name }) => name === "python")?.version;
  if (python && !facts.python_versions.includes(python.split(".", 2).join(".")))
    throw new InvalidField(`a job cannot run Python ${python}`, { field: "conda" });
}

/** The texts of a source become parts of an address or a path. */
function requireValidSource(build: BuiltPackage): void {
  for (const [field, pattern] of [
    ["package", build.origin === "pypi" ? /^[a-z0-9][a-z0-9-]*$/ : /^[A-Za-z][\w.]*$/],
    ["version", build.origin === "pypi" ? /^\d[\w.+!]*$/ : /^\d+([.-]\d+)*$/],
    ["reference", REFERENCES[build.origin] ?? GIT_REFERENCE],
    ["folder", SOURCE_FOLDER],
  ] as const)
    if (!pattern.test(build[field]))
      throw new InvalidField(`'${build[field].slice(0, 80)}' is not the ${field} of a source package`, { field });
  if (build.source.size_bytes > SOURCE_BYTES_MAX)
    throw new InvalidField(`the source of ${build.package} is too large`, { field: "size_bytes", limit: "512 MiB" });
}
