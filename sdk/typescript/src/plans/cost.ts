/** What a circuit costs one party. It follows from the plan alone, so a receipt can be checked against it. */
import { WORDS } from "../generated/words.js";
import { bitLength } from "../model/amounts.js";
import { type Circuit, isMasked, isNarrow, isPackable } from "./checker.js";
import { type Gate, sizeOf } from "./shapes.js";

export interface PlanCost {
  readonly rounds: number;
  readonly sentBytes: number;
  readonly fuel: bigint;
}

const RATES = WORDS.plan_cost;
/** A level counts the masked openings before a gate in these units, and the products since the last of them in ones. */
const OPENING = 2 ** 20;
const total = (gates: readonly Gate[], count: (gate: Gate) => number = sizeOf) =>
  gates.reduce((all, gate) => all + count(gate), 0);

const opens = (gate: Gate) => isMasked(gate) || gate.kind === "permute";

/** The part of a `check_range` gate that is in one batch. */
interface Piece {
  readonly size: number;
  readonly width: number;
}

function batchRangeChecks(gates: readonly Gate[]): Piece[][] {
  const batches: Piece[][] = [];
  let room = 0;
  for (const gate of gates) {
    for (let left = sizeOf(gate); left > 0;) {
      if (!room) {
        batches.push([]);
        room = RATES.range_batch_elements;
      }
      const size = Math.min(room, left);
      batches.at(-1)!.push({ size, width: gate.attributes[0] });
      left -= size;
      room -= size;
    }
  }
  return batches;
}

/** The gates that need messages, in groups that share their rounds. Every gate runs as early as it can. */
function turnsOf(gates: readonly Gate[]): Gate[][] {
  const [levels, turns] = [new Map<Gate, number>(), new Map<number, Gate[]>()];
  for (const gate of gates) {
    const before = Math.max(0, ...gate.operands.map((x) => levels.get(x)!));
    const multiplies = ["multiply", "matmul", "dot"].includes(gate.kind) && gate.operands.every((x) => x.secret);
    const level = opens(gate) ? before - (before % OPENING) + OPENING : before + Number(multiplies);
    levels.set(gate, level);
    if (level > before) turns.set(level, [...(turns.get(level) ?? []), gate]);
  }
  return [...turns].sort(([one], [other]) => one - other).map(([, turn]) => turn);
}

/** How many elements the packed engine keeps of a turn until it checks them. */
const countKept = (turn: Gate[]) =>
  opens(turn[0])
    ? RATES.kept_for_packed * total(turn.filter(isPackable))
    : total(turn, (gate) => total([gate, ...gate.operands]));

const countWords = (bits: number) => Math.ceil(bits / RATES.word_bits);

export function costOf({ gates, outputs, primes: lanes, isPacked }: Circuit): PlanCost {
  const [tally, turns] = [new Tally(lanes, isPacked), turnsOf(gates)];
  for (const gate of gates) tally.gate(gate);
  const keptMax = Math.max(RATES.kept_elements_min, 2 * Math.max(0, ...turns.map(countKept)));
  let kept = 0;
  for (const turn of turns) {
    kept += countKept(turn);
    if (isPacked && kept > keptMax) {
      tally.check(lanes);
      kept = countKept(turn);
    }
    tally[opens(turn[0]) ? "open" : "products"](turn);
  }
  const keys = turns.length ? Math.min(total(outputs), RATES.block) : 1;
  const tags = Math.ceil(total(outputs) / keys);
  if (turns.length) {
    tally.send(3, 2 * RATES.coin_elements + 2 * lanes + lanes * tags);
    tally.unchecked += keys;
    tally.check(lanes);
  } else {
    tally.fuel *= 2n; // without messages, the circuit runs again for the tags
  }
  tally.burn(RATES.fuel_of_element, lanes * (total(outputs) + tags));
  return { rounds: tally.rounds, sentBytes: RATES.element_bytes * tally.words, fuel: tally.fuel };
}

class Tally {
  rounds = 0;
  words = 0;
  unchecked = 0;
  /** In words of AND gates. */
  uncheckedAnds = 0;
  hasUncheckedShuffle = false;
  fuel = 0n;

  constructor(
    private readonly lanes: number,
    private readonly isPacked: boolean,
  ) {}

  burn(rate: number, count: number): void {
    this.fuel += BigInt(rate) * BigInt(count);
  }

  send(rounds: number, words: number): void {
    this.rounds += rounds;
    this.words += words;
    this.burn(RATES.fuel_of_round, rounds);
    this.burn(RATES.fuel_of_sent_or_checked, words);
  }

  gate(gate: Gate): void {
    this.burn(RATES.fuel_of_gate, 1);
    this.burn(RATES.fuel_of_element, this.lanes * Math.max(...[gate, ...gate.operands].map(sizeOf)));
    if (gate.kind === "matmul") this.burn(gate.operands[0].shape[1], this.lanes * sizeOf(gate));
  }

  products(gates: Gate[]): void {
    this.unchecked += total(gates, (gate) =>
      gate.kind === "matmul" ? gate.operands[0].shape[1] : sizeOf(gate.kind === "dot" ? gate.operands[0] : gate),
    );
    this.send(1, this.lanes * total(gates));
  }

  check(lanes: number): void {
    if (this.uncheckedAnds) this.reduceAnds();
    let terms = this.unchecked;
    if (!terms) return;
    this.burn(RATES.fuel_of_sent_or_checked, lanes * terms);
    this.coin();
    while (terms > RATES.unfolded_max) {
      terms = Math.ceil(terms / RATES.fold);
      this.send(1, lanes * (RATES.fold ** 2 - 1));
      this.coin();
    }
    this.coin();
    this.send(3, lanes * (2 * terms + 3));
    if (this.hasUncheckedShuffle) this.send(2, lanes);
    this.unchecked = 0;
    this.hasUncheckedShuffle = false;
  }

  /** Counts a group of gates that open something, in the order in which a party evaluates them. */
  open(gates: Gate[]): void {
    const isOfPacked = (gate: Gate) => this.isPacked && isPackable(gate);
    const ofKinds = (...kinds: Gate["kind"][]) => gates.filter((x) => kinds.includes(x.kind) && !isOfPacked(x));
    for (const batch of batchRangeChecks(ofKinds("check_range"))) this.checkRanges(batch);
    const masked = ofKinds("shift", "negative");
    if (masked.length) this.masked(masked);
    for (const gate of ofKinds("rank", "permute")) {
      const rows = gate.shape[0];
      if (gate.kind === "rank") this.rank(rows, gate.attributes[0]);
      else this.permute(rows, sizeOf(gate) / rows, gate.attributes[0] === 1);
    }
    if (gates.some(isOfPacked)) this.packed(gates.filter(isOfPacked));
  }

  /** Counts the gates of the packed engine in one group, which share their rounds. */
  private packed(gates: Gate[]): void {
    const signs = gates.filter(({ kind }) => kind === "negative");
    const [compared, wide] = [total(signs), total(gates.filter((gate) => !isNarrow(gate)))];
    const shifted = total(gates) - compared;
    let [rounds, words] = [2, 2 * (shifted + wide + compared) + this.lanes * (3 * shifted + 2 * compared)];
    if (signs.length) {
      const width = Math.max(...signs.map(({ attributes }) => attributes[0]));
      const andWords = (4 * width - 1) * countWords(compared);
      rounds = 4 + bitLength(BigInt(width - 1));
      words += andWords + 2 * countWords(compared);
      this.uncheckedAnds += andWords;
    }
    this.multiply(rounds, words, 6 * shifted + 2 * compared);
  }

  private reduceAnds(): void {
    const words = RATES.word_bits * countWords(this.uncheckedAnds);
    this.burn(RATES.fuel_of_and_word, words);
    this.send(1, RATES.word_bits ** 2);
    this.coin();
    let terms = RATES.and_terms * words;
    while (3 * terms > RATES.unfolded_max) {
      terms = Math.ceil(terms / RATES.fold);
      this.send(1, RATES.fold ** 2 - 1);
      this.coin();
    }
    this.unchecked += 3 * terms;
    this.uncheckedAnds = 0;
  }

  private multiply(rounds: number, words: number, terms = words): void {
    this.send(rounds, words);
    this.unchecked += terms;
  }

  private openMasked(elements: number): void {
    this.check(this.lanes);
    this.burn(RATES.fuel_of_masked, elements);
    this.send(1, 2 * this.lanes * elements);
  }

  private checkRanges(batch: Piece[]): void {
    const elements = batch.reduce((all, { size }) => all + size, 0);
    const products = batch.reduce((all, { size, width }) => all + 2 * size * (5 * width - 6), 0);
    this.openMasked(elements);
    this.multiply(1, elements);
    this.coin();
    this.multiply(1, batch.length, elements);
    this.multiply(4 + bitLength(BigInt(Math.max(...batch.map(({ width }) => width)) - 3)), products);
    this.check(1);
    this.send(1, 2 * 3 * batch.length);
  }

  private shuffle(lanes: number, rows: number, columns: number): void {
    const words = lanes * rows * (columns + 1);
    this.multiply(1, lanes * rows, 4 * columns);
    this.send(3, 3 * words);
    this.burn(RATES.fuel_of_sent_or_checked, 4 * words);
    this.hasUncheckedShuffle = true;
  }

  private openPositions(lanes: number, rows: number, columns: number): void {
    this.shuffle(lanes, rows, 1 + columns);
    this.check(lanes);
    this.send(1, 2 * lanes * rows);
  }

  private permute(rows: number, columns: number, isInverse: boolean): void {
    this.openPositions(this.lanes, rows, isInverse ? 0 : columns);
    if (isInverse) this.shuffle(this.lanes, rows, columns);
  }

  private rank(rows: number, width: number): void {
    this.openMasked(rows);
    for (let done = 0; done < width - 1; done += RATES.digit_bits) {
      const bits = Math.min(RATES.digit_bits, width - 1 - done);
      this.multiply(4 * bits, 4 * bits * rows);
      if (done) this.openPositions(1, rows, bits);
      for (let at = 1; at < bits; at++) this.multiply(1, rows * 2 ** at);
      this.multiply(1, rows, rows * 2 ** bits);
      if (done) this.shuffle(1, rows, 1);
    }
    if (this.lanes === 1) return;
    this.openPositions(1, rows, 0);
    this.shuffle(this.lanes, rows, 1);
  }

  private masked(gates: Gate[]): void {
    this.openMasked(total(gates));
    const signs = gates.filter(({ kind }) => kind === "negative");
    if (!signs.length) return;
    const bits = (gate: Gate) => Math.max(gate.attributes[0], RATES.compared_bits_min);
    const products = total(signs, (gate) => sizeOf(gate) * (5 * bits(gate) - 6));
    this.send(4 + bitLength(BigInt(Math.max(...signs.map(bits)) - 3)), products);
    this.burn(RATES.fuel_of_round, signs.length);
    this.unchecked += products;
    if (this.lanes === 1) return;
    this.check(1);
    this.send(1, 2 * total(signs));
  }

  private coin(): void {
    this.send(2, 2 * RATES.coin_elements);
  }
}
