import { cpSync } from "node:fs";
import { join } from "node:path";
import { REPLICAS, thisPackage } from "./package.ts";
import type { Recorder } from "./record-files.ts";

/** For each way to sync, an application of `defineReplicas` with a mistake, and the number of schedules that shows it. */
const applications: Readonly<Record<string, readonly [application: string, schedules: string]>> = {
  server: ["notes.mjs(bug=clears)", "60"],
  restart: ["notes.mjs(bug=forgets)", "200"],
  states: ["states.mjs(bug=race, storageMs=5)", "200"],
  messages: ["messages.mjs", "60"],
};

/** Stores a failing search of each application, with its counterexamples and its emitted test. */
export async function recordReplicas({ work, find }: Recorder): Promise<void> {
  for (const [name, [application, schedules]] of Object.entries(applications)) {
    const file = application.split("(")[0];
    cpSync(join(thisPackage, "test/fixtures/converge/apps", file), join(work, "applications", file));
    await find(join(REPLICAS, name), [
      ...[
        "converge",
        "--crdt",
        `./applications/${application}`,
        "--seed",
        "7",
        "--schedules",
        schedules,
        "--threads",
        "1",
      ],
      ...["--emit-test", `replicas-${name}.test.ts`],
    ]);
  }
}
