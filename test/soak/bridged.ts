// Runs built-in locks through the bridge protocol, with a slow start. This shows which bugs are detected without the
// search, as for a lock written in another language.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { brokenLocks, lockRegistry } from "../../workloads/locks/registry.ts";

const SOUND = ["set-nx", "set-nx-fenced", "set-nx-renewing"];
const RENEWING = /renew|never-tells/;
/**
 * The bridge protocol cannot expose these locks' bugs, so a passing run must report the given feature as not tested.
 */
const UNTESTED = {
  "broken-fence-after-set": "fencing tokens",
  "broken-redlock-without-validity": "multiple Redis servers",
  "broken-wall-clock": "clock offsets",
  "broken-never-tells": "lost-lock signals",
};

export async function soakBridged(names: string[]): Promise<number> {
  const all = [...brokenLocks, ...lockRegistry.filter(({ name }) => SOUND.includes(name))];
  let wrong = 0;
  for (const { name, module, caughtBy } of all.filter((lock) => names.length === 0 || names.includes(lock.name))) {
    const { status, statusReason, leftOut } = await runBridged(module, RENEWING.test(name));
    const isExcused = caughtBy?.isHarmless || (name in UNTESTED && leftOut.join().includes(UNTESTED[name]));
    const isRight = caughtBy ? status === "failed" || isExcused : status !== "failed";
    if (!isRight) wrong += 1;
    console.log(`${isRight ? "ok   " : "WRONG"} ${name}: ${status}. ${statusReason}`);
  }
  return wrong === 0 ? 0 : 1;
}

async function runBridged(module, renews) {
  const out = mkdtempSync(join(tmpdir(), "holdfast-soak-"));
  const lock = `./test/fixtures/locks/bridged/built-in-bridge.sh(bridge=true, interpreter=sh, renews=${renews})`;
  const args = [
    "lock",
    "--lock",
    lock,
    "--duration",
    "5s",
    "--rounds",
    "1",
    "--seed",
    "1",
    "--json",
    "--quiet",
    "--out",
    out,
  ];
  const env = { LOCK_MODULE: module, START_DELAY_MS: "3000" };
  const { stdout, stderr } = await execa(process.execPath, ["dist/harness/cli/bin.js", ...args], {
    env,
    reject: false,
  });
  rmSync(out, { recursive: true });
  if (stdout === "") throw new Error(stderr);
  return JSON.parse(stdout);
}
