import { expect, test } from "vitest";
import type { CrdtAdapter, Replica } from "../../../harness/contracts/crdt-adapter.ts";
import type { Operation } from "../../../harness/contracts/crdt-fields.ts";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import type { RecordedStep, Recording } from "../../../harness/converge/world/recorded-steps.ts";

type Entries = Readonly<Record<string, number>>;

/** A correct counter CRDT stored as a log of increments. `changed` overrides its methods to plant a bug. */
function log(changed: (replica: Replica<Entries, Entries>, id: string) => object = () => ({})): CrdtAdapter {
  const replica = (id: string, saved: Entries): Replica<Entries, Entries> => {
    let entries = saved;
    const correct: Replica<Entries, Entries> = {
      apply({ number, amount }) {
        entries = { ...entries, [`${id}/${number}`]: amount };
        return undefined;
      },
      export: () => entries,
      receive(theirs) {
        entries = { ...entries, ...theirs };
        return undefined;
      },
      value: () => ({ stock: Object.values(entries).reduce((sum, amount) => sum + amount, 0) }),
      save: () => entries,
    };
    return { ...correct, ...changed(correct, id) };
  };
  return {
    name: "log",
    style: "immutable",
    fields: [{ name: "stock", type: "counter" }],
    encodings: [{ name: "state", kind: "full" }],
    create: ({ id }) => replica(id, {}),
    load: (saved, { id }) => replica(id, saved as Entries),
  } satisfies CrdtAdapter<Entries, Entries> as CrdtAdapter;
}

const add = (region: string, amount: number): RecordedStep => ({
  event: "operation",
  region,
  kind: "increment",
  field: "stock",
  amount,
});
const give = (region: string, to: string, message: number): RecordedStep[] => [
  { event: "send", region, to, encoding: "state", message },
  { event: "deliver", message },
];
const run = (adapter: CrdtAdapter, steps: RecordedStep[], more: Partial<Recording> = {}) =>
  replayRecording(adapter, {
    regions: 2,
    deep: false,
    all: false,
    cells: [["stock", "", ""]],
    encodings: ["state"],
    finish: 0,
    random: 0,
    steps,
    ...more,
  });

test("a CRDT counterexample's send step names the receiving replica even if the sender's export() throws", () => {
  const throwing = log(() => ({
    export() {
      throw new Error("no");
    },
  }));
  const { steps } = run(throwing, [{ event: "send", region: "fra", to: "cai", encoding: "state", message: 0 }]);
  expect(steps.map(({ text }) => text)).toEqual(["fra sends m0 (state) to cai"]);
});

test("the deep checks report INPUT-MUTATED when a CRDT's apply() mutates its operation", () => {
  const changing = log((correct) => ({
    apply(operation: Operation) {
      correct.apply(operation);
      Object.assign(operation, { amount: 0 });
    },
  }));
  expect(run(changing, [add("fra", 3)])).toMatchObject({ oracle: "" });
  expect(run(changing, [add("fra", 3)], { deep: true })).toMatchObject({
    oracle: "INPUT-MUTATED",
    failedAt: 0,
    expected: "apply() does not mutate its argument, whose amount stays 3",
    actual: "apply() changed it to 0",
  });
});

test("a CRDT replica whose `state` is not a function is rejected as a setup error", () => {
  expect(() =>
    run(
      log(() => ({ state: {} })),
      [],
    ),
  ).toThrow(/^a replica's `state` must be a function, but it is \{\}/);
});

test("a CRDT fails as REFUSED, with its error code, if a replica still rejects a message in the final sync", () => {
  const refusing = log((_, id) => (id === "cai" ? { receive: () => "GAP" } : {}));
  const { oracle, actual, steps, failedAt } = run(refusing, [add("fra", 1)]);
  expect({ oracle, actual }).toEqual({ oracle: "REFUSED", actual: "cai refuses it: GAP" });
  expect(steps[failedAt]).toMatchObject({ kind: "exchange", region: 1 });
});

test("a CRDT counter that shows 0 after +1 and -2 is diagnosed as counting +1 twice, not as losing both updates", () => {
  const counting = log((correct, id) => ({
    value: () => (id === "cai" ? { stock: 0 } : correct.value()),
  }));
  const found = run(counting, [add("fra", 1), add("fra", -2), ...give("fra", "cai", 0)]);
  expect(found).toMatchObject({ oracle: "DOUBLE-COUNT", expected: "stock is -1", actual: "0" });
});

test("a CRDT failure in the final sync lists the merges in order, and names the replica with the wrong value", () => {
  const deaf = log((correct, id) => ({
    receive: (theirs) => (id === "iad" && "cai/1" in theirs ? undefined : correct.receive(theirs)),
  }));
  const { steps, region, failedAt } = run(deaf, [add("fra", 1), add("cai", 3)], { regions: 3 });
  expect({ region, failedAt }).toEqual({ region: 2, failedAt: steps.length });
  expect(steps.filter((step) => step.region === 2).map(({ text, value }) => [text, value])).toEqual([
    ["iad merges m0 from fra", "{stock: 1}"],
    ["iad merges m1 from cai", "{stock: 1}"],
  ]);
});

test("a merge that throws in the final sync is reported as the failing step", () => {
  const throwing = log((correct, id) => ({
    receive: (theirs) => correct.receive(id === "cai" ? theirs.no.such : theirs),
  }));
  const { steps, region, failedAt } = run(throwing, [add("fra", 1)]);
  expect([region, steps[failedAt].text]).toEqual([1, "cai merges m0 from fra"]);
});
