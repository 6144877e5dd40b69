/** Shows an HTML report, a Markdown file or an executed notebook. */
import { addStyle, create, serve } from "./frame.js";
import { convertMarkdown } from "./markdown.js";
import { showNotebook } from "./notebook.js";
import { sanitise } from "./sanitising.js";
import textStyle from "./text.css";

/** R Markdown and Quarto use scripts to open tabs and folded parts, to pad tables, and to draw widgets. */
const REPORT_STYLE = `
  .tab-pane, .callout-collapse { display: block !important; opacity: 1 !important }
  .tab-title { margin: 1em 0 0.5em; border-bottom: 1px solid #8886; font-weight: bold }
  :where(th, td) { padding: 2px 8px !important }
  html, body { height: auto !important }
  [data-pagedtable]:not(:has(table))::before, .html-widget:empty::before {
    content: "[This table or plot needs scripts. Save the file to see it.]"; font-style: italic }
  .html-widget:empty { height: auto !important }
  img { max-width: 100%; height: auto }`;

/** Show all tabs one below the other, each under its title. Quarto hides a pane that is not active with `!important`. */
function unfoldTabs(): void {
  for (const content of document.querySelectorAll(".tab-content")) {
    const panes = content.querySelectorAll(":scope > .tab-pane");
    const bar = content.previousElementSibling;
    const titles = bar?.matches(".nav") ? bar.querySelectorAll("a, button") : [];
    for (const pane of panes) pane.classList.add("active");
    if (titles.length !== panes.length) continue;
    panes.forEach((pane, at) => pane.prepend(create("div", "tab-title", ...titles[at].childNodes)));
    if (titles.length) bar!.remove();
  }
}

serve(async ({ path, data }) => {
  const text = new TextDecoder().decode(data);
  const isHtml = /html?$/i.test(path);
  if (/\.ipynb$/i.test(path)) await showNotebook(text, path);
  else document.documentElement.replaceWith(await sanitise(isHtml ? text : convertMarkdown(text), path));
  unfoldTabs();
  addStyle(isHtml ? REPORT_STYLE : textStyle);
});
