/** The report on a request, or on the answer to one. Results of invented data are kept apart from released ones. */
import type { Facts } from "../bundle/facts.js";
import { LOG, OUTPUTS, STDOUT } from "../bundle/format.js";
import { type Answer, type CheckedRequest, judgeRequestFile, listRoles } from "../bundle/requests.js";
import { titleView } from "./citation-view.js";
import { codeCard, packagesCard } from "./contents-view.js";
import { card, countOf, element, nameElement, pagedList } from "./elements.js";
import { isNamed, trustTag } from "./evidence-view.js";
import { TABLE, type ViewOptions, fileRow, fileView } from "./file-views.js";
import { describeStep } from "./job-names.js";
import type { Report } from "./report.js";
import { groupResults, memberView } from "./results-view.js";

export function reportOnRequest(checked: CheckedRequest, facts: Facts): Report {
  const { request, mock, answer } = checked;
  const kind = !answer
    ? "A request"
    : answer.reason && !answer.refused.size
      ? "A refusal of a request"
      : "An answer to a request";
  const roles = listRoles(checked);
  return {
    heading: titleView(`${kind}, with the purpose that the analyst claims`, request.document.purpose),
    cards: [
      answer && answerCard(answer, request.document.asked),
      requestCard(checked),
      codeCard(mock),
      mockCard(checked),
      packagesCard(mock, facts),
    ].filter((made) => !!made),
    warning: findWarning(answer),
    passed: [
      [
        answer?.outputs.size
          ? `${countOf(answer.outputs.size, "released file")} and the request checked`
          : "The request checked",
        "Each file matches its digest, and none is missing or added.",
      ],
      ["Signatures checked", "Each is intact, and refers to exactly this code."],
    ],
    unchecked: ["Real data not checked", "It stays with its owner. This page cannot tell what the code gives on it."],
    judge: (trust) => judgeRequestFile(checked, trust),
    evidence(trust) {
      const signers = roles.map(({ did, role }) =>
        element("li.signer", element("h3", `As ${role} `, trustTag(isNamed(did, trust))), element("code", did)),
      );
      return [card("Signers", "", element("ul", signers))];
    },
  };
}

function findWarning(answer?: Answer): string {
  if (!answer) return "This is a request, not an answer. It ran only on invented data.";
  if (answer.reason && answer.refused.size) return "This is a refusal of single outputs. It releases nothing.";
  if (answer.reason) return "This is a refusal. The owner releases nothing.";
  // Only a failed run can release its log.
  if (answer.outputs.has(LOG)) return "The run on the real data failed, and gave only its log.";
  return answer.confirmers.length ? "" : "Nobody has rerun it, so the results are the owner's claim.";
}

const row = (term: string, value: string) => [nameElement(term, "dt"), nameElement(value, "dd.sentence")];

function answerCard({ outputs, reason, refused }: Answer, asked: readonly string[]): HTMLElement {
  const reasons = element(
    "dl.facts",
    [...refused].flatMap(([name, text]) => row(name, text)),
  );
  if (reason && refused.size) return card("Refused outputs", "The owner's reasons", reasons);
  if (reason) return card("Refusal", "The owner's reason", nameElement(reason, "p.sentence"));
  const names = [...outputs.keys()];
  const kept = asked.filter((name) => !outputs.has(name) && !refused.has(name));
  const findFile = (path: string) => outputs.get(path);
  const view = (name: string, options: ViewOptions) => {
    const isOpen = options.isOpen || name === STDOUT || name === LOG;
    return fileView(name, outputs.get(name)!, { ...options, isOpen, isResult: true, findFile });
  };
  return card(
    "Results",
    "Released by the owner of the data",
    groupResults(names, view),
    names.some((name) => TABLE.test(name)) &&
      element("p.note", "Import a saved table as text, because a spreadsheet may run formulas in it."),
    refused.size > 0 && [element("h3", "Refused, with the owner's reasons"), reasons],
    kept.length > 0 && [element("h3", "Asked for, but not released"), pagedList(kept, (name) => fileRow(name))],
  );
}

function requestCard({ request, descriptions, mock, answer }: CheckedRequest): HTMLElement {
  const data = answer ? [answer.description] : [...descriptions.values()];
  return card(
    "The request",
    "",
    mock.start.steps.map((_, index) => nameElement(describeStep(mock, index), "pre.command")),
    element(
      "dl.facts",
      row("Purpose", request.document.purpose),
      row("Data", data.map(({ name, version }) => `${name}, version ${version}`).join("; ")),
      row("Asks for", request.document.asked.join(", ")),
      request.document.described.flatMap(({ name, text }) => row("Description", `${name}: ${text}`)),
      row("Analyst", request.signers[0]),
      row("Request id", request.sha256),
    ),
  );
}

function mockCard({ mock }: CheckedRequest): HTMLElement {
  const view = (name: string) =>
    memberView(mock, name, {
      label: `mock/${name}`,
      tag: name.startsWith(OUTPUTS) || name === STDOUT ? "Invented" : "",
    });
  return card("The trial run", "On invented data, so these are not findings", pagedList([...mock.files.keys()], view));
}
