/** Shows one file of a bundle as text, a table, a document or an image, and saves it on request. */
import type { CheckedFile } from "../bundle/contents.js";
import { type Bytes, MIB } from "../model/bytes.js";
import { OF_FILES } from "../model/json.js";
import {
  type Child,
  countOf,
  element,
  formatNumber,
  formatSize,
  icon,
  nameElement,
  quietButton,
  scrollBox,
  spellOut,
} from "./elements.js";
import { type Cell, measureImage, readNotebook, readTable } from "./file-formats.js";
import { type FindFile, type Renderer, showInFrame } from "./frame-view.js";
import { nameOf } from "./job-names.js";

export interface ViewOptions {
  readonly label?: string;
  readonly isOpen?: boolean;
  /** Shows a small picture for as long as the file is closed. */
  readonly hasThumbnail?: boolean;
  readonly isCode?: boolean;
  readonly isResult?: boolean;
  readonly tag?: string;
  /** Finds the images and style sheets of a document. */
  readonly findFile?: FindFile;
  readonly footer?: () => Child;
}

export const REPORT = /\.(ipynb|x?html?|md|markdown)$/i;
export const FIGURE = /\.(png|jpe?g|gif|svg|pdf|tiff?)$/i;
export const TABLE = /\.(csv|tsv)$/i;
const IMAGE = /\.(png|jpe?g|gif|svg)$/i;
const NOTEBOOK = /\.ipynb$/i;
const FRAMED_BYTES_MAX = 128 * MIB;
const TEXT_BYTES_MAX = MIB / 2;
const WHOLE_FILE_BYTES_MAX = 16 * MIB;
const SAVED_BYTES_MAX = 512 * MIB;
const PIXELS_MAX = 64_000_000;
const LINES_MAX = 5000;
const ROWS_MAX = 200;
const COLUMNS_MAX = 50;
const FIELD_LENGTH_MAX = 200;
const NUMBER = /^(|NA|NaN|[-+]?(\d+([.,]\d*)?|\.\d+)(e[-+]?\d+)?%?)$/i;

const message = (text: string) => element("p.note.message", text);
/** A document or an image can show anything, even a picture of a verdict, so the page says whose it is. */
const caption = (remark = "") => element("p.caption", `The author's content${remark}`);
const decodeText = (data: Bytes) => new TextDecoder().decode(data).replaceAll("\r\n", "\n");

/** A row for a file whose content the page cannot show. */
export const fileRow = (path: string, ...remarks: Child[]): HTMLElement =>
  element("div.file", element("div.row", nameElement(nameOf(path), "code.name"), remarks));

/** The content is read when the reader first opens the file. */
export function fileView(path: string, file: CheckedFile, options: ViewOptions = {}): HTMLElement {
  const name = options.label ?? nameOf(path);
  const summary = element(
    "summary",
    icon("chevron"),
    nameElement(name, "code.name"),
    options.tag && element("span.tag.plain", options.tag),
    element("span.note.size", formatSize(file.sizeBytes)),
    options.hasThumbnail && thumbnailView(path, file, options),
  );
  const view = element("details.file", summary) as HTMLDetailsElement;
  const report = (fault: unknown) => view.append(message(`The file could not be read again: ${fault}`));
  const load = async () => {
    view.setAttribute("aria-busy", "true");
    const save =
      file.sizeBytes <= SAVED_BYTES_MAX && quietButton("Save", () => void saveFile(path, file).catch(report));
    if (save) save.setAttribute("aria-label", `Save ${spellOut(name)}`);
    const content = element("div");
    view.append(content, options.footer?.() || "", element("div.end", element("code", `SHA-256 ${file.sha256}`), save));
    await showContent(content, path, file, options).catch(report);
    view.removeAttribute("aria-busy");
  };
  view.open = !!options.isOpen;
  if (view.open) void load();
  else view.addEventListener("toggle", load, { once: true });
  return view;
}

/** Only thumbnails near the screen are drawn, because a bundle may have hundreds, and each PDF needs a frame. */
function thumbnailView(path: string, file: CheckedFile, options: ViewOptions): HTMLElement {
  const thumbnail = element("div.thumbnail");
  thumbnail.inert = true;
  const update = (entries: IntersectionObserverEntry[]) => {
    const content = element("div");
    thumbnail.replaceChildren(content);
    // Opening the file reports the fault.
    if (entries.at(-1)!.isIntersecting) showContent(content, path, file, options).catch(() => content.remove());
  };
  new IntersectionObserver(update, { rootMargin: "50%" }).observe(thumbnail);
  return thumbnail;
}

/** With this media type no browser displays the file, so a saved HTML file never runs in the origin of this page. */
async function saveFile(name: string, file: CheckedFile): Promise<void> {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([(await file.read()) as BlobPart], { type: "application/octet-stream" }));
  link.download = spellOut(name.split("/").at(-1)!);
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

function chooseRenderer(path: string, { isCode, isResult }: ViewOptions): Renderer | null {
  // The outputs in a notebook that is an input do not come from this run.
  if (isCode || (NOTEBOOK.test(path) && !isResult)) return null;
  return REPORT.test(path) ? "document" : /\.pdf$/i.test(path) ? "pdf" : /\.tiff?$/i.test(path) ? "tiff" : null;
}

async function showContent(content: HTMLElement, path: string, file: CheckedFile, options: ViewOptions): Promise<void> {
  const renderer = file.sizeBytes > 0 && chooseRenderer(path, options);
  if (renderer && file.sizeBytes > FRAMED_BYTES_MAX) content.append(message("This file is too large to draw here."));
  else if (renderer) {
    const data = (await file.read()) as Uint8Array<ArrayBuffer>;
    content.append(caption(renderer === "document" ? ", without scripts and links" : ""));
    if (await showInFrame(content, renderer, { path, data }, options.findFile)) return;
    content.replaceChildren(message("This page could not draw the file. You can save it."));
  }
  content.append(element("div", await preview(path, file, !!options.isCode)));
}

async function preview(name: string, file: CheckedFile, isCode: boolean): Promise<Child[]> {
  const fitsWhole = file.sizeBytes <= WHOLE_FILE_BYTES_MAX;
  if (!file.sizeBytes) return [message("This file is empty.")];
  // Code is always shown as text, because a script can have any name.
  if (!isCode && IMAGE.test(name))
    return fitsWhole
      ? [caption(), imageView(name, await file.read())]
      : [message("This image is too large to show here.")];
  const cells = NOTEBOOK.test(name) && fitsWhole && readNotebook(await file.read());
  if (cells && fitsOnPage(cells)) return notebookView(name, cells);
  const data = await file.read(TEXT_BYTES_MAX);
  if (!isCode && data.includes(0)) return [message("This is a binary file.")];
  const isCut = data.length < file.sizeBytes;
  const text = decodeText(data);
  return !isCode && TABLE.test(name) ? tableView(name, text, isCut) : textView(name, text, isCut, isCode);
}

function imageView(name: string, data: Bytes): HTMLElement {
  const measured = /\.svg$/i.test(name) ? { mediaType: "image/svg+xml", pixels: 0 } : measureImage(data);
  if (!measured) return message("This is not a PNG, JPEG or GIF image.");
  if (measured.pixels > PIXELS_MAX) return message("This image has too many pixels to show here.");
  const image = element("img.picture") as HTMLImageElement;
  const canvas = element("div.canvas", image);
  image.alt = `The figure ${spellOut(name)}`;
  image.addEventListener("error", () => canvas.replaceWith(message("The browser cannot display this image.")));
  // Unlike a blob, a data URL has no origin, even if the reader opens the image in a tab of its own.
  image.src = `data:${measured.mediaType};base64,${OF_FILES.write(data)}`;
  return canvas;
}

/** An interpreter may end a line at a lone carriage return, so what follows one must not look like part of a comment. */
const splitLines = (text: string, isCode: boolean) => text.replace(/\n$/, "").split(isCode ? /\n|(?<=\r)/ : "\n");

/** Code is wrapped, so that nothing hides beyond the right edge. Other text keeps its columns. */
function linesView(lines: readonly string[], isCode: boolean): HTMLElement {
  if (!isCode) return element("pre.lines.wide", lines.join("\n"));
  return element(
    "div.lines.numbered",
    lines.map((line) => element("span", line)),
  );
}

function textView(name: string, text: string, isCut: boolean, isCode: boolean): Child[] {
  const lines = splitLines(text, isCode);
  return [
    scrollBox(name, linesView(lines.slice(0, LINES_MAX), isCode)),
    (isCut || lines.length > LINES_MAX) && message("Only the beginning is shown. The file continues."),
    text.includes("\ufffd") && message("Bytes that are not UTF-8 are shown as \ufffd."),
  ];
}

function fitsOnPage(cells: readonly Cell[]): boolean {
  const text = cells.map(({ source }) => source).join("\n");
  return text.length <= TEXT_BYTES_MAX && splitLines(text, true).length <= LINES_MAX;
}

function notebookView(name: string, cells: readonly Cell[]): Child[] {
  const views = cells.map(({ kind, source, isSkipped }, index) =>
    element(
      "div.cell",
      nameElement(`Cell ${index + 1}, ${kind.slice(0, 20)}`, "p.note"),
      isSkipped && element("p.note", element("span.tag.warn", "Skipped: this cell did not run")),
      kind === "markdown" ? element("pre.lines", source) : linesView(splitLines(source, true), true),
    ),
  );
  return [scrollBox(name, views), message("This is the notebook's source, without outputs.")];
}

function tableView(name: string, text: string, isCut: boolean): Child[] {
  const all = readTable(text, /\.tsv$/i.test(name), ROWS_MAX + 2);
  // The last row of a file that was cut may end in the middle of a number.
  const [header, ...rows] = all.slice(0, isCut ? -1 : undefined).slice(0, ROWS_MAX + 1);
  if (!header) return textView(name, text, isCut, false);
  const width = Math.max(header.length, ...rows.map((row) => row.length));
  const shorten = (field = "") => (field.length > FIELD_LENGTH_MAX ? `${field.slice(0, FIELD_LENGTH_MAX)}…` : field);
  const classes = Array.from({ length: Math.min(width, COLUMNS_MAX) }, (_, column) =>
    rows.every((row) => NUMBER.test(shorten(row[column]))) ? ".number" : "",
  );
  const rowView = (row: string[]) =>
    element(
      "tr",
      classes.map((style, at) => element((row === header && row[at] ? "th" : "td") + style, shorten(row[at]))),
    );
  return [
    scrollBox(name, element("table", element("thead", rowView(header)), element("tbody", rows.map(rowView)))),
    (isCut || all.length > ROWS_MAX + 1) && message(`Only the first ${countOf(rows.length, "row")} are shown.`),
    width > COLUMNS_MAX && message(`Only ${COLUMNS_MAX} of ${formatNumber(width)} columns are shown.`),
  ];
}
