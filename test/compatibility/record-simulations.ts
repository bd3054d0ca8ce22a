import { execFileSync } from "node:child_process";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { RELEASES, releases, SIMULATED } from "./package.ts";
import type { Recorder } from "./record-files.ts";

/** For each stored folder: an export of symptoms.sim.mjs, and the fault that breaks it. */
const symptoms: Readonly<Record<string, readonly [member: string, fault: string]>> = {
  "worker-kill": ["killedAfter", "worker-kill"],
  "worker-kill-before": ["killedBefore", "worker-kill"],
  "worker-terminate": ["terminated", "worker-terminate"],
  "worker-stop": ["stoodStill", "worker-stop"],
  "worker-clock-forward": ["clockForward", "worker-clock"],
  "worker-clock-back": ["clockBack", "worker-clock"],
  "delay-request": ["waited", "delay-request"],
  "delay-reply": ["waited", "delay-reply"],
  "lose-reply": ["countedTwice", "reset-after-apply"],
  "lose-reply-twice": ["countedThrice", "reset-after-apply"],
  "lose-reply-of-http": ["mailUnconfirmed", "reset-after-apply"],
  reset: ["disconnected", "reset"],
  partition: ["waited", "partition"],
  "redis-kill": ["waited", "redis-kill(emptied=no)"],
  "redis-restart": ["scriptForgotten", "redis-restart"],
  "redis-failover": ["notCounted", "redis-failover"],
  injected: ["refused", "reset"],
};

/**
 * Stores a search without findings and a counterexample for each kind of fault. Each built-in simulation that is new in
 * the release gets two counterexamples: one from running it by name, and one from a copy made by `harness init`.
 */
export async function recordSimulations({ work, harness, store, find }: Recorder): Promise<void> {
  const explore = (name: string, ...args: string[]) =>
    find(join(SIMULATED, name), ["explore", ...args, "--seed", "7", "--schedules", "3000"]);
  cpSync(fileURLToPath(new URL("programs", import.meta.url)), join(work, "simulations"), { recursive: true });
  for (const [name, [member, fault]] of Object.entries(symptoms))
    await explore(name, `simulations/symptoms.sim.mjs#${member}`, "--faults", fault, "--cores", "1");
  await store("simulation", ["explore", "rate-limiter", "--seed", "7", "--schedules", "20", "--cores", "1"]);
  await store("suite", ["explore", "rate-limiter", "broken/rate-limiter", "--seed", "7", "--schedules", "20"]);

  const shipped: { name: string }[] = JSON.parse((await harness(["list", "simulations", "--json"])).stdout);
  const earlier = releases
    .map((release) => execFileSync("tar", ["-tzf", join(RELEASES, `${release}.tar.gz`)]))
    .join("");
  const isNew = (name: string) => !earlier.includes(`${SIMULATED}/shipped-${name}/`);
  for (const { name } of shipped.filter(({ name }) => !name.startsWith("broken/") && isNew(name))) {
    await harness(["init", name]);
    await explore(`copied-${name}`, `simulations/${name}/${name}.sim.ts#broken`, "--cores", "1");
    await explore(`shipped-${name}`, `broken/${name}`, "--cores", "1");
  }
}
