/** Jobs on shares: what step 4 checks of them, and what the trust list says about them. */
import { blobDigest, digest } from "../crypto/digests.js";
import { bitLength, dividedUp, max, sum } from "../model/amounts.js";
import { allDiffer, eightBytes, hex, joined, same } from "../model/bytes.js";
import { carried, filled } from "../model/sentences.js";
import { tierOf } from "../rules/dials.js";
import { need } from "../rules/need.js";
import { neighbourhoodsIn } from "../rules/selection.js";
import type { Exam } from "./exam.js";
import { checkGathering, ownersLines } from "./owners.js";
import { general, grouped, oneDecimal } from "./wording.js";

export function checkSession(exam: Exam): void {
  const [{ core, parts, input_digest, input_bytes }, plan] = [exam.job(), exam.receipt.program];
  const { proof, program } = core;
  need(
    program.kind === "plan" && core.elements === 1 && !core.data.length,
    "shares take one plan, no array and no data set",
  );
  need(proof.method === "quorum" && proof.replicas === 3 && proof.threshold === 2, "shares have a quorum of 2 among 3");
  need(parts.length === 3 && allDiffer(parts.map((part) => hex(part.digest))), "the parts are not 3 different ones");
  const rows = parts.map((part) =>
    joined([part.digest, eightBytes(part.size_bytes), part.salted, part.key_commitment]),
  );
  const covered = [digest("input parts", ...rows), max(...parts.map((part) => part.size_bytes))];
  need(same([input_digest, input_bytes], covered), "the parts are not those that the ownership proof covers");
  need(
    same([blobDigest(plan), BigInt(plan.length)], [program.digest, program.size_bytes]),
    "these bytes are not the plan of the job",
  );
  const isStudy = exam.circuit().gates.some(({ kind }) => ["check_range", "rank", "permute"].includes(kind));
  const entry = exam.circuit().isPacked ? "packed" : isStudy ? "study" : program.entry;
  need(program.entry === entry, "the entry is not that of the plan");
  need(core.limits.fuel === 1n << BigInt(bitLength(exam.planCost().fuel - 1n)), "the fuel is not that of the plan");
  const gathering = exam.gathering();
  if (gathering) checkGathering(exam, gathering);
}

/** Empty for a job whose members each ran alone. */
export function sessionLines(exam: Exam): string[] {
  const tier = tierOf(exam.job().core);
  if (tier.results === 1) return [];
  const names = new Map(exam.drawn().map(({ provider, operator }) => [hex(provider), operator]));
  const [operators, { sentBytes, rounds }] = [[...names.values()], exam.planCost()];
  const sizes = exam.job().parts.map((part) => part.size_bytes);
  const cpu = exam.openings().map(({ body }) => body.cpu_bucket_ms);
  const times = (amounts: bigint[]) => oneDecimal(Number(sum(amounts)) / Number(max(1n, ...amounts)));
  const reports = exam.openings().map(({ member, body }) => {
    const [sent, seconds] = [grouped(body.out_bucket_bytes), general(Number(body.cpu_bucket_ms) / 1000)];
    return carried("session_report", { name: names.get(hex(member)), size: sent, seconds });
  });
  return [
    ...ownersLines(exam),
    filled(tier.split, {
      operators: carried("session_operators", { first: operators.slice(0, -1).join(", "), last: operators.at(-1) }),
    }),
    carried("session_plan", { size: grouped(sentBytes), rounds }),
    carried("session_parts", { sizes: sizes.map(grouped).join(" + "), times: times(sizes) }),
    ...reports,
    ...(sum(cpu) ? [carried("session_cpu", { times: times(cpu) })] : []),
    collusion(BigInt(neighbourhoodsIn(exam.receipt.roster)), exam.job().core.demands.operators.length > 0),
  ];
}

/** The odds that two or three of the three members are among a tenth of the pool. */
function collusion(pool: bigint, named: boolean): string {
  if (named && pool === 3n) return carried("session_named");
  const bad = max(2n, dividedUp(pool, 10n));
  const ways = 3n * bad * (bad - 1n) * (pool - bad) + bad * (bad - 1n) * (bad - 2n);
  const percent = oneDecimal(Number(dividedUp(ways * 10n ** 9n, pool * (pool - 1n) * (pool - 2n))) / 1e7);
  return carried("session_odds", { colluders: bad, pool, percent }) + (named ? "" : carried("session_advice"));
}
