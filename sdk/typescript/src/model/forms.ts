/** The description of values, views and verbs (docs/spec/values.md), and whether an item has a form. */
import { DESCRIBED } from "../generated/description.js";
import { RULES } from "./rules.js";

type Lengths = { length_min: number; length_max: number | null };
export type IntegerForm = { form: "integer"; least: string; most: string };
/** A field with `since` came with that protocol. */
export type Form = { default?: unknown; since?: number } & (
  | { form: "boolean" }
  | IntegerForm
  | ({ form: "bytes" | "text" } & Lengths)
  | { form: "word"; words: string[] }
  | ({ form: "list"; of: Form } & Lengths)
  | { form: "tuple"; items: Form[] }
  | { form: "optional" | "table"; of: Form }
  | { form: "map"; type: string }
);
export type BodyForm = { as: "value" | "json" | "events"; of: Form } | { as: "bytes" | "text" | "status" } | null;
export interface VerbForm {
  method: string;
  path: string;
  scope: string;
  parameters: Record<string, Form & { in: "path" | "query" }>;
  takes: BodyForm;
  gives: BodyForm;
}
type MapForm = { noun?: string; size_max?: number; fields: Record<string, Form> };

export const DESCRIPTION = DESCRIBED as {
  version: number;
  items_max: number;
  types: Record<string, MapForm>;
  views: Record<string, MapForm>;
  verbs: Record<string, VerbForm>;
};

/** Why an item does not have its form. The codecs turn it into the error that fits their direction. */
export class Misfit extends Error {
  path = "";

  constructor(
    detail: string,
    readonly limit = "",
  ) {
    super(detail);
  }
}

/** Adds `step` to the path of a misfit that `work` finds. */
export function inside<T>(step: string | number, work: () => T): T {
  try {
    return work();
  } catch (fault) {
    if (fault instanceof Misfit) fault.path = (typeof step === "number" ? `[${step}]` : `.${step}`) + fault.path;
    throw fault;
  }
}

/** In the order of the declaration, after the noun. */
export function fieldsOf(type: string): [string, Form][] {
  const { noun, fields } = DESCRIPTION.types[type] ?? DESCRIPTION.views[type];
  return Object.entries(noun ? { type: { form: "word", words: [noun] }, ...fields } : fields);
}

/** Such an integer is a bigint here, and a text in JSON. */
export const isWide = (form: IntegerForm): boolean => ![form.least, form.most].map(Number).every(Number.isSafeInteger);

/** Returns the item if it fits. It does not look into lists and maps, because the codecs walk through those. */
export function fitting<T>(form: Form, item: T): T {
  switch (form.form) {
    case "boolean":
      expect(typeof item === "boolean", "true or false");
      break;
    case "integer": {
      expect(typeof item === "bigint" || Number.isSafeInteger(item), "an exact whole number");
      const number = item as bigint;
      if (number < BigInt(form.least) || number > BigInt(form.most))
        throw new Misfit(`${item}`, `${form.least} to ${form.most}`);
      break;
    }
    case "bytes":
      expect(item instanceof Uint8Array, "a Uint8Array");
      fittingLength(form, item.length);
      break;
    case "text":
      expect(typeof item === "string" && item.isWellFormed(), "Unicode text");
      fittingLength(form, item.replace(/[\udc00-\udfff]/g, "").length);
      break;
    case "word":
      if (!form.words.includes(item as string)) throw new Misfit("an unknown word", form.words.join(", "));
      break;
    case "list":
    case "tuple":
      expect(Array.isArray(item), "a list");
      fittingLength(form, item.length);
      break;
    case "map":
    case "table":
      expect(typeof item === "object" && item !== null && !Array.isArray(item), "an object");
  }
  return item;
}

export function fittingLength(form: Lengths | { items: Form[] }, length: number): number {
  const [least, most] =
    "items" in form ? [form.items.length, form.items.length] : [form.length_min, form.length_max ?? Infinity];
  if (length < least || length > most) throw new Misfit(`a length of ${length}`, `${least} to ${most}`);
  return length;
}

/** Returns the map if its fields, which have their forms, also fit together. */
export function lawful<T>(type: string, item: T): T {
  for (const [field, holds, limit] of RULES[type]?.(item as never) ?? []) {
    if (!holds) throw Object.assign(new Misfit("breaks a rule", limit), { path: `.${field}` });
  }
  return item;
}

export function expect(holds: boolean, what: string): asserts holds {
  if (!holds) throw new Misfit(`not ${what}`);
}
