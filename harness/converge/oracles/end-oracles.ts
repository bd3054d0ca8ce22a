import type { Replica } from "../../contracts/crdt-adapter.ts";
import { differentField, same, show } from "../values.ts";
import type { EndFacts, EndOracle, LawViolation, Violation } from "./oracle.ts";
import type { LawOracle, ReplicaCopies } from "./replica-copies.ts";

const liveReload: LawOracle = {
  name: "LIVE-RELOAD",
  title: "a replica differs after it was saved and loaded",
  fix: "Save everything that later merges need: clocks, versions and tombstones too.",
  tier: "deep",
  summary: "A replica shows or holds something else than the same replica saved and loaded",
  judge(copies) {
    for (const region of copies.ids.keys()) {
      const finding = reloadRegion(copies, region);
      if (finding !== undefined) return finding;
    }
    return undefined;
  },
};

/** Judges one region, as the step tier does with `--oracles all`. */
export function reloadRegion(copies: ReplicaCopies, region: number): LawViolation | undefined {
  if (!copies.savesAll(region)) return undefined;
  const id = copies.ids[region]!;
  const reloaded = copies.reload(region);
  const finding = difference(copies.original(region), reloaded, { right: id, wrong: `${id}, saved and loaded,` });
  copies.giveBack(region, reloaded);
  return finding && { region, ...finding };
}

const deltaFull: LawOracle = {
  name: "DELTA-FULL",
  title: "the same operations give another result in another encoding",
  fix: "Merge deltas and whole states by the same rules, and leave out of a delta only what the receiver is known to have.",
  tier: "deep",
  summary: "Copies of one replica get the same operations in different encodings, and differ afterwards",
  judge(copies) {
    for (const [from, to] of copies.pairs()) {
      if (!copies.isSettled(from) || !copies.isSettled(to)) continue;
      const finding = judgePair(copies, from, to);
      if (finding !== undefined) return finding;
    }
    return undefined;
  },
};

function judgePair(copies: ReplicaCopies, from: number, to: number): LawViolation | undefined {
  const way = (encoding: string) => `${copies.ids[to]}, given what it lacks of ${copies.ids[from]} as ${encoding},`;
  let first: { replica: Replica; encoding: string; message: unknown } | undefined;
  for (const [encoding, message] of messages(copies, from, to)) {
    const replica = copies.copy(to);
    const refusal = replica.receive(message);
    if (refusal !== undefined) {
      return {
        region: to,
        expected: `${way(encoding)} takes it: its causes are there`,
        actual: `refused with ${refusal}`,
      };
    }
    if (first === undefined) first = { replica, encoding, message };
    else {
      const finding = difference(first.replica, replica, { right: way(first.encoding), wrong: way(encoding) });
      if (finding !== undefined) return { region: to, ...finding };
      copies.giveBack(to, replica, message);
    }
  }
  if (first !== undefined) copies.giveBack(to, first.replica, first.message);
  return undefined;
}

function* messages(copies: ReplicaCopies, from: number, to: number): Iterable<readonly [string, unknown]> {
  for (const encoding of copies.encodings) {
    const message = copies.message(encoding, from, to);
    if (message === undefined) continue;
    yield [encoding, message];
    const decoded = copies.throughCodec(message);
    if (decoded !== undefined) yield [`${encoding} through the codec`, decoded];
  }
}

const notIdempotent: LawOracle = {
  name: "NOT-IDEMPOTENT",
  title: "a message that is taken twice changes something",
  fix: "Remember what was taken already, or merge by the greatest value instead of adding.",
  tier: "deep",
  summary: "A message changes something when it is taken the second time, or a replica when it takes its own state",
  judge(copies) {
    for (const region of copies.regions()) {
      const finding = again(
        copies.copy(region),
        copies.full(copies.original(region)),
        `${copies.ids[region]}, given its own state,`,
      );
      if (finding !== undefined) return { region, ...finding };
    }
    if (!copies.survivesDuplicates) return undefined;
    for (const [from, to] of copies.pairs()) {
      if (!copies.isSettled(from) || !copies.isSettled(to)) continue;
      for (const encoding of copies.encodings) {
        const message = copies.message(encoding, from, to);
        const copy = copies.copyAfter(to, message);
        if (copy === undefined) continue;
        const way = `${copies.ids[to]}, given the same ${encoding} of ${copies.ids[from]} again,`;
        const finding = again(copy, message, way);
        if (finding !== undefined) return { region: to, ...finding };
      }
    }
    return undefined;
  },
};

function again(replica: Replica, message: unknown, way: string): Omit<LawViolation, "region"> | undefined {
  const value = replica.value();
  const state = replica.state?.();
  if (!take(replica, message)) return undefined;
  const [newValue, newState] = [replica.value(), replica.state?.()];
  if (value !== newValue && !same(value, newValue)) {
    const about = differentField(value, newValue);
    return { expected: `${way} still shows ${show(value)}`, actual: show(newValue), about };
  }
  if (state !== newState && !same(state, newState)) {
    return { expected: `${way} keeps the state ${show(state)}`, actual: show(newState) };
  }
  return undefined;
}

const notCommutative: LawOracle = {
  name: "NOT-COMMUTATIVE",
  title: "the order of merges makes a difference",
  fix: "Check that a message and a merge leave nothing out. If two writes tie, decide by something that is the same on both sides, such as the name of the region.",
  tier: "deep",
  summary: "Two replicas that merge each other, or a third that takes both in either order, end differently",
  judge(copies) {
    for (const [one, other] of copies.pairs()) {
      const finding = mergeEachOther(copies, one, other);
      if (finding !== undefined) return finding;
    }
    for (const [one, other, third] of copies.triples()) {
      for (const encoding of copies.encodings) {
        const finding = eitherOrder(copies, encoding, one, other, third);
        if (finding !== undefined) return finding;
      }
    }
    return undefined;
  },
};

function mergeEachOther(copies: ReplicaCopies, one: number, other: number): LawViolation | undefined {
  if (!copies.isSettled(one) || !copies.isSettled(other)) return undefined;
  const message = copies.full(copies.original(other));
  const left = copies.copyAfter(one, message);
  const right = left && copies.copyAfter(other, copies.full(copies.original(one)));
  if (left === undefined || right === undefined) return undefined;
  const [a, b] = [copies.ids[one]!, copies.ids[other]!];
  const finding = difference(left, right, { right: `${a} merged with ${b}`, wrong: `${b} merged with ${a}` });
  if (finding === undefined) copies.giveBack(one, left, message);
  return finding && { region: other, ...finding };
}

function eitherOrder(
  copies: ReplicaCopies,
  encoding: string,
  one: number,
  other: number,
  third: number,
): LawViolation | undefined {
  if (![one, other, third].every((region) => copies.isSettled(region))) return undefined;
  const first = copies.message(encoding, one, third);
  const second = copies.message(encoding, other, third);
  const left = copies.copyAfter(third, first);
  const right = left && copies.copyAfter(third, second);
  if (left === undefined || right === undefined || !take(left, second) || !take(right, first)) return undefined;
  const [a, b, c] = [copies.ids[one], copies.ids[other], copies.ids[third]];
  const finding = difference(left, right, { right: `${c} with ${a}, then ${b}`, wrong: `${c} with ${b}, then ${a}` });
  return finding && { region: third, ...finding };
}

const notAssociative: LawOracle = {
  name: "NOT-ASSOCIATIVE",
  title: "the grouping of merges makes a difference",
  fix: "Let a merge depend on the two states alone, and never on the order in which they came.",
  tier: "deep",
  summary: "Merging a with b, then c, ends differently than merging a with what b and c made together",
  judge(copies) {
    for (const [one, other, third] of copies.triples()) {
      if (![one, other, third].every((region) => copies.isSettled(region))) continue;
      const [b, c] = [copies.full(copies.original(other)), copies.full(copies.original(third))];
      const stepwise = copies.copyAfter(one, b);
      if (stepwise === undefined || !take(stepwise, c)) continue;
      const together = copies.copyAfter(other, c);
      if (together === undefined) continue;
      const grouped = copies.copy(one);
      if (!take(grouped, copies.full(together))) continue;
      const [x, y, z] = [copies.ids[one], copies.ids[other], copies.ids[third]];
      const finding = difference(stepwise, grouped, { right: `(${x} + ${y}) + ${z}`, wrong: `${x} + (${y} + ${z})` });
      if (finding !== undefined) return { region: one, ...finding };
    }
    return undefined;
  },
};

/** Delivers messages to a replica. False: a message is missing or refused, so the law cannot be checked. */
function take(replica: Replica, ...messages: readonly unknown[]): boolean {
  return messages.every((message) => message !== undefined && replica.receive(message) === undefined);
}

/** Compares two replicas that should be equal: first their values, then their states if the adapter has `state`. */
function difference(right: Replica, wrong: Replica, ways: { right: string; wrong: string }): Violation | undefined {
  return (
    differs(ways, "shows", right.value(), wrong.value()) ??
    differs(ways, "has the state", right.state?.(), wrong.state?.())
  );
}

function differs(ways: { right: string; wrong: string }, verb: string, right: unknown, wrong: unknown) {
  if (right === wrong || same(right, wrong)) return undefined;
  return {
    expected: `${ways.right} ${verb} ${show(right)}`,
    actual: `${ways.wrong} ${verb} ${show(wrong)}`,
    about: differentField(right, wrong),
  };
}

export const LAW_ORACLES: readonly LawOracle[] = [liveReload, deltaFull, notIdempotent, notCommutative, notAssociative];

const diverged: EndOracle = {
  name: "DIVERGED",
  title: "replicas that exchanged everything show different values",
  fix: "Look for a message that is ignored, or for a decision that depends on the order of the messages or on something that only one replica has.",
  tier: "end",
  summary: "After the final exchange two replicas show different values",
  judge({ moment, replicas }) {
    if (moment !== "after the exchange") return undefined;
    const [first, ...others] = replicas;
    const other = others.find(({ value }) => !same(first!.value, value));
    if (other === undefined) return undefined;
    return {
      expected: `${other.id} shows what ${first!.id} shows: ${show(first!.value)}`,
      actual: show(other.value),
      about: differentField(first!.value, other.value),
    };
  },
};

const noQuiescence: EndOracle = {
  name: "NO-QUIESCENCE",
  title: "replicas in sync differ, or never come to rest",
  fix: "Let a message change nothing if its receiver has everything in it.",
  fixOf: ({ expected }) =>
    expected.includes("version()")
      ? "Let version() change with everything that changes what a replica holds."
      : undefined,
  tier: "end",
  summary:
    "Two replicas are in sync by version and show different values, or a second exchange of the same still changes something",
  judge: (facts) => (facts.moment === "after the second round" ? changedAgain(facts) : differentInSync(facts)),
};

function differentInSync({ replicas }: EndFacts): Violation | undefined {
  for (const [index, one] of replicas.entries()) {
    if (one.version === undefined) continue;
    for (const other of replicas.slice(index + 1)) {
      if (!same(one.version, other.version) || same(one.value, other.value)) continue;
      return {
        expected: `${other.id} shows what ${one.id} shows, because version() is ${show(one.version)} at both: ${show(one.value)}`,
        actual: show(other.value),
        about: differentField(one.value, other.value),
      };
    }
  }
  return undefined;
}

function changedAgain({ replicas }: EndFacts): Violation | undefined {
  for (const { id, value, valueBefore, state, stateBefore } of replicas) {
    if (value !== valueBefore && !same(value, valueBefore)) {
      return {
        expected: `${id} still shows ${show(valueBefore)} after a second exchange of the same`,
        actual: show(value),
        about: differentField(valueBefore, value),
      };
    }
    if (state !== stateBefore && !same(state, stateBefore)) {
      return {
        expected: `${id} keeps its state in a second exchange of the same: ${show(stateBefore)}`,
        actual: show(state),
      };
    }
  }
  return undefined;
}

const growth: EndOracle = {
  name: "GROWTH",
  title: "garbage is never collected",
  fix: "Drop a tombstone as soon as every region has confirmed that it saw the removal.",
  tier: "deep",
  summary: "Tombstones are left after a collection when every region has seen everything",
  judge({ moment, replicas }) {
    if (moment !== "after the collection") return undefined;
    const full = replicas.find(({ tombstones }) => tombstones !== undefined && tombstones > 0);
    if (full === undefined) return undefined;
    return {
      expected: `no tombstones at ${full.id} after a collection with a cut that covers everything`,
      actual: `${full.tombstones}`,
    };
  },
};

export const END_ORACLES: readonly EndOracle[] = [diverged, noQuiescence, growth];
