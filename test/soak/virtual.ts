import { availableParallelism } from "node:os";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { execa } from "execa";
import { prepareLockForSearch } from "../../harness/commands/explore/explore.ts";
import { findMatrixLocks } from "../../harness/commands/workloads.ts";
import type { Schedule } from "../../harness/lock/explore/schedule.ts";
import { SHORT_RUN_V8_FLAGS } from "../../harness/simulation/process/simulation-process.ts";
import { bundleProgram } from "../bundle.ts";

const SCHEDULES_EACH = 25_000;

/** The result that play-schedules.ts prints for one batch of schedules. */
export interface PlayedPart {
  played: number;
  found: { tag: string; message: string; schedule: Schedule }[];
  /** A hash of all events, including their times. */
  hash: string;
}

/**
 * Tests a correct lock in virtual time, and prints every finding. There must be none. With `--twice`, each schedule
 * also runs in a second process and must produce the same events. `--node` selects a different Node executable for the
 * second process.
 */
export async function soakVirtual(args: string[]): Promise<number> {
  const { values } = parseArgs({
    args,
    options: {
      lock: { type: "string", default: "set-nx-renewing" },
      schedules: { type: "string", default: "60000" },
      seed: { type: "string", default: "1" },
      node: { type: "string", default: process.execPath },
      twice: { type: "boolean", default: false },
    },
  });
  const program = await bundleProgram("test/soak/programs/play-schedules.ts");
  const [lock] = await findMatrixLocks([values.lock], process.cwd());
  const subject = JSON.stringify(await prepareLockForSearch(lock!));
  const tally = { played: 0, found: 0, different: 0 };
  const count = Number(values.schedules);
  const parts = Array.from({ length: Math.ceil(count / SCHEDULES_EACH) }, (_, index) => ({
    subject,
    seed: Number(values.seed) + index,
    count: Math.min(SCHEDULES_EACH, count - index * SCHEDULES_EACH),
  }));
  const nodes = values.twice ? [process.execPath, values.node] : [process.execPath];
  const startedMs = Date.now();
  const work = async () => {
    for (let part = parts.shift(); part; part = parts.shift()) {
      const runs = await Promise.all(nodes.map((node) => play(program, part, node, values.twice)));
      const [first = [], second = first] = runs;
      for (const [index, { played, found, hash }] of first.entries()) {
        tally.played += played;
        tally.found += found.length;
        for (const one of found)
          console.log(`${values.lock}: ${one.tag}: ${one.message}\n  ${JSON.stringify(one.schedule)}`);
        if (second[index]?.hash === hash) continue;
        tally.different += 1;
        console.log(`${values.lock}, seed ${part.seed}: part ${index + 1} gave other events in another process`);
      }
      console.log(`${tally.played} schedules, ${tally.found} findings, ${tally.different} parts with other events`);
    }
  };
  await Promise.all(Array.from({ length: Math.max(1, Math.floor(availableParallelism() / nodes.length)) }, work));
  console.log(`${((Date.now() - startedMs) / 60_000).toFixed(1)} min`);
  return tally.found + tally.different > 0 ? 1 : 0;
}

async function play(
  program: string,
  { subject, seed, count }: { subject: string; seed: number; count: number },
  node: string,
  hashes: boolean,
): Promise<PlayedPart[]> {
  const run = execa(node, [...SHORT_RUN_V8_FLAGS, program, subject, String(seed), String(count), String(hashes)], {
    buffer: false,
    stderr: "inherit",
  });
  const parts: PlayedPart[] = [];
  for await (const line of createInterface({ input: run.stdout })) parts.push(JSON.parse(line) as PlayedPart);
  await run;
  return parts;
}
