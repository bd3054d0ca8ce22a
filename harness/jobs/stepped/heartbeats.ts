// Removes heartbeats from a recorded job. A crash after a heartbeat is the same as a crash before it. This module does
// no I/O.

import { keyPattern } from "../../redis/commands.ts";
import { hasRole } from "../../service/queues/queues.ts";
import type { RecoveryChecker } from "./judge.ts";
import { type CrashState, findDequeue, type JobRecording } from "./record.ts";
import { listChangedData } from "./snapshot.ts";

/**
 * Whether a step has all writes of another, and more. Timing decides whether a heartbeat shares a step with one of the
 * job's writes.
 */
const includesWrites = ({ writeKinds: all = [] }: CrashState, { writeKinds: some = [] }: CrashState): boolean =>
  some.length > 0 && all.length > some.length && some.every((kind) => all.includes(kind));

/**
 * A heartbeat is a write that the workers also send without a job, and that only refreshes values which are not
 * compared.
 */
export function removeHeartbeats(recording: JobRecording, judge: RecoveryChecker): void {
  const { empty, queued, states, library } = recording;
  const dequeue = findDequeue(recording);
  const produced = listChangedData(empty, queued);
  const jobSteps = states.filter((state) => state === dequeue || !state.isBackground);
  const listJobPlaces = (candidate: CrashState) => [
    ...produced,
    ...jobSteps.flatMap((state) => (includesWrites(state, candidate) ? [] : state.changed)),
  ];
  const heartbeats = states.filter((state, index) => {
    const before = states[index - 1]?.snapshot;
    if (!before || state === dequeue) return false;
    const isRegistration = state.changed.every(
      (place) => library?.owns(place) && hasRole("noJobs", place) && !produced.includes(place),
    );
    if (isRegistration && dequeue && index < states.indexOf(dequeue)) return true;
    const isApart = state.isBackground && !state.changed.some((place) => listJobPlaces(state).includes(place));
    const isRefresh = state.isPeriodic || (isApart && before.keys.size === state.snapshot.keys.size);
    return isRefresh && judge.differsOnlyInNoise(before, state.snapshot);
  });
  const steps: CrashState[] = [];
  for (const state of states)
    if (heartbeats.includes(state)) steps.at(-1)!.effectsAfter = state.effectsAfter;
    else steps.push(state);
  for (const heartbeat of heartbeats) {
    const jobPlaces = listJobPlaces(heartbeat);
    for (const step of steps.filter((one) => includesWrites(one, heartbeat))) {
      const changed = step.changed.filter((place) => jobPlaces.includes(place) || !heartbeat.changed.includes(place));
      if (changed.length > 0) step.changed = changed;
      step.writeKinds = step.writeKinds!.filter((kind) => !heartbeat.writeKinds?.includes(kind));
    }
  }
  const listPlaces = (some: readonly CrashState[]) => some.flatMap(({ changed }) => changed.map(keyPattern));
  recording.states = steps;
  recording.heartbeatPlaces = listPlaces(heartbeats).filter((place) => !listPlaces(steps).includes(place));
  recording.sampledCommands = recording.sampledCommands.filter((one) => steps.some(({ command }) => command === one));
}
