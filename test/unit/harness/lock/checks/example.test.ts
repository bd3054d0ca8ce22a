import { expect, test } from "vitest";
import type { Check } from "../../../../../harness/contracts/check.ts";
import { groupBy } from "../../../../../harness/core/collections.ts";
import { indexRound, lockRounds, type RoundIndex } from "../../../../../harness/history/round-index.ts";
import { type Case, excerpt, findingsOf, worker } from "../../../../../harness/lock/checks/findings.ts";
import { holdsOf } from "../../../../../harness/lock/checks/holds.ts";
import { execution, runOf } from "./hand-written.ts";

// The example of harness/lock/checks/README.md. The check `hygiene` already finds this mistake, and knows its exceptions.

/** Each grant of a key has another token. */
const tokenReuse: Check = {
  name: "token reuse",
  summary: "Each grant of a key has another token",
  classes: {
    "same token": {
      title: "Two workers got a lock with the same token",
      why: "The token says who has the lock. With the same token, a late release deletes the lock of the next worker.",
      fix: "Make a new random token for each acquire.",
    },
  },
  check(run) {
    const cases = lockRounds(run).flatMap((armRound) => casesIn(indexRound(armRound)));
    return findingsOf(tokenReuse.name, cases, "grant");
  },
};

function casesIn(index: RoundIndex): Case[] {
  const byToken = groupBy(holdsOf(index), ({ key, acquire }) => `${key} ${acquire.end.token}`);
  return [...byToken.values()].flatMap(([first, second]): Case[] => {
    if (!first || !second) return [];
    return [
      {
        index,
        class: "same token",
        weight: 0,
        message: `${worker(second.execution)} got ${second.key} with the token that ${worker(first.execution)} had.`,
        evidence: () => excerpt([first.acquire.end, "granted"], [second.acquire.end, "granted with the same token"]),
      },
    ];
  });
}

const grants = (...tokens: [string, string]) => [
  ...execution({ worker: 1, job: "j1", acquire: [0, 10, { token: tokens[0] }], release: [20, 30] }),
  ...execution({ worker: 2, job: "j2", acquire: [40, 50, { token: tokens[1] }], release: [60, 70] }),
];

test("two grants of a key with the same token are found, and two with different tokens are not", () => {
  expect(tokenReuse.check(runOf(grants("a", "a")))).toMatchObject([{ class: "same token", count: 1 }]);
  expect(tokenReuse.check(runOf(grants("a", "b")))).toEqual([]);
});
