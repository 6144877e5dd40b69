/** Values and views as JSON, in the dialect of the doors or in that of receipt files. */
import { hexToBytes } from "@noble/hashes/utils.js";
import { InvalidField, MalformedBytes } from "../generated/errors.js";
import { type Bytes, hex } from "./bytes.js";
import { type Form, Misfit, expect, fieldsOf, fitting, inside, isWide, lawful } from "./forms.js";

interface Dialect {
  read(text: string): Bytes;
  write(data: Bytes): string;
  quotesWide: boolean;
}

const LETTERS = new TextDecoder("utf-16le");

export const OF_DOORS: Dialect = { read: hexToBytes, write: hex, quotesWide: true };
export const OF_FILES: Dialect = {
  read(text) {
    const letters = atob(text);
    return new Uint8Array(letters.length).map((_, at) => letters.charCodeAt(at));
  },
  write: (data) => btoa(LETTERS.decode(new Uint16Array(data))),
  quotesWide: false,
};

/** Changes what stands between the strings of valid JSON. */
export function betweenStrings(json: string, change: (text: string) => string): string {
  let quoted = false;
  const pieces = json.split('"').map((piece) => {
    const changed = quoted ? piece : change(piece);
    let slashes = 0;
    while (piece[piece.length - 1 - slashes] === "\\") slashes++;
    if (slashes % 2 === 0) quoted = !quoted;
    return changed;
  });
  return pieces.join('"');
}

/** Like JSON.parse, but long numbers become texts, so that none is rounded. */
export function parseExactly(json: string): any {
  JSON.parse(json);
  return JSON.parse(betweenStrings(json, (text) => text.replace(/-?\d{16,}/g, '"$&"')));
}

/** The item that parsed JSON stands for. Fields that a newer node has added are left out. Throws MalformedBytes. */
export function fromJson(form: Form, plain: unknown, dialect = OF_DOORS): unknown {
  return naming(MalformedBytes, () => read(form, plain, dialect));
}

/** Without white space, and with the fields in the order of their declaration. Throws InvalidField. */
export function toJson(form: Form, item: unknown, dialect = OF_DOORS): string {
  return naming(InvalidField, () => write(form, item, dialect));
}

/** Whether this is a later field at its default. Bytes and JSON then have no entry for it. */
export const isLeftOut = (form: Form, item: unknown): boolean =>
  !!form.since && (item === undefined || write(form, item, OF_DOORS) === JSON.stringify(form.default));

function naming<T>(Kind: typeof InvalidField, work: () => T): T {
  try {
    return work();
  } catch (fault) {
    throw fault instanceof Misfit ? new Kind(fault.message, { field: fault.path.slice(1), limit: fault.limit }) : fault;
  }
}

function read(form: Form, plain: any, dialect: Dialect): unknown {
  const inner = (step: string | number, of: Form) =>
    inside(step, () => read(of, plain[step] === undefined ? of.default : plain[step], dialect));
  switch (form.form) {
    case "integer": {
      const number = fitting(form, typeof plain === "string" && /^-?\d{1,20}$/.test(plain) ? BigInt(plain) : plain);
      return isWide(form) ? BigInt(number) : Number(number);
    }
    case "bytes":
      expect(typeof plain === "string", "a text");
      return fitting(form, bytesIn(plain, dialect));
    case "list":
    case "tuple":
      return fitting<unknown[]>(form, plain).map((_, at) => inner(at, "of" in form ? form.of : form.items[at]));
    case "optional":
      return plain === null ? null : read(form.of, plain, dialect);
    case "table":
      return Object.fromEntries(Object.keys(fitting(form, plain)).map((key) => [key, inner(key, form.of)]));
    case "map":
      fitting(form, plain);
      return lawful(form.type, Object.fromEntries(fieldsOf(form.type).map(([name, of]) => [name, inner(name, of)])));
    default:
      return fitting(form, plain);
  }
}

function bytesIn(text: string, dialect: Dialect): Bytes {
  try {
    return dialect.read(text);
  } catch {
    throw new Misfit("not the text of bytes");
  }
}

function write(form: Form, item: any, dialect: Dialect): string {
  const inner = (step: string | number, of: Form) => inside(step, () => write(of, item[step], dialect));
  fitting(form, item);
  switch (form.form) {
    case "integer":
      return dialect.quotesWide && isWide(form) ? `"${item}"` : `${item}`;
    case "bytes":
      return `"${dialect.write(item)}"`;
    case "list":
    case "tuple":
      return `[${Array.from(item, (_, at) => inner(at, "of" in form ? form.of : form.items[at]))}]`;
    case "optional":
      return item === null ? "null" : write(form.of, item, dialect);
    case "table":
      return `{${Object.keys(item).map((key) => `${JSON.stringify(key)}:${inner(key, form.of)}`)}}`;
    case "map": {
      const fields = fieldsOf(form.type).filter(([name, of]) => !inside(name, () => isLeftOut(of, item[name])));
      return `{${fields.map(([name, of]) => `"${name}":${inner(name, of)}`)}}`;
    }
    default:
      return JSON.stringify(item);
  }
}
