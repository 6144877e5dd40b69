/** Checks a plan, and rewrites it into the gates that a party runs. No value may wrap around the modulus. */
import type { Plan, PlanConstant, PlanStep } from "../generated/values.js";
import { WORDS } from "../generated/words.js";
import { bitLength, max, min } from "../model/amounts.js";
import { need } from "../rules/need.js";
import { EXTENTS, type Extent, type Gate, type Numbers, sizeOf } from "./shapes.js";

export interface Circuit {
  readonly gates: readonly Gate[];
  readonly outputs: readonly Gate[];
  readonly primes: number;
  readonly isPacked: boolean;
}

const ONE_PRIME = { valueBits: 60, maskedBits: 8 };
const TWO_PRIMES = { valueBits: 121, maskedBits: 69 };
const RANGE_SPARE_BITS = 4;
const ELEMENTS_MAX = 1 << 24;
// prettier-ignore
const ARITY: Record<PlanStep["operation"], [operands: number | null, attributes: number | null]> = {
  add: [2, 0], subtract: [2, 0], negate: [1, 0], multiply: [2, 0], matmul: [2, 0], dot: [2, 0], sum: [1, 1],
  cumsum: [1, 1], shift: [1, 1], less: [2, 0], equal: [2, 0], select: [3, 0], maximum: [2, 0], minimum: [2, 0],
  absolute: [1, 0], reshape: [1, null], transpose: [1, null], broadcast: [1, null], slice: [1, 4], take: [2, 1],
  concatenate: [null, 1], windows: [1, 2], check_range: [1, 0], rank: [1, 0], permute: [2, 1],
};

export const isMasked = ({ kind }: Gate): boolean => ["shift", "negative", "check_range", "rank"].includes(kind);
const LIMITS = WORDS.plan_cost;
/** Whether the packed engine can evaluate the gate. */
export const isPackable = ({ kind, attributes: [width, dropped] }: Gate): boolean =>
  kind === "shift"
    ? dropped <= LIMITS.packed_dropped_bits_max
    : kind === "negative" && width <= LIMITS.packed_sign_bits_max;
/** Whether the packed engine opens the operand of the gate modulo one prime. */
export const isNarrow = (gate: Gate): boolean =>
  isPackable(gate) && (gate.kind === "negative" || gate.attributes[0] <= LIMITS.packed_shift_bits_max);
const bitsOf = ({ low, high }: Extent) => bitLength(max(high, -low - 1n, 0n)) + 1;
/** The meaning of an operation gives a closer range than the arithmetic of its gates. */
const narrowed = (gate: Gate, low: bigint, high: bigint): Gate => Object.assign(gate, { low, high });

export function circuitOf(plan: Plan): Circuit {
  need(plan.steps.flatMap((step) => step.operands).length <= 1 << 15, "the plan has too many operands");
  const isPacked = Boolean(plan.is_packed);
  const made = new GateList(isPacked);
  const values = plan.inputs.map(({ shape, low, high }) =>
    made.source("input", { shape: shape.map(Number), low, high }),
  );
  for (const constant of plan.constants) values.push(made.source("constant", extentOf(constant)));
  const named = (numbers: readonly bigint[]) => {
    need(
      numbers.length && numbers.every((at) => at < values.length),
      "the plan names a value that does not come before",
    );
    return numbers.map((at) => values[Number(at)]);
  };
  for (const step of plan.steps)
    values.push(made.step(step.operation, named(step.operands), step.attributes.map(Number)));
  const checked = made.gates.reduce((all, gate) => all + (gate.kind === "check_range" ? sizeOf(gate) : 0), 0);
  need(checked <= ELEMENTS_MAX, "the plan checks the ranges of too many numbers");
  const outputs = named(plan.outputs);
  for (const { secret } of outputs) need(secret, "an output of the plan depends on no secret input");
  const isSmall = (gate: Gate) =>
    (isPacked && isNarrow(gate)) ||
    (bitsOf(gate) <= ONE_PRIME.valueBits && (!isMasked(gate) || gate.attributes[0] <= ONE_PRIME.maskedBits));
  return { gates: made.gates, outputs, primes: made.gates.every(isSmall) ? 1 : 2, isPacked };
}

function extentOf({ shape: lengths, data }: PlanConstant): Extent {
  const shape = lengths.map(Number);
  need(data.length && data.length === 8 * sizeOf({ shape }), "a constant of the plan has another size than its shape");
  const view = new DataView(data.buffer, data.byteOffset);
  const elements = BigInt64Array.from({ length: data.length / 8 }, (_, at) => view.getBigInt64(8 * at, true)).sort();
  return { shape, low: elements[0], high: elements.at(-1)! };
}

function maskedBits(x: Gate): number {
  need(
    x.secret && bitsOf(x) <= TWO_PRIMES.maskedBits,
    "the plan compares or rounds a value that is public or too wide",
  );
  return Math.max(bitsOf(x), 2);
}

class GateList {
  readonly gates: Gate[] = [];
  /** The operands of each maximum, by its result. */
  private readonly maxima = new Map<Gate, Gate[]>();

  constructor(private readonly isPacked: boolean) {}

  source(kind: "input" | "constant" | "number", extent: Extent): Gate {
    need(extent.low <= extent.high, "a range of the plan is empty");
    return this.append({ ...extent, kind, operands: [], attributes: [], secret: kind === "input" });
  }

  step(operation: PlanStep["operation"], operands: Gate[], attributes: Numbers): Gate {
    const counted = ARITY[operation].every(
      (count, at) => count === null || count === [operands, attributes][at].length,
    );
    need(counted, `${operation} has a wrong number of operands or attributes`);
    const [[x, y, z], [dropped]] = [operands, attributes];
    switch (operation) {
      case "negate":
        return this.takenFrom(0n, x);
      case "shift":
        need(dropped > 0 && dropped < TWO_PRIMES.maskedBits, `the plan drops ${dropped} bits`);
        return this.gate("shift", [x], [Math.max(maskedBits(x), dropped + 1), dropped]);
      case "check_range":
        return this.gate(operation, [x], [Math.max(bitLength(x.high - x.low), 1) + RANGE_SPARE_BITS]);
      case "rank": {
        const keys = this.gate("subtract", [x, this.source("number", { shape: [], low: x.low, high: x.low })]);
        return this.gate(operation, [keys], [maskedBits(keys)]);
      }
      case "less":
        return this.less(x, y);
      case "equal":
        return narrowed(this.takenFrom(1n, this.gate("add", [this.less(x, y), this.less(y, x)])), 0n, 1n);
      case "select":
        return this.select(x, y, z);
      case "maximum": {
        const made = this.select(this.less(x, y), y, x);
        this.maxima.set(made, operands);
        return narrowed(made, max(x.low, y.low), max(x.high, y.high));
      }
      case "minimum":
        return narrowed(this.select(this.less(this.unclamped(x, y), y), x, y), min(x.low, y.low), min(x.high, y.high));
      case "absolute":
        return narrowed(this.select(this.negative(x), this.takenFrom(0n, x), x), 0n, max(x.high, -x.low));
      default:
        return this.gate(operation, operands, attributes);
    }
  }

  /** What a minimum compares with its ceiling, so that both comparisons of a clamp share their rounds. */
  private unclamped(x: Gate, ceiling: Gate): Gate {
    if (!this.isPacked || !this.maxima.has(x)) return x;
    const [value, floor] = this.maxima.get(x)!;
    const fits = value.secret && value.shape.join() === x.shape.join();
    const isNarrowEnough = Math.max(bitsOf(value), bitsOf(ceiling)) < LIMITS.packed_sign_bits_max;
    return fits && isNarrowEnough && floor.high < ceiling.low ? value : x;
  }

  private append(gate: Gate): Gate {
    const fits = gate.shape.length <= 8 && gate.shape.every((length) => length > 0) && sizeOf(gate) <= ELEMENTS_MAX;
    need(fits, "a value of the plan is empty or too large");
    need(bitsOf(gate) <= TWO_PRIMES.valueBits, "a value of the plan could overflow");
    this.gates.push(gate);
    return gate;
  }

  private gate(kind: keyof typeof EXTENTS, operands: Gate[], attributes: Numbers = []): Gate {
    const secret = operands.some((x) => x.secret);
    return this.append({ ...EXTENTS[kind](operands, attributes), kind, operands, attributes, secret });
  }

  private takenFrom(number: bigint, x: Gate): Gate {
    return this.gate("subtract", [this.source("number", { shape: [], low: number, high: number }), x]);
  }

  private negative(x: Gate): Gate {
    return this.gate("negative", [x], [maskedBits(x)]);
  }

  private less(x: Gate, y: Gate): Gate {
    return this.negative(this.gate("subtract", [x, y]));
  }

  private select(bit: Gate, x: Gate, y: Gate): Gate {
    need(bit.low >= 0n && bit.high <= 1n, "a condition of the plan is not 0 or 1");
    const chosen = this.gate("add", [y, this.gate("multiply", [bit, this.gate("subtract", [x, y])])]);
    return narrowed(chosen, min(x.low, y.low), max(x.high, y.high));
  }
}
