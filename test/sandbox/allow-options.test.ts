// @module-tag long
// @module-tag build

// What the sandbox lets through when the user names it, and what it says about the rest.
import { once } from "node:events";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { execa } from "execa";
import { describe, expect, onTestFinished, test } from "vitest";
import { SANDBOX_FILES } from "../../harness/sandbox/current.ts";
import { writeMountScript } from "../../harness/sandbox/mounts.ts";
import { findNamespaceLauncher, isMachineRoot } from "../../harness/sandbox/namespaces.ts";
import { findPython } from "../support/interpreters.ts";
import { folderForTest } from "../support/run-harness.ts";
import { forbidNamespaces, harness, hasNamespaces, SYSTEMS } from "../support/sandbox.ts";
import { project, usersServer } from "../support/simulations/project.ts";

// Without namespaces, concurrent runs would compete for port 6379, so these tests use a free port.
const SERVICE = ["app", "--listen", "0", "--workers", "1", "--jobs", "2", "--faults", "none", "--request", "GET /"];
const python = findPython();

/** A service that runs `setup` first, and exits if that fails. */
const serviceAfter = (setup) => ({
  "server.mjs": `import { once } from "node:events"; import fs from "node:fs"; import http from "node:http"; import net from "node:net";
const reach = (...to) => once(net.connect(...to).unref(), "connect");
${setup}
http.createServer((_, response) => response.end()).listen(process.env.PORT);`,
});
const serve = (cwd, options, env) => harness([...SERVICE, ...options, "--", "node", "server.mjs"], cwd, env);

describe.each(SYSTEMS)("with %s", (_, chooseSystem) => {
  test("a refused port is named, with its line and the option that opens it", async () => {
    const own = await usersServer();
    const cwd = project(serviceAfter(`await reach(${own.port}, "127.0.0.1");`));
    const { exitCode, said } = await serve(cwd, [], chooseSystem());
    expect([exitCode, own.connections]).toEqual([64, 0]);
    expect(said).toContain(`server.mjs:2 tried to connect to localhost:${own.port}`);
    expect(said).toContain(`add --allow-port ${own.port}.`);
  });

  test("the options open a port, a socket, a named server and a folder, and nothing else", async () => {
    const [own, named, elsewhere] = [await usersServer(), await usersServer(), folderForTest()];
    const path = join(elsewhere, "db.sock");
    let socketCalls = 0;
    const socket = createServer((client) => ++socketCalls && client.destroy()).listen(path);
    onTestFinished(() => void socket.close());
    await once(socket, "listening");
    const cwd = project(
      serviceAfter(`await reach(${own.port}); await reach("${path}"); await reach(${named.port});
        fs.writeFileSync("exports/list.csv", "kept"); fs.writeFile("other.csv", "", () => {});`),
    );
    mkdirSync(join(cwd, "exports"));
    const options = ["--allow-port", `${own.port},${path}`, "--allow-write", "exports"];
    const reports = ["--env", `REPORTS_URL=postgres://127.0.0.1:${named.port}/reports`];
    const { said } = await serve(cwd, [...options, ...reports], chooseSystem());
    expect(said).toMatch(/PASSED|UNKNOWN/);
    expect([own.connections > 0, named.connections > 0, socketCalls > 0]).toEqual([true, true, true]);
    expect([readFileSync(join(cwd, "exports/list.csv"), "utf8"), existsSync(join(cwd, "other.csv"))]).toEqual([
      "kept",
      false,
    ]);
  });

  test("--out . does not open the project's files", async () => {
    const erase = 'for (const file of ["notes.txt", "src/index.js"]) try { fs.rmSync(file); } catch {}';
    const cwd = project({ ...serviceAfter(erase), "notes.txt": "", "src/index.js": "" });
    await serve(cwd, ["--out", "."], chooseSystem());
    expect(["notes.txt", "src/index.js", "latest/report.html"].filter((file) => !existsSync(join(cwd, file)))).toEqual(
      [],
    );
  });

  test("a hard-coded Redis stops the run, even with --network host", async () => {
    const own = await usersServer();
    const cwd = project(serviceAfter(`new (await import("ioredis")).Redis(${own.port}).on("error", () => {});`));
    const { exitCode, said } = await serve(cwd, ["--network", "host"], chooseSystem());
    expect([exitCode, own.connections]).toEqual([64, 0]);
    expect(said).toContain(`tried to connect to your own Redis at localhost:${own.port}`);
  });

  test("a refused command leaves no folder", async () => {
    const [cwd, temporary] = [project({}), folderForTest()];
    const { exitCode } = await harness(["app", "--jobs", "2", "--out", "a/b"], cwd, {
      ...chooseSystem(),
      TMPDIR: temporary,
    });
    expect([exitCode, readdirSync(cwd), readdirSync(temporary)]).toEqual([64, ["node_modules"], []]);
  });
});

describe.runIf(hasNamespaces)("with namespaces", () => {
  test("a folder that another program removes while the sandbox opens does not stop it", async () => {
    const [folder, removed, kept] = [folderForTest(), folderForTest(), folderForTest()];
    mkdirSync(join(folder, SANDBOX_FILES.layers));
    const launcher = findNamespaceLauncher();
    const store = folderForTest();
    onTestFinished(() => execa("chmod", ["-R", "u+rwX", store]));
    const script = writeMountScript(
      { folder, writable: [folder], protected: [removed, kept], frozen: [] },
      { store, sockets: [], readOnly: [], isMachineRoot: isMachineRoot(launcher) },
    );
    rmSync(removed, { recursive: true });
    const [file, ...args] = launcher(script);
    const { exitCode, stderr } = await execa(file, [...args, "touch", join(kept, "made")], { reject: false });
    expect([exitCode, stderr, readdirSync(kept)]).toEqual([0, "", []]);
  });

  test("the result names the files that the program changed in the layer", async () => {
    const cwd = project({ ...serviceAfter('fs.appendFileSync("payouts.csv", "1");'), "payouts.csv": "" });
    const { stdout } = await serve(cwd, ["--json"]);
    expect(JSON.parse(stdout).leftOut).toContainEqual(expect.stringContaining("payouts.csv"));
    expect(readFileSync(join(cwd, "payouts.csv"), "utf8")).toBe("");
  });

  test.runIf(python)("the refusal of another language is read from its error", async () => {
    const own = await usersServer();
    const cwd = project({
      ".env": `PAY_API=http://localhost:${own.port}`,
      "server.py": `import socket; socket.create_connection(("localhost", ${own.port}))`,
    });
    const { exitCode, said } = await harness([...SERVICE, "--", python, "server.py"], cwd);
    expect([exitCode, own.connections]).toEqual([64, 0]);
    expect(said).toContain(`add --allow-port ${own.port}.`);
  });
});

describe("without namespaces", () => {
  test("another language does not start, and both remedies are named", async () => {
    const cwd = project({});
    const { exitCode, said } = await harness([...SERVICE, "--", "touch", "ran"], cwd, forbidNamespaces());
    expect([exitCode, existsSync(join(cwd, "ran"))]).toEqual([69, false]);
    expect(said).toMatch(/did not start touch.*Allow namespaces, or add --no-sandbox/);
  });

  test("a Node program cannot start one either", async () => {
    const cwd = project(serviceAfter('(await import("node:child_process")).execSync("touch ran");'));
    const { exitCode, said } = await serve(cwd, [], forbidNamespaces());
    expect([exitCode, existsSync(join(cwd, "ran"))]).toEqual([69, false]);
    expect(said).toContain("server.mjs:3 tried to start touch");
  });

  test("a Node program can neither become another program, nor load a library", async () => {
    const attempts = [
      ['process.execve("/usr/bin/touch", ["touch", "ran"]);', "tried to start touch"],
      ['(await import("node:ffi")).dlopen("libc.so.6");', "libc.so.6"],
      ['new (await import("node:ffi")).DynamicLibrary("libc.so.6");', "libc.so.6"],
    ];
    for (const [code, refusal] of attempts) {
      const cwd = project(serviceAfter(code));
      const { exitCode, said } = await serve(cwd, [], forbidNamespaces());
      expect([exitCode, existsSync(join(cwd, "ran")), said]).toEqual([69, false, expect.stringContaining(refusal)]);
    }
  });

  test("no temporary file or folder is made in the project", async () => {
    const makers = "fs.mkstempSync, fs.promises.mkstemp, fs.mkdtempDisposableSync, fs.promises.mkdtempDisposable";
    const cwd = project(serviceAfter(`for (const make of [${makers}]) try { await make("made"); } catch {}`));
    await serve(cwd, [], forbidNamespaces());
    expect(readdirSync(cwd).filter((name) => name.startsWith("made"))).toEqual([]);
  });

  test("a refused write names its folder", async () => {
    const cwd = project({ ...serviceAfter('fs.writeFileSync("logs/app.log", "");'), "logs/.keep": "" });
    const { exitCode, said } = await serve(cwd, [], forbidNamespaces());
    expect([exitCode, said]).toEqual([64, expect.stringContaining("add --allow-write logs.")]);
  });

  test.each(["Database", "DatabaseSync"])("%s of node:sqlite cannot change a database file", async (name) => {
    const setup = `const { ${name}: DatabaseSync } = await import("node:sqlite");
      new DatabaseSync(":memory:").exec("CREATE TABLE cache (id)");
      new DatabaseSync("data/shop.db", { readOnly: true });
      new DatabaseSync("data/shop.db").exec("CREATE TABLE orders (id)");`;
    const cwd = project({ ...serviceAfter(setup), "data/shop.db": "" });
    const { exitCode, said } = await serve(cwd, [], forbidNamespaces());
    expect([exitCode, readFileSync(join(cwd, "data/shop.db"), "utf8")]).toEqual([64, ""]);
    expect(said).toMatch(/server.mjs:6 tried to change data.shop.db.*add --allow-write data\./);
  });
});

test("a sandbox option is refused if no code of the user runs", async () => {
  const { exitCode, said } = await harness(["lock", "--allow-port", "3306", "--dry-run"], folderForTest());
  expect([exitCode, said]).toEqual([64, expect.stringContaining("--allow-port has no effect")]);
});
