/** For each kind of gate in the plan of a job on shares: the shape and the range of its result (docs/adr/secret-shares.md). */
import { max, min, sum } from "../model/amounts.js";
import { same } from "../model/bytes.js";
import { need } from "../rules/need.js";

/** Attributes are plain numbers: one that is too large to be exact is too large for every rule. */
export type Numbers = readonly number[];
export interface Extent {
  shape: Numbers;
  low: bigint;
  high: bigint;
}
export interface Gate extends Extent {
  readonly kind: keyof typeof EXTENTS | "input" | "constant" | "number";
  readonly operands: readonly Gate[];
  readonly attributes: Numbers;
  readonly secret: boolean;
}

const SHIFT_ERROR_MAX = 3n;
export const sizeOf = ({ shape }: { shape: Numbers }): number => shape.reduce((size, length) => size * length, 1);
const fit = (holds: boolean) => need(holds, "the shapes of a step of the plan do not fit");
const moved = ({ low, high }: Extent, shape: Numbers): Extent => ({ shape, low, high });

/** As numpy broadcasts. */
function commonShape(one: Numbers, other: Numbers): Numbers {
  const length = Math.max(one.length, other.length);
  return Array.from({ length }, (_, at) => {
    const [a, b] = [one.at(at - length) ?? 1, other.at(at - length) ?? 1];
    fit(a === b || a === 1 || b === 1);
    return Math.max(a, b);
  });
}

function withAxis(x: Gate, axis: number, ...lengths: number[]): Numbers {
  fit(axis >= 0 && axis < x.shape.length);
  return x.shape.toSpliced(axis, 1, ...lengths);
}

function products(shape: Numbers, x: Gate, y: Gate, terms: number, squares: boolean): Extent {
  const corners = [x.low, x.high].flatMap((a) => [a * y.low, a * y.high]).map((corner) => corner * BigInt(terms));
  return { shape, low: squares ? max(min(...corners), 0n) : min(...corners), high: max(...corners) };
}

function summed([x]: readonly Gate[], [axis]: Numbers): Extent {
  return { shape: withAxis(x, axis), low: x.low * BigInt(x.shape[axis]), high: x.high * BigInt(x.shape[axis]) };
}

type Plain = "add" | "subtract" | "multiply" | "matmul" | "dot" | "sum" | "cumsum";
type Move = "reshape" | "transpose" | "broadcast" | "slice" | "take" | "concatenate" | "windows";

export const EXTENTS: Record<
  Plain | Move | "shift" | "negative" | "check_range" | "rank" | "permute",
  (of: readonly Gate[], attributes: Numbers) => Extent
> = {
  add: ([x, y]) => ({ shape: commonShape(x.shape, y.shape), low: x.low + y.low, high: x.high + y.high }),
  subtract: ([x, y]) => ({ shape: commonShape(x.shape, y.shape), low: x.low - y.high, high: x.high - y.low }),
  multiply: ([x, y]) => products(commonShape(x.shape, y.shape), x, y, 1, x === y),
  matmul([x, y]) {
    fit(x.shape.length === 2 && y.shape.length === 2 && x.shape[1] === y.shape[0]);
    return products([x.shape[0], y.shape[1]], x, y, x.shape[1], false);
  },
  dot([x, y]) {
    fit(x.shape.length > 0 && same(x.shape, y.shape));
    return products(x.shape.slice(0, -1), x, y, x.shape.at(-1)!, x === y);
  },
  sum: summed,
  cumsum([x], attributes) {
    const { low, high } = summed([x], attributes);
    return { shape: x.shape, low: min(x.low, low), high: max(x.high, high) };
  },
  shift: ([x], [, bits]) => ({
    shape: x.shape,
    low: x.low >> BigInt(bits),
    high: (x.high >> BigInt(bits)) + SHIFT_ERROR_MAX,
  }),
  negative: ([x]) => ({ shape: x.shape, low: 0n, high: 1n }),
  check_range([x]) {
    need(x.kind === "input", "the plan checks the range of a value that is not an input");
    return moved(x, x.shape);
  },
  rank([keys]) {
    fit(keys.shape.length === 1);
    return { shape: keys.shape, low: 0n, high: BigInt(sizeOf(keys) - 1) };
  },
  permute([positions, x], [isInverse]) {
    need(positions.kind === "rank", "the plan permutes by positions that are not the result of rank");
    need(isInverse === 0 || isInverse === 1, "the attribute of permute is not 0 or 1");
    fit(x.shape[0] === positions.shape[0]);
    return moved(x, x.shape);
  },
  reshape([x], shape) {
    fit(sizeOf({ shape }) === sizeOf(x));
    return moved(x, shape);
  },
  transpose([x], axes) {
    fit(axes.length === x.shape.length && x.shape.every((_, axis) => axes.includes(axis)));
    const shape = axes.map((axis) => x.shape[axis]);
    return moved(x, shape);
  },
  broadcast([x], shape) {
    fit(same(commonShape(x.shape, shape), shape));
    return moved(x, shape);
  },
  slice([x], [axis, first, count, stride]) {
    fit([first, first + (count - 1) * stride, Math.abs(stride) - 1].every((at) => at >= 0 && at < x.shape[axis]));
    return moved(x, withAxis(x, axis, count));
  },
  take([x, indexes], [axis]) {
    fit(indexes.kind === "constant" && indexes.low >= 0n && indexes.high < x.shape[axis]);
    return moved(x, withAxis(x, axis, ...indexes.shape));
  },
  concatenate(of, [axis]) {
    fit(of.every((x) => same(withAxis(x, axis), withAxis(of[0], axis))));
    const shape = withAxis(of[0], axis, Number(sum(of.map((x) => BigInt(x.shape[axis])))));
    return { shape, low: min(...of.map((x) => x.low)), high: max(...of.map((x) => x.high)) };
  },
  windows: ([x], [axis, width]) => moved(x, [...withAxis(x, axis, x.shape[axis] - width + 1), width]),
};
