// @module-tag gate

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { historyEventSchema, OPERATIONS, PHASES } from "../../harness/contracts/history-schema.ts";
import { findEventValidationError } from "../../harness/history/read.ts";

const anything = fc.oneof(
  fc.constantFrom(undefined, null, true, "", "x", 0, 1.5, -1, 2 ** 53, Number.NaN, Number.POSITIVE_INFINITY),
  fc.constantFrom<unknown>([], {}, { a: 1 }, [1]),
  fc.anything(),
);

const event = fc.record(
  {
    atNs: fc.maxSafeInteger(),
    round: fc.integer(),
    arm: fc.string(),
    op: fc.constantFrom(...OPERATIONS),
    phase: fc.constantFrom(...PHASES),
    worker: fc.nat(),
    incarnation: fc.nat(),
    wallMs: fc.double({ noNaN: true, noDefaultInfinity: true }),
    execution: fc.string(),
    key: fc.string(),
    job: fc.string(),
    attempt: fc.nat(),
    token: fc.string(),
    fencingToken: fc.nat(),
    validUntilMs: fc.double({ noNaN: true, noDefaultInfinity: true }),
    outcome: fc.string(),
    error: fc.string(),
    detail: fc.dictionary(fc.string(), fc.jsonValue()),
    unknownField: fc.jsonValue(),
  },
  { requiredKeys: ["atNs", "round", "arm", "op", "phase", "worker"] },
);

test("valid history events pass both the Zod schema and the fast hand-written validator", async () => {
  await fc.assert(
    fc.property(event, (value) => {
      expect(findEventValidationError(value)).toBeUndefined();
      expect(historyEventSchema.safeParse(value).success).toBe(true);
    }),
  );
});

test("the history event schema and the fast validator agree if any field has an arbitrary value", async () => {
  const fields = Object.keys(historyEventSchema.shape);
  await fc.assert(
    fc.property(event, fc.constantFrom(...fields), anything, (value, field, replacement) => {
      const changed = { ...value, [field]: replacement };
      expect(findEventValidationError(changed) === undefined).toBe(historyEventSchema.safeParse(changed).success);
    }),
    { numRuns: 3000 },
  );
});

test("the history event schema and the fast validator agree on missing fields and non-events", () => {
  for (const field of Object.keys(historyEventSchema.shape)) {
    const whole = { atNs: 1, round: 1, arm: "a", op: "lost", phase: "info", worker: 1 };
    const { [field as "atNs"]: _, ...rest } = whole;
    expect(findEventValidationError(rest) === undefined).toBe(historyEventSchema.safeParse(rest).success);
  }
  for (const value of [null, undefined, 1, "x", [], {}, true]) {
    expect(findEventValidationError(value)).toBeTypeOf("string");
    expect(historyEventSchema.safeParse(value).success).toBe(false);
  }
});

test("an invalid history event's error names the field and its value", () => {
  const value = { atNs: 1.5, round: 1, arm: "a", op: "lost", phase: "info", worker: 1 };
  expect(findEventValidationError(value)).toBe("atNs is 1.5, not an integer");
  expect(findEventValidationError({ ...value, atNs: 1, op: "borrow" })).toBe('op is "borrow", not an operation');
});
