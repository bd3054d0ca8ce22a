// The counterpart of contestant.ts for a Yjs application. The bare loop is a hand-written version of the same steps,
// final exchange and checks, and runs in real time.
import { isDeepStrictEqual } from "node:util";
import type { Doc } from "yjs";
import type { Picker } from "../../../harness/contracts/replicas.ts";
import { loadAdapter } from "../../../harness/converge/adapter/load-adapter.ts";
import { profileApplication } from "../../../harness/converge/replicas/profile.ts";
import { listEventKinds } from "../../../harness/converge/replicas/step-generator.ts";
import { StepLog } from "../../../harness/converge/replicas/step-log.ts";
import { POOL_COUNT } from "../../../harness/converge/schedule/key-pool.ts";
import { Generator } from "../../../harness/converge/schedule/schedule.ts";
import type { RecordedStep } from "../../../harness/converge/world/recorded-steps.ts";
import { REGION_IDS } from "../../../harness/converge/world/region.ts";
import type { PreparedAdapter } from "../../../harness/converge/world/replica.ts";
import { Runner } from "../../../harness/converge/world/runner.ts";
import type { Batch } from "./contestant.ts";

/** The number of schedules, which both contestants run repeatedly. */
const SCHEDULES = 200;
const [path = "", contestant, events] = process.argv.slice(2);
const isBare = contestant === "bare loop";
const maxEvents = Number(events);
const adapter = (await loadAdapter({ name: "board", path }, !isBare)) as PreparedAdapter;
const application = adapter.application!;
application.profile = await profileApplication(adapter, undefined);
// The bare loop runs outside any replica, so it uses the definition that Node has loaded once.
const { definition, transfer } = application.withSharedModules ?? application;
const runner = new Runner(adapter, { regions: 3, maxEvents });
const generator = new Generator({
  seed: 1,
  minEvents: maxEvents,
  maxEvents,
  pools: POOL_COUNT,
  kinds: listEventKinds(application),
  regions: [3],
});
const recordings: RecordedStep[][] = [];
for (let index = 0; isBare && index < SCHEDULES; index++) {
  recordings.push([]);
  await runner.run(generator.generate(index), false, { stepLog: new StepLog(), recorded: recordings[index]! });
}

process.on("message", async ({ first, count }: Batch) => {
  const start = process.cpuUsage();
  for (let index = first; index < first + count; index++) {
    const hasFailed = isBare
      ? !runBare(recordings[index % SCHEDULES]!)
      : await runner.run(generator.generate(index % SCHEDULES), false);
    if (hasFailed) throw new Error(`Schedule ${index} failed in a benchmark`);
  }
  const { user, system } = process.cpuUsage(start);
  process.send!(user + system);
});
process.send!("ready");

function runBare(steps: readonly RecordedStep[]): boolean {
  const create = () => definition.create(undefined as never) as Doc;
  const docs = [create(), create(), create()];
  const find = (region: string) => docs[REGION_IDS.indexOf(region)]!;
  const check = (doc: Doc) => definition.check!(definition.view(doc));
  const send = (from: Doc, to: Doc) => {
    const update = transfer!.read(from, transfer!.version!(to));
    return () => {
      transfer!.merge(to, update);
      check(to);
    };
  };
  const sent = new Map<number, () => void>();
  const flying = new Set<number>();
  function syncToRest(): void {
    for (const id of flying) sent.get(id)!();
    flying.clear();
    for (let before: unknown, views = docs.map(definition.view); !isDeepStrictEqual(before, views);) {
      for (const deliver of docs.flatMap((from) => docs.filter((to) => to !== from).map((to) => send(from, to))))
        deliver();
      [before, views] = [views, docs.map(definition.view)];
    }
  }
  for (const step of steps) {
    if (step.event === "action" && step.picks.length > 0) {
      let at = 0;
      const pick = (items: unknown[]) => items[step.picks[at++]!.index! % items.length];
      pick.fresh = () => step.picks[at++]!.fresh;
      definition.actions[step.name]!(find(step.region), pick as unknown as Picker);
      check(find(step.region));
    } else if (step.event === "sync") {
      sent.set(step.id, send(find(step.region), find(step.to)));
      if (step.deliveries > 0) sent.get(step.id)!();
      else flying.add(step.id);
    } else if (step.event === "rest") syncToRest();
    else if ("sentIn" in step) {
      flying.delete(step.sentIn);
      // The messages that `syncToRest` sends are not stored, so the bare loop skips a step that duplicates one of them.
      if (step.event !== "drop") sent.get(step.sentIn)?.();
    }
  }
  syncToRest();
  const joiner = create();
  send(docs[0]!, joiner)();
  const joined = definition.view(joiner);
  return docs.every((doc) => isDeepStrictEqual(definition.view(doc), joined));
}
