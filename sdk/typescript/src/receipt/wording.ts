/** Numbers and texts as Python formats them, because a trust list is compared letter by letter. */

/** Python rounds an exact tie to the even digit, and JavaScript rounds it up. */
const JUST_BELOW = 1 - 2 ** -50;

/** `{:,}` */
export const grouped = (number: number | bigint): string => `${number}`.replace(/\B(?=(\d{3})+$)/g, ",");

/** `{:.1f}` of a number that is not negative. */
export const oneDecimal = (number: number): string => (number % 1 === 0.25 ? number * JUST_BELOW : number).toFixed(1);

/** `{:g}` of 0, or of a number from 0.001 on. */
export function general(number: number): string {
  const isTie = /^\d\.\d{4}[02468]50*e/.test(number.toExponential(70));
  const rounded = Number((isTie ? number * JUST_BELOW : number).toPrecision(6));
  return rounded < 1e6 ? `${rounded}` : rounded.toExponential().replace(/\+(\d)$/, "+0$1");
}

/** `text[:count]` */
export const beginning = (text: string, count: number): string => [...text].slice(0, count).join("");

/** `{!a}` */
export function ascii(text: string): string {
  const quote = text.includes("'") && !text.includes('"') ? '"' : "'";
  const named: Record<string, string> = { "\t": "t", "\n": "n", "\r": "r", "\\": "\\", [quote]: quote };
  const letters = [...text].map((letter) => {
    const code = letter.codePointAt(0)!;
    if (named[letter]) return `\\${named[letter]}`;
    if (code >= 32 && code < 127) return letter;
    const [mark, digits] = code < 256 ? ["x", 2] : code < 65536 ? ["u", 4] : ["U", 8];
    return `\\${mark}${code.toString(16).padStart(digits, "0")}`;
  });
  return quote + letters.join("") + quote;
}
