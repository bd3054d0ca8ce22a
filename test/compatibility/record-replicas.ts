import { cpSync } from "node:fs";
import { join } from "node:path";
import { REPLICAS, thisPackage } from "./package.ts";
import type { Recorder } from "./record-files.ts";

/**
 * For each sync method, a `defineReplicas` application with a bug, and the number of schedules needed to find the bug.
 */
const applications: Readonly<Record<string, readonly [application: string, schedules: string]>> = {
  server: ["notes.mjs(bug=clears)", "60"],
  restart: ["notes.mjs(bug=forgets)", "200"],
  states: ["states.mjs(bug=race, storageMs=5)", "200"],
  messages: ["messages.mjs", "60"],
};

/** Stores a failing search of each application, with its counterexamples and its emitted test. */
export async function recordReplicas(recorder: Recorder): Promise<void> {
  for (const [name, [application, schedules]] of Object.entries(applications)) {
    const file = application.split("(")[0];
    cpSync(join(thisPackage, "test/fixtures/converge/apps", file), join(recorder.work, "applications", file));
    await recordSearch(recorder, name, application, schedules);
  }
}

/**
 * Stores a failing search of simulated browsers that sync over HTTP, and one of browsers that sync over a WebSocket.
 */
export async function recordDevices(recorder: Recorder): Promise<void> {
  for (const name of ["sync-push-pull", "sync-websocket"]) {
    cpSync(join(thisPackage, "examples", name), join(recorder.work, "applications", name), { recursive: true });
    await recordSearch(recorder, name, `${name}/replicas.js`, "60");
  }
}

async function recordSearch({ find }: Recorder, name: string, application: string, schedules: string): Promise<void> {
  const search = ["--seed", "7", "--schedules", schedules, "--threads", "1"];
  await find(join(REPLICAS, name), [
    "converge",
    "--crdt",
    `./applications/${application}`,
    ...search,
    "--emit-test",
    `replicas-${name}.test.ts`,
  ]);
}
