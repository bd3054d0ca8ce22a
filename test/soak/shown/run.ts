// npm run faults:shown [-- FAULT...]: runs a demonstration of every fault, and prints its observed effect.
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { execa } from "execa";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { lockResultSchema } from "../../../harness/results/lock-schema.ts";
import { commandOf, demonstrations } from "./demonstrations.ts";
import { whatWasSeen } from "./seen.ts";

const bin = resolve("dist/harness/cli/bin.js");
const wanted = process.argv.slice(2);
const chosen = demonstrations.filter(
  ({ fault }) => wanted.length === 0 || wanted.some((word) => fault.startsWith(word)),
);

for (const demonstration of chosen) {
  const args = commandOf(demonstration);
  const command = args.map((word) => (/[()\s"]/.test(word) ? `'${word}'` : word)).join(" ");
  console.log(`${demonstration.fault}\n  npx harness ${command}\n  ${await seenIn(args)}`);
}

async function seenIn(args: readonly string[]): Promise<string> {
  const cwd = mkdtempSync(join(tmpdir(), "holdfast-shown-"));
  try {
    const { stdout, stderr, exitCode } = await execa(process.execPath, [bin, ...args, "--json"], {
      cwd,
      reject: false,
    });
    if (stdout === "") {
      process.exitCode = 1;
      return `exit ${exitCode}: ${stderr.trim().slice(0, 200)}`;
    }
    const result = lockResultSchema.parse(JSON.parse(stdout));
    const history = readFileSync(join(cwd, "harness-results/latest/history.ndjson"), "utf8")
      .trimEnd()
      .split("\n")
      .slice(1);
    return whatWasSeen(
      result,
      history.map((line) => JSON.parse(line) as HistoryEvent),
    );
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}
