// Runs random schedules of `harness explore` sequentially: node play-schedules.mjs SUBJECT SEED COUNT HASHES. Prints a
// line for each batch, with the number of schedules, their findings, and a hash of all events.
import { createHash } from "node:crypto";
import type { LockUnderSearch } from "../../../harness/lock/explore/play.ts";
import { prepareThread } from "../../../harness/simulation/node/replace-globals.ts";
import type { PlayedPart } from "../virtual.ts";

await prepareThread();
const { createSchedulePlayer } = await import("../../../harness/lock/explore/play.ts");
const { drawRandomSchedule } = await import("../../../harness/lock/explore/random-schedules.ts");
const { randomStream } = await import("../../../harness/core/random-stream.ts");
const { findingTag } = await import("../../../harness/results/causes.ts");

const PART = 250;
const [json = "", seed, count, hashes] = process.argv.slice(2);
const subject: LockUnderSearch = JSON.parse(json);
const play = createSchedulePlayer(subject);
let part: PlayedPart = { played: 0, found: [], hash: "" };
let hash = createHash("sha256");
for (let draw = 1, left = Number(count); left > 0; draw++) {
  const schedule = drawRandomSchedule(randomStream(Number(seed), "schedule", draw), {
    ...subject.lock,
    commands: ["SET", "EVAL"],
  });
  const played = await play(schedule);
  if (!played) continue;
  left -= 1;
  part.played += 1;
  if (hashes === "true") hash.update(JSON.stringify(played.round.index.armRound.events));
  if (played.checkError) part.found.push({ tag: "error", message: played.checkError, schedule });
  for (const finding of played.findings) {
    if (!finding.inherent) part.found.push({ tag: findingTag(finding), message: finding.message, schedule });
  }
  if (left % PART !== 0) continue;
  process.stdout.write(`${JSON.stringify({ ...part, hash: hash.digest("hex") })}\n`);
  part = { played: 0, found: [], hash: "" };
  hash = createHash("sha256");
}
