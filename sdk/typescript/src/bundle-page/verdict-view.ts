/** The top of the report: the verdict, and what was and was not checked. */
import type { Verdict } from "../bundle/verify.js";
import { QuorateError } from "../error.js";
import { BadBundle, OtherVersion, UnreadableFile } from "../generated/errors.js";
import { type Child, type IconName, type Tone, disclosure, element, icon, nameElement, pagedList } from "./elements.js";
import type { Check, Report } from "./report.js";

/** `outcome` is that of `quorate verify`, or else says why nothing was judged. */
export interface Banner {
  readonly outcome: Verdict["outcome"] | "other_version" | "unreadable" | "no_bundle" | "several";
  readonly children: HTMLElement[];
}

type Look = [Tone, IconName, string];

const LOOKS: Record<Banner["outcome"], Look> = {
  valid: ["good", "check", "Valid"],
  valid_simulated: ["warn", "alert", "Valid, but with simulated parts"],
  unauthenticated: ["warn", "question", "Consistent, but not authenticated"],
  invalid: ["bad", "cross", "Invalid"],
  other_version: ["plain", "question", "This bundle needs another release"],
  unreadable: ["plain", "alert", "This page could not check the file"],
  no_bundle: ["plain", "question", "This is not a bundle"],
  several: ["plain", "question", "Choose a bundle"],
};

function header(outcome: Banner["outcome"], name: string, ...sentences: Child[]): HTMLElement {
  const [tone, iconName, title] = LOOKS[outcome];
  const headline = element("h1", title);
  headline.id = "headline";
  headline.tabIndex = -1;
  const reasons = sentences.map((sentence) => sentence && element("p.reason", sentence));
  return element(`header.${tone}`, icon(iconName), element("div", nameElement(name, "p.subject"), headline, reasons));
}

/** The report on a check that ended with `fault`. */
export function faultBanner(name: string, fault: unknown): Banner {
  const detail = fault instanceof QuorateError ? [fault.field, fault.detail].filter(Boolean).join(": ") : `${fault}`;
  const shown = nameElement(detail.slice(0, 600));
  if (fault instanceof BadBundle) {
    const limit = fault.limit && `The limit is ${fault.limit}.`;
    const fix = fault.fix && `What can help: ${fault.fix}.`;
    const warning = "Do not rely on this copy. Its content is not shown, because it breaks a rule of bundles:";
    return { outcome: "invalid", children: [header("invalid", name, warning, shown, limit, fix)] };
  }
  const needsCommand = fault instanceof OtherVersion && fault.fix === "use quorate verify";
  const outcome = fault instanceof OtherVersion && !needsCommand ? "other_version" : "unreadable";
  const otherReader = needsCommand ? "quorate verify" : "the page of a newer release";
  const advice = fault instanceof OtherVersion ? `Use ${otherReader}.` : "Try again, or use quorate verify.";
  const fix = fault instanceof UnreadableFile && `What can help: ${fault.fix}.`;
  return { outcome, children: [header(outcome, name, `Nothing was judged. ${fix || advice}`, shown)] };
}

/** The report on an archive with no bundle, or with several. */
export function choiceBanner(name: string, candidates: readonly string[], choose: (index: number) => void): Banner {
  if (!candidates.length) {
    const reason = "Nothing was judged. A bundle has the files recipe.json and outcome.json, and none was found here.";
    const advice = "If this is the receipt of a job, check it with the command quorate verify.";
    return { outcome: "no_bundle", children: [header("no_bundle", name, reason, advice)] };
  }
  const buttons = pagedList(candidates, (candidate, index) => {
    const button = element("button", nameElement(candidate));
    button.addEventListener("click", () => choose(index));
    return button;
  });
  return {
    outcome: "several",
    children: [header("several", name, "Nothing was judged yet, because this contains several bundles."), buttons],
  };
}

/** The verdict in the bar, which stays in view above whatever the bundle shows. */
export function verdictBadge(outcome: Banner["outcome"]): HTMLElement {
  const [tone, iconName, title] = LOOKS[outcome];
  return element(`p.badge.${tone}`, icon(iconName), title);
}

const TRUST_CHECKS: Record<Verdict["outcome"], Check> = {
  valid: ["Confirmed", "This is as reliable as what you entered."],
  valid_simulated: ["Partly simulated", "Simulated parts prove nothing. The receipt lists them."],
  unauthenticated: ["Origin not confirmed", "To confirm it, fill in “Whom do you trust?”."],
  invalid: ["Not confirmed", "Everything that you enter must confirm the result."],
};

/** `scope` says which part of the reader's file was checked, if not all of it. */
export function verdictBanner(name: string, report: Report, { outcome, reason }: Verdict, scope: string): Banner {
  const item = (tone: Tone, iconName: IconName, [title, text]: Check) =>
    element(`li.${tone}`, icon(iconName), element("div", element("h2", title), element("p.note", text)));
  const [tone, iconName] = LOOKS[outcome];
  const checks = element(
    "ul.checks",
    // Anyone can make a consistent bundle, so passed checks stay grey until the bundle is valid.
    report.passed.map((check) => item(outcome === "valid" ? "good" : "plain", "check", check)),
    item(tone, iconName, TRUST_CHECKS[outcome]),
    item("plain", "dash", report.unchecked),
  );
  // On a phone, the list would push the results off the first screen.
  const shown = matchMedia("(max-width: 60rem)").matches
    ? disclosure("What was checked, and what was not", checks)
    : checks;
  return {
    outcome,
    children: [header(outcome, name, reason, scope, report.warning && element("strong", report.warning)), shown],
  };
}
