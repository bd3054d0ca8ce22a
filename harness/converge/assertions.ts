// The limits of `harness converge --assert`.

import type { AssertionResult } from "../results/assertion-schema.ts";
import type { ConvergeCrdt } from "../results/converge-schema.ts";
import { createAssertionParser } from "../results/figures/assertion.ts";
import { allConvergeFigures } from "../results/figures/converge.ts";
import { judgeReading } from "../results/figures/judged-assertion.ts";

export const assertionParser = createAssertionParser(allConvergeFigures, "state.bytes<10kB");

/** Judges each limit for each CRDT. */
export function judgeAssertions(limits: readonly string[], crdts: readonly ConvergeCrdt[]): AssertionResult[] {
  return crdts.flatMap((crdt) =>
    limits.map((limit) => {
      const assertion = assertionParser.parse(limit);
      const value = assertion.aggregates[0].figure.read(crdt);
      return judgeReading(assertion, crdt.name, { value, doubt: value === undefined ? explainGap(crdt) : undefined });
    }),
  );
}

const explainGap = ({ costs }: ConvergeCrdt): string =>
  costs
    ? "Holdfast cannot count it for these replicas. A state needs `save` or `saveServer`, unless it is in a device's storage."
    : "The long run did not finish.";
