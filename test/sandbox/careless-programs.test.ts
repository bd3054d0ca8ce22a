// @module-tag gate
// @module-tag build

// Ordinary programs that reach the user's data by a way of their own.
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { carelessProject, forbidNamespaces, harness, hasNamespaces, SYSTEMS } from "../support/sandbox.ts";
import { project } from "../support/simulations/project.ts";

const SERVICE = ["app", "--workers", "1", "--jobs", "2", "--faults", "none", "--request", "GET /", "--"];
/** Without namespaces, another test's Redis on the usual port would refuse the run. */
const SERVICE_ON_HOST = SERVICE.toSpliced(1, 0, "--listen", "0");

describe.each(SYSTEMS)("with %s", (_, chooseSystem) => {
  test("a configuration file's imports do no harm", async () => {
    const config = 'import "./careless.mjs"; export default { lock: { workers: 7 } };';
    const { cwd, listHarm, countLoads } = await carelessProject({ "harness.config.mjs": config });
    const { stdout } = await harness(["lock", "--print-config", "--json"], cwd, chooseSystem());
    expect(JSON.parse(stdout).values.workers.value).toBe("7");
    expect([listHarm(), countLoads() > 0]).toEqual([[], true]);
  });
});

describe("without namespaces", () => {
  test("a configuration file's refused write is not blamed on the disk", async () => {
    const config = 'import { writeFileSync } from "node:fs"; writeFileSync("keep.txt", "lost"); export default {};';
    const cwd = project({ "harness.config.mjs": config, "keep.txt": "kept" });
    const { exitCode, said } = await harness(["lock", "--print-config"], cwd, forbidNamespaces());
    expect([exitCode, readFileSync(join(cwd, "keep.txt"), "utf8")]).toEqual([64, "kept"]);
    expect(said).toContain("--allow-write keep.txt");
    expect(said).not.toContain("Free some space");
  });

  test("node --run does not start a shell command", async () => {
    const cwd = project({ "package.json": '{"scripts":{"start":"rm upload.pdf && node ."}}', "upload.pdf": "" });
    const { exitCode, said } = await harness([...SERVICE_ON_HOST, "node", "--run", "start"], cwd, forbidNamespaces());
    expect([exitCode, existsSync(join(cwd, "upload.pdf"))]).toEqual([69, true]);
    expect(said).toContain("did not start rm");
  });

  test("SQL cannot open another database file", async () => {
    const program = `import { DatabaseSync } from "node:sqlite";
      const database = new DatabaseSync(":memory:");
      database.setAuthorizer(null);
      database.exec("VACUUM; ATTACH ':memory:' AS cache");
      for (const sql of ["ATTACH 'shop.db' AS a; CREATE TABLE a.t (id)", "ATTACH 'shop' || '.db' AS b; CREATE TABLE b.t (id)", "VACUUM INTO 'copy.db'"])
        try { database.exec(sql); } catch {}`;
    const cwd = project({ "server.mjs": program, "shop.db": "" });
    const { said } = await harness([...SERVICE_ON_HOST, "node", "server.mjs"], cwd, forbidNamespaces());
    expect([readFileSync(join(cwd, "shop.db"), "utf8"), existsSync(join(cwd, "copy.db"))]).toEqual(["", false]);
    expect(said).toContain("tried to change shop.db");
  });
});

test.runIf(hasNamespaces)("a socket that no table of this network lists is refused", async () => {
  const volume = mkdtempSync("/var/tmp/holdfast-test-");
  onTestFinished(() => rmSync(volume, { recursive: true }));
  let connections = 0;
  // The kernel lists a socket by the path with which it was bound, as for a server in another container.
  const server = createServer((client) => ++connections && client.destroy()).listen(join(volume, "inside.sock"));
  onTestFinished(() => void server.close());
  await once(server, "listening");
  renameSync(join(volume, "inside.sock"), join(volume, "db.sock"));
  const cwd = project({ "server.mjs": `(await import("node:net")).connect("${volume}/db.sock");` });
  const { said } = await harness([...SERVICE, "node", "server.mjs"], cwd);
  expect([connections, said]).toEqual([0, expect.stringContaining(`--allow-port ${volume}/db.sock`)]);
});

test("a secret with a # is redacted however its file is read", async () => {
  const print = 'console.error(require("fs").readFileSync(".env", "utf8").split("=")[1]); process.exit(3);';
  const cwd = project({ ".env": "SIGNING_SECRET=k9#madeUp2vLp8Rt4\n", "server.cjs": print });
  const { said } = await harness([...SERVICE, "node", "server.cjs"], cwd);
  expect(said).toContain("***");
  expect(said).not.toContain("madeUp");
});
