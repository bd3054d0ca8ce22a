import fc from "fast-check";
import { expect, test } from "vitest";
import { FailureCounts } from "../../../../../harness/converge/search/best-failures.ts";

const failure = fc.record({
  oracle: fc.constantFrom("A", "B"),
  about: fc.constantFrom("stock", "price", undefined),
  index: fc.nat(1_000),
  eventsBefore: fc.nat(60),
});

test("what is found does not depend on who found it, nor in which order", () => {
  fc.assert(
    fc.property(fc.uniqueArray(failure, { selector: ({ index }) => index }), fc.nat(), (failures, cut) => {
      const whole = new FailureCounts();
      for (const each of failures) whole.add(each);
      const [one, other] = [new FailureCounts(), new FailureCounts()];
      failures.forEach((each, at) => void (at % 3 === cut % 3 ? one : other).add(each));
      const joined = new FailureCounts();
      joined.take(other.numbers());
      joined.take(one.numbers());
      expect(joined.counts()).toEqual(whole.counts());
      expect(joined.best()).toEqual(whole.best());
      expect(joined.total).toBe(failures.length);
    }),
  );
});

test("of each field the five are kept that took the fewest events", () => {
  const found = new FailureCounts();
  for (let index = 0; index < 30; index++) {
    found.add({ oracle: "LOST-UPDATE", about: index % 2 === 0 ? "price" : "stock", index, eventsBefore: 60 - index });
  }
  const prices = found.best().filter(({ about }) => about === "price");
  expect(prices.map(({ index }) => index)).toEqual([28, 26, 24, 22, 20]);
  expect(found.best()).toHaveLength(10);
  expect(found.counts()).toEqual({ "LOST-UPDATE": 30 });
});
