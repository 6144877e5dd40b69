/** The rule for a plan whose inputs belong to several owners. */
import { need } from "../rules/need.js";
import { type Circuit, isMasked } from "./checker.js";
import { costOf } from "./cost.js";
import type { Gate } from "./shapes.js";

/** The plan must open no value of an unchecked input, and must make the operators communicate. */
export function requireClosed(circuit: Circuit): void {
  const unchecked = new Set<Gate>();
  for (const gate of circuit.gates) {
    const inherits = gate.kind !== "check_range" && gate.operands.some((x) => unchecked.has(x));
    need(!(inherits && isMasked(gate)), "the plan compares or rounds, which an owner out of its range could unmask");
    if (inherits || gate.kind === "input") unchecked.add(gate);
  }
  need(costOf(circuit).rounds, "the operators would not check the shares of the owners");
}
