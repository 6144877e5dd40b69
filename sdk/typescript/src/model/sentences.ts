/** The frozen sentences that receipts carry. A check compares them letter by letter. */
import { WORDS } from "../generated/words.js";

/** Python's `text.format(...)` */
export const filled = (text: string, places: object): string =>
  text.replace(/\{(\w+)\}/g, (_, name) => `${places[name as never]}`);

export const carried = (name: keyof typeof WORDS.carried, places = {}): string => filled(WORDS.carried[name], places);
