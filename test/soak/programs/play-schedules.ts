// Plays the schedules of `harness explore` one after the other: node play-schedules.mjs LOCK SEED COUNT. Prints a line for each part:
// how many were played, what they found, and a hash of all events.
import { createHash } from "node:crypto";
import { prepareThread } from "../../../harness/simulation/replace-globals.ts";
import type { PlayedPart } from "../virtual.ts";

await prepareThread();
const { findMatrixLocks } = await import("../../../harness/cli/workloads.ts");
const { subjectOf } = await import("../../../harness/cli/commands/explore.ts");
const { createPlayer } = await import("../../../harness/simulation/explore/play.ts");
const { drawSchedule } = await import("../../../harness/simulation/explore/strategies.ts");
const { randomStream } = await import("../../../harness/core/random-stream.ts");
const { tagOf } = await import("../../../harness/results/causes.ts");

const PART = 250;
const [name = "", seed, count] = process.argv.slice(2);
const [lock] = await findMatrixLocks([name], ".");
const subject = await subjectOf(lock!);
const play = createPlayer(subject);
let part: PlayedPart = { played: 0, found: [], hash: "" };
let hash = createHash("sha256");
for (let draw = 1; draw <= Number(count); draw++) {
  const schedule = drawSchedule(randomStream(Number(seed), "schedule", draw), subject.lock);
  const played = await play(schedule);
  if (played) {
    part.played += 1;
    hash.update(JSON.stringify(played.round.events));
    for (const finding of played.findings) {
      if (!finding.inherent) part.found.push({ tag: tagOf(finding), message: finding.message, schedule });
    }
  }
  if (draw % PART !== 0 && draw !== Number(count)) continue;
  process.stdout.write(`${JSON.stringify({ ...part, hash: hash.digest("hex") })}\n`);
  part = { played: 0, found: [], hash: "" };
  hash = createHash("sha256");
}
