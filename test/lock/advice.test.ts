// @module-tag long
// @module-tag build

import { describe, expect, test } from "vitest";
import { exploreResultSchema } from "../../harness/results/explore-schema.ts";
import { searchForDefects } from "../support/lock-search.ts";
import { lockFixture } from "../support/long-use.ts";
import { folderForTest, startHarness } from "../support/run-harness.ts";

const lockWith = (options) =>
  lockFixture("mendable.mjs", `call=withLock(name, ttlMs, work, ${JSON.stringify(options)})`);

// The fixture implements each bug, and also the fix that Holdfast advises for it.
describe.each([
  ["host in the key", "Derive the key only from the lock's name"],
  ["HOSTNAME in the key", "Derive the key only from the lock's name"],
  ["pid in the key", "Derive the key only from the lock's name"],
  ["host as the token", "Generate a new random token for each acquire, such as"],
  ["one value for each process", "Generate a new random token for each acquire, not one per process"],
  ["no NX", "Take the key in one step, with SET key token NX PX ttl"],
  ["TTL in a second command", "Write the key and its TTL with one command"],
  ["TTL in the same transaction", "Write the key and its TTL with one command"],
  ["tokens in a shared map", "Keep each acquire's token in a local variable"],
  ["renewal outlives a thrown job", "in a `finally` block"],
  ["ms as seconds", "PX takes milliseconds"],
  ["half the TTL", "Give Redis the full TTL"],
  ["error as a grant", "Grant the lock only if Redis answers OK"],
  ["lease by the worker's clock", "Let Redis expire the key"],
  ["plain DEL", "Compare the token and delete the key in one Lua script"],
  ["GET, then DEL", "Compare the token and delete the key in one step"],
  ["another token at the release", "Release the lock with the key and token that acquire used"],
  ["plain PEXPIRE", "Compare the token and extend the key in one Lua script"],
  ["late renewal", "Renew after a third of the TTL"],
  ["renewal in seconds", "PEXPIRE takes milliseconds"],
  ["renewal keeps the TTL", "Reset the key's full TTL"],
  ["renewal outlives a failed release", "Stop renewing the key before you release it"],
  ["no wait for the job", "it must wait for it"],
  ["plain DEL after 30 s", "Compare the token and delete the key in one Lua script"],
  ["grant after the last try", "Grant the lock only if Redis answers OK"],
  ["grant after 30 s", "Grant the lock only if Redis answers OK"],
])("harness explore on a lock with the bug '%s'", (mistake, advice) => {
  test("fails the lock and advises the matching fix", async () => {
    const { defects } = await searchForDefects(lockWith({ mistake }));
    expect(defects[0]?.findings[0].diagnosis?.fix, JSON.stringify(defects[0]?.schedule)).toContain(advice);
  });

  test("passes the lock once the advised fix is applied", async () => {
    const lock = lockWith({ mistake, isMended: true });
    const args = ["explore", "--lock", lock, "--seed", "1", "--time", "1ms", "--cores", "1", "--json"];
    const { stdout, stderr } = await startHarness(args, folderForTest());
    expect(stdout, stderr).not.toBe("");
    const { status, findings } = exploreResultSchema.parse(JSON.parse(stdout));
    expect(status, findings.find(({ inherent }) => !inherent)?.message).toBe("passed");
  });
});
