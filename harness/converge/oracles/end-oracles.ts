import { type Task, wait } from "../task.ts";
import { differentField, same, show, showBeside } from "../values.ts";
import type { PreparedReplica } from "../world/replica.ts";
import type { EndFacts, EndOracle, EndViolation, LawViolation, Violation } from "./oracle.ts";
import type { LawOracle, ReplicaCopies } from "./replica-copies.ts";

const liveReload: LawOracle = {
  name: "LIVE-RELOAD",
  title: "a replica differs after it was saved and loaded",
  tier: "deep",
  summary: "A replica's value or state changes when it is saved and loaded",
  *judge(copies) {
    for (const region of copies.ids.keys()) {
      const finding = yield* reloadRegion(copies, region);
      if (finding !== undefined) return finding;
    }
    return undefined;
  },
};

/**
 * Checks that saving and reloading one region's replica preserves its value and state. With `--oracles all`, this runs
 * after every step.
 */
export function* reloadRegion(copies: ReplicaCopies, region: number): Task<LawViolation | undefined> {
  if (!copies.savesAll(region)) return undefined;
  const id = copies.ids[region]!;
  const reloaded = yield* copies.reload(region);
  const finding = difference(copies.original(region), reloaded, { right: id, wrong: `${id}, saved and loaded,` });
  copies.giveBack(region, reloaded);
  return finding && { region, ...finding };
}

const deltaFull: LawOracle = {
  name: "DELTA-FULL",
  title: "the result depends on how the operations are encoded",
  tier: "deep",
  summary:
    "Two copies of a replica differ after receiving the same operations in different encodings, such as deltas and full state",
  *judge(copies) {
    for (const [from, to] of copies.pairs()) {
      if (!copies.isSettled(from) || !copies.isSettled(to)) continue;
      const finding = yield* judgePair(copies, from, to);
      if (finding !== undefined) return finding;
    }
    return undefined;
  },
};

function* judgePair(copies: ReplicaCopies, from: number, to: number): Task<LawViolation | undefined> {
  const way = (encoding: string) =>
    `${copies.ids[to]}, after receiving its missing changes from ${copies.ids[from]} as ${encoding},`;
  let first: { replica: PreparedReplica; encoding: string; message: unknown } | undefined;
  for (const [encoding, message] of yield* messages(copies, from, to)) {
    const replica = yield* copies.copy(to);
    const refusal = yield* wait(replica.receive(message));
    if (refusal !== undefined) {
      return {
        region: to,
        expected: `${way(encoding)} accepts the message, because its dependencies have arrived`,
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

/**
 * Exports the changes that region `to` lacks from region `from`, in each encoding, both directly and after a codec
 * round trip.
 */
function* messages(copies: ReplicaCopies, from: number, to: number): Task<(readonly [string, unknown])[]> {
  const made: (readonly [string, unknown])[] = [];
  for (const encoding of copies.encodings) {
    const message = yield* copies.message(encoding, from, to);
    if (message === undefined) continue;
    made.push([encoding, message]);
    const decoded = yield* copies.throughCodec(message);
    if (decoded !== undefined) made.push([`${encoding} through the codec`, decoded]);
  }
  return made;
}

const notIdempotent: LawOracle = {
  name: "NOT-IDEMPOTENT",
  title: "a duplicate message changes the replica",
  tier: "deep",
  summary: "Merging is not idempotent: a replica changes when it receives a duplicate message or its own state",
  *judge(copies) {
    for (const region of copies.regions()) {
      const finding = yield* again(
        yield* copies.copy(region),
        yield* copies.full(copies.original(region)),
        `${copies.ids[region]}, given its own state,`,
      );
      if (finding !== undefined) return { region, ...finding };
    }
    if (!copies.survivesDuplicates) return undefined;
    for (const [from, to] of copies.pairs()) {
      if (!copies.isSettled(from) || !copies.isSettled(to)) continue;
      for (const encoding of copies.encodings) {
        const message = yield* copies.message(encoding, from, to);
        const copy = yield* copies.copyAfter(to, message);
        if (copy === undefined) continue;
        const way = `${copies.ids[to]}, after receiving the same ${encoding} from ${copies.ids[from]} again,`;
        const finding = yield* again(copy, message, way);
        if (finding !== undefined) return { region: to, ...finding };
      }
    }
    return undefined;
  },
};

function* again(
  replica: PreparedReplica,
  message: unknown,
  way: string,
): Task<Omit<LawViolation, "region"> | undefined> {
  const value = replica.value();
  const state = replica.state?.();
  if (!(yield* tryReceive(replica, message))) return undefined;
  const [newValue, newState] = [replica.value(), replica.state?.()];
  if (value !== newValue && !same(value, newValue)) {
    const about = differentField(value, newValue);
    return {
      expected: `${way} still shows ${showBeside(value, newValue)}`,
      actual: showBeside(newValue, value),
      about,
    };
  }
  if (state !== newState && !same(state, newState)) {
    return { expected: `${way} keeps the state ${showBeside(state, newState)}`, actual: showBeside(newState, state) };
  }
  return undefined;
}

const notCommutative: LawOracle = {
  name: "NOT-COMMUTATIVE",
  title: "the order of merges makes a difference",
  tier: "deep",
  summary: "Merging is not commutative: merging two states in different orders gives different results",
  *judge(copies) {
    for (const [one, other] of copies.pairs()) {
      const finding = yield* mergeEachOther(copies, one, other);
      if (finding !== undefined) return finding;
    }
    for (const [one, other, third] of copies.triples()) {
      for (const encoding of copies.encodings) {
        const finding = yield* eitherOrder(copies, encoding, one, other, third);
        if (finding !== undefined) return finding;
      }
    }
    return undefined;
  },
};

function* mergeEachOther(copies: ReplicaCopies, one: number, other: number): Task<LawViolation | undefined> {
  if (!copies.isSettled(one) || !copies.isSettled(other)) return undefined;
  const message = yield* copies.full(copies.original(other));
  const left = yield* copies.copyAfter(one, message);
  const right = left && (yield* copies.copyAfter(other, yield* copies.full(copies.original(one))));
  if (left === undefined || right === undefined) return undefined;
  const [a, b] = [copies.ids[one]!, copies.ids[other]!];
  const finding = difference(left, right, { right: `${a} merged with ${b}`, wrong: `${b} merged with ${a}` });
  if (finding === undefined) copies.giveBack(one, left, message);
  return finding && !(yield* convergesAfterMerge(copies, left, right)) ? { region: other, ...finding } : undefined;
}

function* eitherOrder(
  copies: ReplicaCopies,
  encoding: string,
  one: number,
  other: number,
  third: number,
): Task<LawViolation | undefined> {
  if (![one, other, third].every((region) => copies.isSettled(region))) return undefined;
  const first = yield* copies.message(encoding, one, third);
  const second = yield* copies.message(encoding, other, third);
  const left = yield* copies.copyAfter(third, first);
  const right = left && (yield* copies.copyAfter(third, second));
  if (
    left === undefined ||
    right === undefined ||
    !(yield* tryReceive(left, second)) ||
    !(yield* tryReceive(right, first))
  )
    return undefined;
  const [a, b, c] = [copies.ids[one], copies.ids[other], copies.ids[third]];
  const finding = difference(left, right, { right: `${c} with ${a}, then ${b}`, wrong: `${c} with ${b}, then ${a}` });
  return finding && !(yield* convergesAfterMerge(copies, left, right)) ? { region: third, ...finding } : undefined;
}

const notAssociative: LawOracle = {
  name: "NOT-ASSOCIATIVE",
  title: "the grouping of merges makes a difference",
  tier: "deep",
  summary: "Merging is not associative: merge(merge(a, b), c) differs from merge(a, merge(b, c))",
  *judge(copies) {
    for (const [one, other, third] of copies.triples()) {
      if (![one, other, third].every((region) => copies.isSettled(region))) continue;
      const [b, c] = [yield* copies.full(copies.original(other)), yield* copies.full(copies.original(third))];
      const stepwise = yield* copies.copyAfter(one, b);
      if (stepwise === undefined || !(yield* tryReceive(stepwise, c))) continue;
      const together = yield* copies.copyAfter(other, c);
      if (together === undefined) continue;
      const grouped = yield* copies.copy(one);
      if (!(yield* tryReceive(grouped, yield* copies.full(together)))) continue;
      const [x, y, z] = [copies.ids[one], copies.ids[other], copies.ids[third]];
      const finding = difference(stepwise, grouped, { right: `(${x} + ${y}) + ${z}`, wrong: `${x} + (${y} + ${z})` });
      if (finding && !(yield* convergesAfterMerge(copies, stepwise, grouped))) return { region: one, ...finding };
    }
    return undefined;
  },
};

/**
 * Whether two differing replicas converge after merging each other's state. A merge may itself write, as when it
 * deletes a conflict's loser, so a temporary difference is allowed. CRDTs that expose `state()` get no such allowance.
 */
function* convergesAfterMerge(copies: ReplicaCopies, one: PreparedReplica, other: PreparedReplica): Task<boolean> {
  if (one.state !== undefined) return false;
  const [ofOne, ofOther] = [yield* copies.full(one), yield* copies.full(other)];
  return (yield* tryReceive(one, ofOther)) && (yield* tryReceive(other, ofOne)) && same(one.value(), other.value());
}

/**
 * Delivers a message to a replica. Returns false if the message is undefined or rejected, in which case the caller
 * skips its check.
 */
function* tryReceive(replica: PreparedReplica, message: unknown): Task<boolean> {
  return message !== undefined && (yield* wait(replica.receive(message))) === undefined;
}

/** Compares two replicas that should be equal: first their values, then their states if the adapter has `state`. */
function difference(
  right: PreparedReplica,
  wrong: PreparedReplica,
  ways: { right: string; wrong: string },
): Violation | undefined {
  return (
    differs(ways, "shows", right.value(), wrong.value()) ??
    differs(ways, "has the state", right.state?.(), wrong.state?.())
  );
}

function differs(ways: { right: string; wrong: string }, verb: string, right: unknown, wrong: unknown) {
  if (right === wrong || same(right, wrong)) return undefined;
  return {
    expected: `${ways.right} ${verb} ${showBeside(right, wrong)}`,
    actual: `${ways.wrong} ${verb} ${showBeside(wrong, right)}`,
    about: differentField(right, wrong),
  };
}

export const LAW_ORACLES: readonly LawOracle[] = [liveReload, deltaFull, notIdempotent, notCommutative, notAssociative];

const diverged: EndOracle = {
  name: "DIVERGED",
  title: "replicas that exchanged everything show different values",
  tier: "end",
  summary: "After the final exchange, two replicas show different values",
  judge({ moment, replicas }) {
    if (moment !== "after the exchange") return undefined;
    const agreeing = replicas.map((one) => replicas.filter(({ value }) => same(one.value, value)).length);
    const comparedWith = agreeing.indexOf(Math.max(...agreeing));
    const usual = replicas[comparedWith]!;
    const region = replicas.findIndex(({ value }) => !same(usual.value, value));
    const other = replicas[region];
    if (other === undefined) return undefined;
    return {
      region,
      comparedWith,
      expected: `${other.id} shows what ${usual.id} shows: ${showBeside(usual.value, other.value)}`,
      actual: showBeside(other.value, usual.value),
      about: differentField(usual.value, other.value),
    };
  },
};

const noQuiescence: EndOracle = {
  name: "NO-QUIESCENCE",
  title: "synced replicas differ, or never stop changing",
  tier: "end",
  summary: "Two replicas have the same version but different values, or repeating a sync still changes a replica",
  judge: (facts) => (facts.moment === "after the second round" ? changedAgain(facts) : differentInSync(facts)),
};

function differentInSync({ replicas }: EndFacts): EndViolation | undefined {
  for (const [index, one] of replicas.entries()) {
    if (one.version === undefined) continue;
    for (const other of replicas.slice(index + 1)) {
      if (!same(one.version, other.version) || same(one.value, other.value)) continue;
      return {
        region: replicas.indexOf(other),
        comparedWith: index,
        expected: `${other.id} shows what ${one.id} shows, because version() is ${show(one.version)} at both: ${showBeside(one.value, other.value)}`,
        actual: showBeside(other.value, one.value),
        about: differentField(one.value, other.value),
      };
    }
  }
  return undefined;
}

function changedAgain({ replicas }: EndFacts): EndViolation | undefined {
  for (const [region, { id, value, valueBefore, state, stateBefore }] of replicas.entries()) {
    if (value !== valueBefore && !same(value, valueBefore)) {
      return {
        region,
        expected: `${id} still shows ${showBeside(valueBefore, value)} after a repeated sync`,
        actual: showBeside(value, valueBefore),
        about: differentField(valueBefore, value),
      };
    }
    if (state !== stateBefore && !same(state, stateBefore)) {
      return {
        region,
        expected: `${id} keeps its state after a repeated sync: ${showBeside(stateBefore, state)}`,
        actual: showBeside(state, stateBefore),
      };
    }
  }
  return undefined;
}

const growth: EndOracle = {
  name: "GROWTH",
  title: "garbage is never collected",
  tier: "deep",
  summary: "Tombstones remain after garbage collection, although every region has seen every operation",
  judge({ moment, replicas }) {
    if (moment !== "after the collection") return undefined;
    const full = replicas.find(({ tombstones }) => tombstones !== undefined && tombstones > 0);
    if (full === undefined) return undefined;
    return {
      region: replicas.indexOf(full),
      expected: `no tombstones at ${full.id} after a garbage collection that covers all operations`,
      actual: `${full.tombstones}`,
    };
  },
};

export const END_ORACLES: readonly EndOracle[] = [diverged, noQuiescence, growth];
