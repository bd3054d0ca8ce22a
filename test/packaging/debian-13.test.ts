// @module-tag long
// @module-tag build

// The README's commands on Debian 13, which the image node:26 is built on. `.ci/run platforms` runs the short form.
import { mkdtempSync } from "node:fs";
import { execa, execaSync } from "execa";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { findFix, rows } from "../support/readme-rows.ts";

const MINUTE_MS = 60_000;
const succeeds = (line) => execaSync("sh", ["-c", line], { reject: false }).exitCode === 0;
const canMakeRoot =
  succeeds("PATH=$PATH:/usr/sbin command -v debootstrap") &&
  (process.getuid() === 0 || (process.env.CI === "true" && succeeds("sudo -n true")));
const CONTAINERS = ["root default", "bare unconfined"];
const VALKEY = "--redis-bin /opt/valkey/valkey-server";

/** A root that `.ci/debian-13 make` has prepared saves a minute. */
const prepared = process.env.DEBIAN_13_ROOT;
let root = prepared;

/** Runs a line in a copy of a folder. Its last lines of output list the report, if that has survived. */
async function run(container, folder, line) {
  const listed = `${line}; code=$?; ls harness-results/latest/report.html; exit $code`;
  const words = ["run", root, ...container.split(" "), folder, listed];
  const { exitCode, all } = await execa(".ci/debian-13", words, { reject: false, all: true });
  return { exitCode, all, hasReport: /^harness-results\/latest\/report\.html$/m.test(all) };
}

async function expectVerdict(container, folder, command, exitCode, options = "") {
  const ran = await run(container, folder, command.replace(/^\w+/, `harness $& --seed 1 --quiet ${options}`));
  expect(ran, ran.all).toMatchObject({ exitCode, hasReport: true });
  return ran.all;
}

describe.runIf(canMakeRoot)("on Debian 13", { timeout: 20 * MINUTE_MS }, () => {
  beforeAll(async () => {
    if (prepared) return;
    root = mkdtempSync("/var/tmp/holdfast-debian-");
    await execa(".ci/debian-13", ["make", root]);
  }, 20 * MINUTE_MS);
  afterAll(async () => void (prepared || (await execa(".ci/debian-13", ["remove", root]))));

  const [worker] = rows;
  const rowOf = (folder) => rows.find((row) => row.folder === folder);

  describe("the short form", () => {
    test.each([
      ["root default", "the downloaded Redis", ""],
      ["bare unconfined", "Valkey", VALKEY],
    ])("as %s, the README's worker fails with %s", async (container, _, server) => {
      await expectVerdict(container, worker.folder, worker.command, 1, `--only-faults redeliver ${server}`);
    });

    test.each([
      ["the downloaded Redis", ""],
      ["Valkey", VALKEY],
    ])("%s follows a clock jump", async (_, server) => {
      const line = `node /opt/holdfast/test/fixtures/redis/jump-clock.ts ${server.split(" ")[1] ?? ""}`;
      expect((await run("root default", worker.folder, line)).all).toContain("the key expired: true");
    });

    test.each([
      ["bare default", "examples/lock", "--time 1ms"],
      ["root unconfined", "examples/register", "--schedules 60 --threads 1"],
    ])("as %s, the README's command finds the bug of %s", async (container, folder, options) => {
      await expectVerdict(container, folder, rowOf(folder).command, 1, options);
    });
  });

  test.each(rows)("the README's row for $subject is right on its bug and its fix", async (row) => {
    const { broken, fixed } = findFix(row.folder);
    // Each row runs in both containers, which take turns with the bug and the fix.
    const [forBug, forFix] = rows.indexOf(row) % 2 === 0 ? CONTAINERS : CONTAINERS.toReversed();
    await expectVerdict(forBug, row.folder, row.command, 1);
    await expectVerdict(forFix, row.folder, row.command.replace(broken, fixed), 0);
  });

  test.each(CONTAINERS)("as %s, the README's first command passes", async (container) => {
    await expectVerdict(container, worker.folder, "lock --workers 4 --rate 1200", 0);
  });

  test("the fixed worker passes every row with Valkey", async () => {
    const { broken, fixed } = findFix(worker.folder);
    await expectVerdict("root unconfined", worker.folder, worker.command.replace(broken, fixed), 0, VALKEY);
  });

  test("npm test passes", async () => {
    const { exitCode, all } = await run("root default", worker.folder, "(cd /opt/holdfast && npm test)");
    expect(exitCode, all).toBe(0);
  });
});
