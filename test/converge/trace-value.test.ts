import { expect, test } from "vitest";
import { traceHarmedValue } from "../../harness/converge/replicas/trace-value.ts";

const write = { step: { kind: "operation", region: 0, text: 'add("v2")' }, gained: ["v2"] };
const message = (from: number, to: number, lost: string[] = []) => ({
  step: { kind: "deliver", region: to, text: "", received: { from, to } },
  data: ["v1"],
  values: ["v1"],
  lost,
});
const fateOf = (...lines) =>
  traceHarmedValue(lines, [{ value: "v2", shownBy: undefined, lackedBy: 0 }], false)?.harm.fate;

test("a value counts as never sent only if its replica sent a message while it still had the value", () => {
  expect(fateOf(write, message(0, 1), message(1, 0, ["v2"]))).toBe("unsent");
  expect(fateOf(write, message(1, 0, ["v2"]))).toBeUndefined();
  expect(fateOf(write, message(1, 0, ["v2"]), message(0, 1))).toBeUndefined();
});
