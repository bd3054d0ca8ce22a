import { resolve } from "node:path";
import { describe, expect, test } from "vitest";
import { exploreResultSchema } from "../../harness/results/explore-schema.ts";
import { folderForTest, startHarness } from "../e2e/run-harness.ts";

async function search(options) {
  const call = `withLock(name, ttlMs, work, ${JSON.stringify(options)})`;
  const lock = ["--lock", resolve("test/fixtures/locks/mendable.mjs"), "--call", call];
  const args = ["explore", ...lock, "--seed", "1", "--time", "1ms", "--cores", "1", "--json"];
  const { stdout, stderr } = await startHarness(args, folderForTest());
  expect(stdout, stderr).not.toBe("");
  return exploreResultSchema.parse(JSON.parse(stdout));
}

// The fixture has each mistake, and the change that the advice beside it asks for.
describe.each([
  ["host in the key", "Make the key from the name of the lock alone"],
  ["HOSTNAME in the key", "Make the key from the name of the lock alone"],
  ["pid in the key", "Make the key from the name of the lock alone"],
  ["host as the token", "Make a new random token for each acquire"],
  ["one value for each process", "Make a new random value for each acquire"],
  ["no NX", "Take the key in one step, with SET key token NX PX ttl"],
  ["TTL in a second command", "Write the key and its TTL with one command"],
  ["ms as seconds", "PX takes milliseconds"],
  ["half the TTL", "Give Redis the whole TTL"],
  ["error as a grant", "Grant the lock only if Redis answers OK"],
  ["lease by the worker's clock", "Let Redis end the lease"],
  ["plain DEL", "Compare the token and delete the key in one Lua script"],
  ["GET, then DEL", "Compare the token and delete the key in one step"],
  ["another token at the release", "Release the same key with the same token"],
  ["plain PEXPIRE", "Compare the token and extend the key in one Lua script"],
  ["late renewal", "Renew after a third of the TTL"],
  ["renewal in seconds", "Renew with PEXPIRE"],
  ["renewal keeps the TTL", "Reset the key's full TTL"],
  ["renewal outlives a failed release", "Stop the renewals of a key before you send its release"],
  ["no wait for the job", "it must wait for it"],
  ["plain DEL after 30 s", "Compare the token and delete the key in one Lua script"],
  ["grant after 30 s", "Grant the lock only if Redis answers OK"],
])("%s", (mistake, advice) => {
  test("fails, with the advice", async () => {
    const { status, defects, findings } = await search({ mistake });
    expect(status).toBe("failed");
    expect(findings[defects[0].findings[0]].diagnosis?.fix, JSON.stringify(defects[0].steps)).toContain(advice);
  });

  test("passes when it is mended so", async () => {
    const { status, findings } = await search({ mistake, isMended: true });
    expect(status, findings.find(({ inherent }) => !inherent)?.message).toBe("passed");
  });
});
