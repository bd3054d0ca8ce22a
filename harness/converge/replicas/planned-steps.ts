// Scripts the first steps of schedules that target clock skew or long offline periods, which random steps would rarely
// test.
import type { Random } from "../../core/random-stream.ts";
import type { RecordedStep } from "../world/recorded-steps.ts";
import { REGION_IDS } from "../world/region.ts";
import { ABSENCE_CHOICES_MS } from "./absence-length.ts";
import type { DeviceCluster } from "./devices.ts";
import { type AppStep, DELIVER_ALL_MESSAGES, makeFullSyncStep } from "./steps.ts";

/**
 * Who writes while one replica is offline: an online replica, the offline one, or both. Most choices limit concurrency,
 * so that the result can be compared with the sequential baseline. Only that comparison detects a deleted row that
 * reappears on all replicas.
 */
const WRITER_CHOICES = ["online", "online", "absent", "each once", "both", "both"] as const;

/**
 * Scripts a schedule in which one replica stays offline for a long time. Shared data is written and synced first.
 * Further writes follow at the start and at the end of the offline period.
 */
export function planAbsence({ replicas, application, world }: DeviceCluster, random: Random): AppStep[] {
  const draw = <Item>(items: readonly Item[]): Item => items[random.below(items.length)]!;
  const regions = replicas.map(({ index }) => REGION_IDS[index]!);
  const absent = draw(regions);
  const others = regions.filter((region) => region !== absent);
  const online = others.length > 0 ? draw(others) : absent;
  const writers = draw(WRITER_CHOICES);
  const steps: AppStep[] = [];
  const nextId = () => steps.length + 1;
  // Most applications define the action that creates data first. The setup favours it, so that the other actions find
  // data to change or delete.
  const { actions } = application;
  const creating = draw([actions[0]!, draw(actions)]);
  const setupActions = draw([actions, [creating], [creating]]);
  const laterActions = [...actions, ...actions.filter((name) => name !== creating)];
  const write = (region: string, times: number, names: readonly string[] = laterActions) => {
    for (let left = times; left > 0; left--) {
      const name = draw(names);
      steps.push({ event: "action", id: nextId(), region, name, seed: random.below(2 ** 25), picks: [] });
    }
  };
  const writeApart = (timesChoices: readonly number[]) => {
    if (writers !== "absent") write(online, draw(timesChoices));
    if (writers !== "online") write(absent, draw(timesChoices));
  };

  if (application.profile?.initialData) steps.push(makeFullSyncStep(nextId()));
  for (const region of draw([[online], [absent], [online, absent]])) {
    write(region, draw([1, 2, 3]), setupActions);
    steps.push(makeFullSyncStep(nextId()));
  }
  writeApart(writers === "each once" ? [1] : [1, 1, 2, 3]);
  steps.push({ event: "absence", id: nextId(), region: absent, ms: draw(ABSENCE_CHOICES_MS) });
  if (writers !== "each once") writeApart([0, 0, 1, 2]);
  const [region, peer] = random.below(2) === 0 ? [online, absent] : [absent, online];
  const to = world.hasServer ? REGION_IDS[0]! : peer;
  steps.push({ event: "sync", id: nextId(), region, to, deliveries: draw([1, DELIVER_ALL_MESSAGES]) });
  return steps;
}

export const CLOCK_LAG_CHOICES_MS = [50, 1_000, 30_000, 3_600_000];

/**
 * Scripts a schedule in which a replica with a lagging clock receives a write, and then overwrites the same item. It
 * runs the same action with the same random arguments.
 */
export function planLaggingOverwrite({ replicas, application }: DeviceCluster, random: Random): RecordedStep[] {
  const draw = <Item>(items: readonly Item[]): Item => items[random.below(items.length)]!;
  const first = random.below(replicas.length);
  const writer = REGION_IDS[replicas[first]!.index]!;
  const lagging = REGION_IDS[replicas[(first + 1) % replicas.length]!.index]!;
  const action = { event: "action" as const, name: draw(application.actions), seed: random.below(2 ** 25), picks: [] };
  const steps: RecordedStep[] = [
    { ...action, id: 1, region: writer, name: application.actions[0]! },
    { ...action, id: 2, region: writer },
    makeFullSyncStep(3),
    { ...action, id: 4, region: lagging },
  ];
  return steps.toSpliced(draw([2, 3]), 0, { event: "clock", region: lagging, ms: -draw(CLOCK_LAG_CHOICES_MS) });
}
