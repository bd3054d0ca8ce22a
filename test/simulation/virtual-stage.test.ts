// @module-tag gate
// @module-tag build

import { execFileSync, fork } from "node:child_process";
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import { runInNewContext } from "node:vm";
import { afterAll, describe, expect, test } from "vitest";
import { writeFault } from "../../harness/contracts/command-fault.ts";
import { COMMAND_FAULTS, SEARCH_FAULTS } from "../../harness/contracts/search-faults.ts";
import { childProcessRpcPort, RpcChannel } from "../../harness/core/channel.ts";
import { IOREDIS, project, simulationOf, usersServer } from "../support/simulations/project.ts";
import { findAddon } from "../tools/find-tool.ts";

// One child process runs all simulations in this file, just as one process runs all schedules of a search.
const child = fork(resolve("dist/harness/simulation/virtual/entry.js"), {
  serialization: "advanced",
  execArgv: [],
  env: { ...process.env, TZ: "America/Lima" },
  stdio: "ignore",
});
const channel = new RpcChannel(childProcessRpcPort(child, "The simulation"), { pulse() {} });
afterAll(() => child.kill("SIGKILL"));

function compileWithTsc(source, options) {
  const compilerOptions = { ...options, noCheck: true, types: [], lib: ["ESNext"] };
  const folder = project({
    "main.ts": source,
    "tsconfig.json": JSON.stringify({ compilerOptions, files: ["main.ts"] }),
  });
  execFileSync(process.execPath, [resolve("node_modules/typescript/bin/tsc"), "-p", folder]);
  return readFileSync(join(folder, "main.js"), "utf8");
}

async function run(body, files = {}, faults = [], order = {}) {
  const folder = project({ "a.sim.mjs": simulationOf(body), ...files }, ["vitest"]);
  const simulation = { file: join(folder, "a.sim.mjs"), member: "default" };
  const observed = await channel.call("run", simulation, {
    schedule: { seed: 1, faults },
    keeps: "timeline",
    ...order,
  });
  const printed = observed.timeline.entries.filter(({ kind }) => kind === "output");
  return {
    ...observed,
    folder,
    lines: printed.map(({ text }) => text),
    times: printed.map(({ atMs }) => Math.round(atMs / 100) / 10),
  };
}

/** Simulates a program, asserts that the simulation succeeds, and returns the program's output. */
async function printedBy(file, text, { body = 'await sim.run("5s");', files = {}, options = {} } = {}) {
  const { violation, gap, lines } = await run(
    `const group = sim.spawn("./${file}", ${JSON.stringify(options)});\n${body}`,
    { [file]: text, ...files },
  );
  expect({ violation, gap }).toEqual({});
  return lines;
}

describe("in a simulated Node process", () => {
  test("TypeScript, ES modules and CommonJS import each other", async () => {
    const files = {
      "cycle.ts": 'import { name } from "./main.js"; export const greet = (): string => "hello " + name;',
      "old.cjs": 'module.exports = { isMain: require.main === module, later: () => import("./new.mjs") };',
      "new.mjs":
        'import { createRequire } from "node:module"; const require = createRequire(import.meta.url); export default await require("./a.json").a;',
      "a.json": '{ "a": 7 }',
      "tsconfig.json": '{ "compilerOptions": { "paths": { "@/*": ["./*"] } } }',
    };
    const main = `import { greet } from "@/cycle"; import old from "./old.cjs";
      enum Kind { A = 3 } export const name = process.argv[2];
      console.log(greet(), Kind.A, old.isMain, (await old.later()).default);`;
    expect(await printedBy("main.ts", main, { files, options: { args: ["ada"] } })).toEqual(["hello ada 3 false 7"]);
  });

  test.each(["a.mjs", "a.ts"])(
    "an import in the middle of %s does not shift stack trace line numbers",
    async (file) => {
      const printLine = "console.log(/:(\\d+):/.exec(new Error(sep + EOL).stack)[1]);";
      const lines = ['import { sep } from "node:path";', printLine, "// late", 'import { EOL } from "node:os";'];
      lines.push(printLine, "", 'export * from "node:url";', 'import "node:util";');
      expect(await printedBy(file, lines.join("\n"))).toEqual(["2", "5"]);
    },
  );

  test("a package.json imports entry can resolve to a Node built-in", async () => {
    const files = { "package.json": '{ "imports": { "#path": { "node": "path", "default": "./stub.js" } } }' };
    expect(await printedBy("a.mjs", 'import { sep } from "#path"; console.log(sep)', { files })).toEqual(["/"]);
  });

  test("process.chdir to the current directory is allowed", async () => {
    expect(await printedBy("a.cjs", 'process.chdir(process.cwd()); console.log("there")')).toEqual(["there"]);
  });

  test("node:fs accepts an option whose value is undefined", async () => {
    const code = `const fs = require("node:fs"); fs.writeFileSync(__dirname + "/made", "x", { mode: undefined });
      console.log(fs.readFileSync(__dirname + "/made", "utf8"))`;
    expect(await printedBy("a.cjs", code)).toEqual(["x"]);
  });

  test.each([{ target: "ES2022" }, { target: "ES2021" }, { target: "ESNext", useDefineForClassFields: false }])(
    "decorated class fields behave as tsc compiles them with %o",
    async (options) => {
      const compilerOptions = { experimentalDecorators: true, emitDecoratorMetadata: true, ...options };
      const main = `(Reflect as any).metadata = (name, type) => (_, key) => { if (name === "design:type") console.log(key, type.name); };
        const Seen = (): any => (_, key, descriptor) => { console.log(key, typeof descriptor); };
        const Doubled = (): any => (target, key) => { Object.defineProperty(target, key, { set(value) { this.twice = 2 * value; } }); };
        class Base { kept = "base"; }
        class Order extends Base {
          @Seen() amount: number;
          @Seen() name!: string;
          @Doubled() count: number = 2;
          kept: string;
          #own = this.count;
          "with space" = () => this.#own;
          early = (this as any).id ?? 0;
          constructor(${options.target === "ES2022" ? "" : "public "}id: number) { super(); console.log(this.early); }
        }
        console.log(JSON.stringify(Object.entries(new Order(7))));`;
      const expected = [];
      const outputText = compileWithTsc(main, compilerOptions);
      runInNewContext(outputText, { console: { log: (...words) => expected.push(words.join(" ")) } });
      const files = {
        "tsconfig.json": '{ "extends": "./base", /* a comment */ }',
        "base.json": JSON.stringify({ compilerOptions }),
      };
      expect(await printedBy("main.ts", main, { files })).toEqual(expected);
    },
  );

  test.each([true, false])("decorator type metadata matches tsc's with strictNullChecks %s", async (strict) => {
    const compilerOptions = { experimentalDecorators: true, emitDecoratorMetadata: true, target: "ES2021", strict };
    const main = `const seen = {};
      const show = (type) => (Array.isArray(type) ? type.map(show).join() : String(type?.name));
      (Reflect as any).metadata = (name, type) => (_, key) => { (seen[key ?? "class"] ??= {})[name] = show(type); };
      const Seen = (): any => (_, key, index) => { if (typeof index === "number") console.log(String(key), index); };
      enum Role { A = "a", B = "b" } enum Level { Low, High } enum Mixed { A = "a", B = 1 }
      type Status = "on" | "off"; interface Event {} class Service {}
      class Order {
        @Seen() role: Role; @Seen() level: Level; @Seen() mixed: Mixed; @Seen() some: Role.A | Role.B;
        @Seen() status: Status; @Seen() event: Event; @Seen() note: string | null; @Seen() parent: Order;
        @Seen() tags: readonly string[]; @Seen() sign: -1 | 1; @Seen() id: \`id-\${number}\`; @Seen() big: bigint;
        @Seen() other: import("x").Y; @Seen() plain = 1; @Seen() service: Service | undefined;
        constructor(@Seen() private own: Service, @Seen() readonly size: number = 1) {}
        @Seen() async upload(@Seen() file: Express.Multer.File, @Seen() page: number = 1, @Seen() { a }: Service, ...more: string[]) {}
        @Seen() get total(): number { return 1; }
      }
      console.log(seen.class["design:paramtypes"], seen.upload["design:returntype"], seen.upload["design:paramtypes"]);
      for (const key of Object.keys(seen).sort()) if (key !== "class") console.log(key, seen[key]["design:type"]);`;
    const expected = [];
    const outputText = compileWithTsc(main, compilerOptions);
    runInNewContext(outputText, { console: { log: (...words) => expected.push(words.join(" ")) } });
    const files = { "tsconfig.json": JSON.stringify({ compilerOptions }) };
    expect(await printedBy("main.ts", main, { files })).toEqual(expected);
  });

  test.each([
    [{ module: "commonjs" }, "commonjs", "set cjs function"],
    [{ module: "commonjs", esModuleInterop: true }, "commonjs", "set cjs object"],
    [{ module: "NodeNext" }, "commonjs", "set cjs object"],
    [{ module: "NodeNext" }, "module", "undefined esm object"],
  ])("imports behave as tsc compiles them with %o in a package of type %s", async (compilerOptions, type, expected) => {
    const files = {
      "tsconfig.json": JSON.stringify({ compilerOptions }),
      "package.json": JSON.stringify({ type }),
      "settings.ts": 'export const mode = process.env.SETTING; export * from "dual";',
      "node_modules/callable/index.js": "module.exports = () => {};",
      "node_modules/dual/package.json": '{ "exports": { "import": "./a.mjs", "require": "./a.cjs" } }',
      "node_modules/dual/a.mjs": 'export const build = "esm";',
      "node_modules/dual/a.cjs": 'exports.build = "cjs";',
    };
    const main = `import * as callable from "callable"; import * as OnlyTypes from "missing";
      process.env.SETTING = "set" as OnlyTypes.Mode;
      import { mode, build } from "./settings.js";
      console.log(mode, build, typeof callable);`;
    expect(await printedBy("main.ts", main, { files })).toEqual([expected]);
  });

  test.each([
    ["a.cjs", 'require("absent")', /imports\. Install it\.$/],
    [
      "a.ts",
      'import "absent"',
      /Install it\. If tsconfig\.json maps this import to a file, check that the file exists/,
    ],
    ["a.cjs", 'require("half/gone")', /half is installed, but lacks that file/],
    ["a.cjs", 'require("half")', /Run the step that builds or generates/],
    ["a.ts", "function logged(method, context: ClassMethodDecoratorContext) {}", /standard \(TC39\) decorator/],
  ])("the unloadable file %s containing %s is rejected with advice", async (file, text, message) => {
    const files = { "node_modules/half/package.json": "{}", "node_modules/half/index.js": 'require(".made/client")' };
    await expect(printedBy(file, text, { files })).rejects.toThrow(message);
  });

  test("modules are resolved from NODE_PATH", async () => {
    const env = '{ NODE_PATH: new URL("built", import.meta.url).pathname }';
    const files = { "a.cjs": 'console.log(require("src/users"))', "built/src/users.js": 'module.exports = "found"' };
    const { lines } = await run(`sim.spawn("./a.cjs", { env: ${env} }); await sim.run("1s");`, files);
    expect(lines).toEqual(["found"]);
  });

  test("a Redis client's initial SELECT appears in the timeline only if it fails", async () => {
    const program =
      'const { Redis } = require("ioredis"); for (const db of [1, 99]) new Redis({ db }).on("error", () => {});';
    const { timeline } = await run('sim.spawn("./a.cjs"); await sim.run("1s");', { "a.cjs": program });
    const commands = timeline.entries.filter(({ kind }) => kind === "command");
    expect(commands.map(({ text }) => text)).toEqual(["SELECT 99"]);
    expect(timeline.entries.map(({ reply }) => reply).join()).toContain("DB index is out of range");
  });

  test("a non-zero exit is reported with the printed error message, without its stack", async () => {
    const files = { "a.cjs": 'console.error(new Error("no provider")); process.exit(1);' };
    const { violation } = await run('sim.spawn("./a.cjs"); await sim.run("1s");', files);
    expect(violation.message).toBe("a-1 exited with code 1, after it printed: Error: no provider");
  });

  test("serializing or inspecting a Redis client does not expose the simulator's state", async () => {
    const main = `const redis = new (require("ioredis"))();
      const show = () => {
        const seen = new Set();
        const once = (_, value) => (Object(value) !== value ? String(value) : seen.has(value) ? 0 : seen.add(value) && value);
        return JSON.stringify(redis, once) + require("util").inspect(redis, { depth: 9 });
      };
      redis.on("ready", () => { const before = show(); Math.random(); console.log(show() === before); });`;
    expect(await printedBy("a.cjs", main)).toEqual(["true"]);
  });

  test("output is recorded in the timeline without ANSI colours", async () => {
    expect(await printedBy("a.cjs", 'console.log("\\x1b[32mready\\x1b[39m")')).toEqual(["ready"]);
  });

  test("modules, globals and environment variables are isolated from other processes and from restarts", async () => {
    const files = { "node_modules/state/index.js": "exports.count = 0;" };
    const main = `const state = require("state"); globalThis.seen ??= 0; process.env.SEEN = (process.env.SEEN ?? "") + "x";
      console.log(process.env.HOSTNAME, ++state.count, ++seen, process.env.SEEN); setInterval(() => {}, 1000);`;
    const body = 'await sim.run("1s"); group.processes[0].kill("SIGKILL"); await sim.run("1s");';
    expect(await printedBy("a.cjs", main, { files, body, options: { count: 2 } })).toEqual([
      "a-1 1 1 x",
      "a-2 1 1 x",
      "a-1 1 1 x",
    ]);
  });

  test.each([
    ["exits with 0 when its event loop is empty", "setTimeout(() => setImmediate(() => {}), 100)", "", [{ code: 0 }]],
    [
      "can handle SIGTERM, and is restarted after it exits",
      'process.on("SIGTERM", () => process.exit(0)); setInterval(() => {}, 99)',
      "kill()",
      [{ code: 0 }],
      2,
    ],
    [
      "that calls process.abort() ends only its own process",
      'process.once("message", () => process.abort())',
      "send(1)",
      [{ signal: "SIGABRT" }],
      2,
    ],
    [
      "stays exited even if it catches the exception from process.exit() and aborts, as NestJS does",
      'process.once("message", () => { try { process.exit(0); } catch { process.abort(); } })',
      "send(1)",
      [{ code: 0 }],
    ],
    ["dies of a signal without a handler", "setInterval(() => {}, 99)", 'kill("SIGINT")', [{ signal: "SIGINT" }], 2],
    [
      "survives an unhandled rejection if it has a handler for that",
      'process.on("unhandledRejection", () => {}); Promise.reject(1); setInterval(() => {}, 99)',
      "",
      [],
    ],
    [
      "uses process.exitCode if it calls process.exit() without an argument",
      'process.once("message", (code) => { process.exitCode = code; process.exit(); })',
      "kill('SIGCONT'); one.send(3)",
      [{ code: 3 }],
      2,
    ],
    [
      "exits with the code that its exit listener sets",
      'process.once("message", (code) => process.on("exit", () => { process.exitCode = code; }))',
      "kill('SIGCONT'); one.send(3)",
      [{ code: 3 }],
      2,
    ],
    [
      "exits with the argument of process.exit() rather than with process.exitCode",
      'process.once("message", (code) => { process.exitCode = 4; process.exit(code); })',
      "kill('SIGCONT'); one.send(3)",
      [{ code: 3 }],
      2,
    ],
    [
      "exits with 13 if a top-level await never settles",
      'process.once("message", () => {}); await new Promise(() => {})',
      "kill('SIGCONT'); one.send(3)",
      [{ code: 13 }],
      2,
    ],
    [
      "exits with process.exitCode when its event loop is empty",
      'process.once("message", (code) => { process.exitCode = code; })',
      "kill('SIGCONT'); one.send(3)",
      [{ code: 3 }],
      2,
    ],
  ])("a program %s", async (_, code, act, exits, starts = 1) => {
    const body = `const [one] = group.processes; await sim.run("50ms"); ${act && `one.${act}`}; await sim.run("2s"); console.log(JSON.stringify(sim.exits));`;
    const lines = await printedBy("a.mjs", `console.log("start"); ${code}`, { body });
    expect(JSON.parse(lines.pop())).toMatchObject(exits);
    expect(lines).toHaveLength(starts);
  });

  test("after errors in nextTick, the rest of the queue runs in the same process", async () => {
    const main = `const { HOSTNAME } = process.env;
      process.on("uncaughtException", ({ message }) => console.log(message, process.env.HOSTNAME));
      for (let left = 3; left > 0; left -= 1) process.nextTick(() => { throw new Error(HOSTNAME); });`;
    expect(await printedBy("a.cjs", main, { options: { count: 2 } })).toEqual([
      ...Array(3).fill("a-1 a-1"),
      ...Array(3).fill("a-2 a-2"),
    ]);
  });

  test("the time zone is UTC regardless of the host, unless TZ is set", async () => {
    const print = "console.log(new Date().getHours(), Intl.DateTimeFormat().resolvedOptions().timeZone)";
    const body = `sim.spawn("./a.cjs", { env: { TZ: "Europe/Berlin" } });
      sim.spawn("./a.cjs", { args: ["Asia/Tokyo"] }); await sim.run("1s"); ${print};`;
    const main = `if (process.argv[2]) process.env.TZ = process.argv[2]; ${print}; setTimeout(() => ${print}, 9);`;
    const each = ["0 UTC", "1 Europe/Berlin", "9 Asia/Tokyo"];
    expect(await printedBy("a.cjs", main, { body })).toEqual([...each, ...each, "0 UTC"]);
  });

  test("nothing runs after process.exit, not even in a catch", async () => {
    const main = `${IOREDIS} await redis.ping(); try { process.exit(0); } catch { console.log("on"); redis.set("a", 1); }`;
    const { timeline } = await run('sim.spawn("./a.mjs"); await sim.run("1s");', { "a.mjs": main });
    expect(timeline.entries.map(({ text }) => text)).toEqual(["PING", "PING", "exited with code 0"]);
  });

  test("ioredis and node-redis connections to a hard-coded TLS address reach the simulated Redis", async () => {
    const server = await usersServer();
    const main = `import { Redis } from "ioredis"; import { createClient } from "redis";
      await new Redis("rediss://127.0.0.1:${server.port}").set("a", "1");
      console.log(await (await createClient({ url: "rediss://127.0.0.1:${server.port}" }).connect()).get("a"));`;
    expect([await printedBy("a.mjs", main), server.connections]).toEqual([["1"], 0]);
  });

  test("Redis accepts any username and password", async () => {
    const main = `import { Redis } from "ioredis"; import { createClient } from "redis";
      for (const url of ["redis://:secret@cache.example", "rediss://app:secret@cache.example"]) {
        console.log(await new Redis(url).ping());
        for (const RESP of [2, 3]) console.log(await (await createClient({ url, RESP }).connect()).ping());
      }`;
    expect(await printedBy("a.mjs", main)).toEqual(Array(6).fill("PONG"));
  });

  test("MessageChannel, WebAssembly and a week-long timer work", async () => {
    const main = `const { port1, port2 } = new MessageChannel(); port2.onmessage = ({ data }) => console.log(data); port1.postMessage("over");
      await WebAssembly.instantiate(Uint8Array.of(0, 97, 115, 109, 1, 0, 0, 0));
      setTimeout(() => console.log(new Date().toISOString().slice(0, 10)), 7 * 86_400_000);`;
    expect(await printedBy("a.mjs", main, { body: 'await sim.sleep("8d");' })).toEqual(["over", "2026-01-08"]);
  });

  test("an HTTP server can call an HTTPS stub, and finishes its requests before it closes", async () => {
    const main = `import http from "node:http"; import https from "node:https";
      const server = http.createServer((request, response) => https.get("https://slow.example" + request.url, (reply) => reply.pipe(response))).listen(8080);
      process.on("SIGTERM", () => server.close(() => process.exit(0)));`;
    const body = `sim.service("slow.example", async ({ url }) => { await sim.sleep("2s"); return new Response(new URL(url).pathname); });
      const answer = group.fetch("/a");
      await sim.sleep("1s"); group.processes[0].kill();
      console.log(await (await answer).text());
      console.log(await group.fetch("/b", { signal: AbortSignal.timeout(1_000) }).catch(({ name }) => name));`;
    expect(await printedBy("a.mjs", main, { body })).toEqual(["/a", "TimeoutError"]);
  });
});

test.each([false, true])(
  "ioredis asks for no maintenance notices, which would shift stored schedules (fresh: %s)",
  async (isFresh) => {
    const files = {
      "a.cjs": 'console.log(new (require("ioredis"))({ lazyConnect: true }).options.maintNotifications);',
    };
    expect((await run('sim.spawn("./a.cjs"); await sim.run("1s");', files, [], { isFresh })).lines).toEqual([
      "disabled",
    ]);
  },
);

describe("the simulator's fidelity to Node", () => {
  test.each(["node-probes.mjs", "module-probes.cjs"])(
    "%s prints the same output as in real Node, on every run",
    async (name) => {
      const probes = resolve("test/fixtures/simulation", name);
      const body = `sim.spawn(${JSON.stringify(probes)}); await sim.run("9s");`;
      const expected = execFileSync(process.execPath, [probes], { encoding: "utf8" });
      const [first, second] = [await run(body), await run(body)];
      expect(first.lines).toEqual(expected.trimEnd().split("\n"));
      expect(second.timeline).toEqual(first.timeline);
    },
  );

  const server = `require("http").createServer((request, response) => response.end(request.headers.connection)).listen(80);`;
  const client = `const text = (response) => response.text ? response.text() : require("stream/consumers").text(response);
    setTimeout(async () => console.log(
      await text(await fetch("http://server")),
      await text(await new Promise((resolve) => require("http").get("http://server", resolve))),
      await fetch("http://localhost:81").catch(({ cause }) => cause.code)), 9);`;

  test.each([
    [{}, "keep-alive keep-alive ECONNREFUSED"],
    [{ closesHttp: true }, "close close ECONNRESET"],
  ])("HTTP keep-alive follows the setting %o, and idle connections keep no process alive", async (order, line) => {
    const body =
      'sim.spawn("./server.cjs"); sim.spawn("./client.cjs"); await sim.run("1s"); console.log(sim.exits.length);';
    const { lines, hasKeptHttpAlive, timeline } = await run(
      body,
      { "server.cjs": server, "client.cjs": client },
      [],
      order,
    );
    expect([lines, hasKeptHttpAlive]).toEqual([[line, "1"], !order.closesHttp]);
    expect(timeline.entries.filter(({ kind }) => kind === "command")).toHaveLength(2);
  });

  test("each process has its own host name, global HTTP agent and fetch dispatcher", async () => {
    const main = `const http = require("http"); const key = Symbol.for("undici.globalDispatcher.1");
      const name = require("os").hostname();
      console.log(http.globalAgent.owner, globalThis[key]);
      http.globalAgent.owner = name;
      Object.defineProperty(globalThis, key, { value: name, writable: true, configurable: false });
      setTimeout(() => console.log(http.globalAgent.owner, globalThis[key]), 9);`;
    expect(await printedBy("a.cjs", main, { options: { count: 2 } })).toEqual([
      ...Array(2).fill("undefined undefined"),
      "a-1 a-1",
      "a-2 a-2",
    ]);
  });

  test("fetch times out after five minutes without headers or without body data", async () => {
    const body = `sim.service("silent.example", () => new Promise(() => {}));
      sim.service("slow.example", () => new Response(new ReadableStream()));
      const show = ({ cause }) => console.log(cause.code);
      await fetch("https://silent.example").catch(show); await sim.sleep(0);
      await (await fetch("https://slow.example")).text().catch(show);`;
    const { lines, times } = await run(body);
    expect([lines, times]).toEqual([
      ["UND_ERR_HEADERS_TIMEOUT", "UND_ERR_BODY_TIMEOUT"],
      [300, 600],
    ]);
  });
});

describe("npm packages in a simulation", () => {
  const linked = (name) => JSON.stringify(createRequire(import.meta.url).resolve(name));

  test("an ES module shared between processes can dynamically import CommonJS that requires another ES module", async () => {
    const files = {
      "node_modules/@nestjs/late/index.mjs": 'export const load = () => import("./old.cjs");',
      "node_modules/@nestjs/late/old.cjs": 'module.exports = require("./older.cjs");',
      "node_modules/@nestjs/late/older.cjs": 'exports.word = require("./new.mjs").word;',
      "node_modules/@nestjs/late/new.mjs": 'export { word } from "./word.mjs";',
      "node_modules/@nestjs/late/word.mjs": 'export const word = "loaded";',
    };
    const main = 'import { load } from "@nestjs/late/index.mjs"; console.log((await load()).word);';
    expect(await printedBy("a.mjs", main, { files })).toEqual(["loaded"]);
  });

  test("pino transports print and write their logs, even just before process.exit", async () => {
    const main = `const pino = require(${linked("pino")}); const options = { base: null, timestamp: false };
      const pretty = { target: ${linked("pino-pretty")}, options: { colorize: false } };
      const file = { target: "pino/file", level: "warn", options: { destination: process.argv[2], mkdir: true } };
      const one = pino({ ...options, transport: pretty });
      const several = pino(options, pino.transport({ targets: [pretty, file] }));
      one.info("a");
      setTimeout(() => { several.info("b"); several.warn("c"); several.error("d"); process.exit(0); }, 9);`;
    const log = join(project({}), "logs/all");
    const body = `await sim.run("1s"); console.log((await import("node:fs")).readFileSync(${JSON.stringify(log)}, "utf8").match(/"msg":"."/g).join());`;
    const lines = ["INFO: a", "INFO: b", "WARN: c", "ERROR: d", '"msg":"c","msg":"d"'];
    expect(await printedBy("a.cjs", main, { body, options: { args: [log] } })).toEqual(lines);
    expect(existsSync(log)).toBe(false);
  });

  test("each Vitest expect is reported as a property, and a failing one as a violation with its message", async () => {
    const body = `const { expect } = await import("vitest");
      expect([1]).toEqual([expect.any(Number)]);
      await expect(Promise.resolve(2)).resolves.toBe(2);
      expect.soft({ sent: 2 }, "mails").toEqual({ sent: 1 });`;
    const { checked, violation } = await run(body);
    expect(violation).toMatchObject({
      property: 'expect.soft({ sent: 2 }, "mails").toEqual({ sent: 1 })',
      message: "mails: expected { sent: 2 } to deeply equal { sent: 1 }",
    });
    expect(checked).toContain("expect([1]).toEqual([expect.any(Number)])");
  });
});

describe("HTTP requests to simulated processes that are still starting", () => {
  const files = {
    "a.cjs": `const { HOSTNAME, PORT, STEP_MS } = process.env;
      const server = require("http").createServer((_, response) => response.end(HOSTNAME));
      setTimeout(() => server.listen(PORT), STEP_MS * HOSTNAME.at(-1));`,
  };

  test.each([
    ["are distributed round-robin among the processes", 10, {}, "a-1,a-2,a-3"],
    ["skip a process that starts much more slowly than the others", 5_000, {}, "a-1,a-1,a-1"],
    [
      "all go to the first process that listens, if a stored schedule was recorded without waiting for the others",
      10,
      { skipsStarting: true },
      "a-1,a-1,a-1",
    ],
  ])("%s", async (_, stepMs, order, names) => {
    const body = `const group = sim.spawn("./a.cjs", { count: 3, env: { STEP_MS: "${stepMs}" } });
      console.log(String(await Promise.all([1, 2, 3].map(async () => (await group.fetch("/")).text()))));`;
    const { lines, hasWaitedForStart } = await run(body, files, [], order);
    expect([lines, hasWaitedForStart]).toEqual([[names], !order.skipsStarting]);
  });
});

describe("files written by a simulated process", () => {
  const files = { "data.txt": "real", "old/a": "a", "old/deep/b": "b", "gone/c": "c", "kept/d": "d" };
  const main = `import fs from "node:fs"; import fsp from "node:fs/promises"; import { finished } from "node:stream/promises";
    import { text } from "node:stream/consumers"; import { promisify } from "node:util";
    const at = (path) => new URL(path, import.meta.url);
    const read = (path) => fs.readFileSync(at(path), "utf8");
    const list = (path, options) => fs.readdirSync(at(path), options).sort().join();
    const reader = fs.openSync(at("data.txt"));
    for (const act of [
      () => finished(fs.createWriteStream(at("data.txt"), { flags: "a" }).end("+stream")),
      () => fs.readFileSync(reader, "utf8"),
      () => finished(fs.createWriteStream(at("data.txt")).end("new")),
      () => text(fs.createReadStream(at("data.txt"))),
      () => fs.fchmodSync(reader, 0o600),
      () => fs.statSync(at("data.txt")).mode.toString(8),
      () => fs.writeFileSync(at("logs/x"), ""),
      () => fs.mkdirSync(at("logs")),
      () => fs.mkdirSync(at("kept")),
      () => promisify(fs.writeFile)(at("logs/x"), "x"),
      () => fsp.writeFile(at("kept/d"), "", { flag: "wx" }),
      async () => { const file = await fsp.open(at("kept/e"), "w"); await file.write("e"); await file.sync(); await file.close(); },
      () => fs.rmdirSync(at("gone")),
      () => fsp.rm(at("gone"), { recursive: true }),
      () => [fs.existsSync(at("gone/c")), fs.mkdirSync(at("gone")), list("gone")],
      () => fsp.rename(at("old"), at("moved")),
      () => [read("moved/deep/b"), list("moved", { recursive: true }), fs.existsSync(at("old/a"))],
      () => fsp.symlink("kept", at("link")),
      () => [list("link"), fs.appendFileSync(at("link/d"), "+"), read("kept/d")],
      () => [fs.rmSync(at("link")), list("kept")],
      () => [fs.copyFileSync(at("kept/d"), at("copy")), fs.truncateSync(at("copy"), 1), read("copy")],
      () => [fs.cpSync(at("kept"), at("logs/kept"), { recursive: true }), list("logs/kept")],
      () => [fs.unlinkSync(at("data.txt")), fs.existsSync(at("data.txt"))],
      () => fs.readdirSync(at("."), { withFileTypes: true }).filter((one) => one.isDirectory()).map(({ name }) => name),
      () => [fs.writeFileSync("/dev/null", "x"), fs.readFileSync("/dev/null", "utf8")],
      () => fs.writeFileSync(1, "to the descriptor\\n"),
    ]) console.log(JSON.stringify(await (async () => act())().catch(({ code }) => code)));`;

  test("behave as in real Node, without changing the real disk", async () => {
    const real = project({ ...files, "a.mjs": main });
    const expected = execFileSync(process.execPath, [join(real, "a.mjs")], { encoding: "utf8" });
    const { lines, folder, gap, violation } = await run('sim.spawn("./a.mjs"); await sim.run("1s");', {
      ...files,
      "a.mjs": main,
    });
    expect({ gap, violation }).toEqual({});
    expect(lines).toEqual(expected.trimEnd().split("\n"));
    for (const [path, text] of Object.entries(files)) expect(readFileSync(join(folder, path), "utf8")).toBe(text);
    expect(readdirSync(folder).join()).toBe("a.mjs,a.sim.mjs,data.txt,gone,kept,node_modules,old");
    expect(readdirSync(join(folder, "kept"))).toEqual(["d"]);
    expect(statSync(join(folder, "data.txt")).mode).toBe(statSync(join(folder, "a.mjs")).mode);
  });

  test("survive a process restart, but are discarded before the next schedule", async () => {
    const file = JSON.stringify(join(project({}), "starts"));
    const code = `const fs = require("fs"); fs.appendFileSync(${file}, "x"); setInterval(() => {}, 99);`;
    const body = `await sim.run("1s"); group.processes[0].kill(); await sim.run("1s");
      console.log((await import("node:fs")).readFileSync(${file}, "utf8"));`;
    expect([await printedBy("a.cjs", code, { body }), await printedBy("a.cjs", code, { body })]).toEqual([
      ["xx"],
      ["xx"],
    ]);
  });
});

describe("the simulation sandbox", () => {
  test.each([
    ['require("node:child_process").execSync("true")', /a\.cjs calls child_process\.execSync/],
    ['try { process.report.writeReport(__dirname + "/made") } catch {}', /calls process\.report\.writeReport/],
    ['require("node:v8").writeHeapSnapshot(__dirname + "/made")', /calls v8\.writeHeapSnapshot/],
    ['require("node:fs").writeFileSync(__dirname + "/made", ""); require("./made")', /the changed file .*made/],
    ['new (require("node:sqlite").Database)(__dirname + "/made")', /calls sqlite\.Database,/],
    ['require("node:fs").mkstempSync(__dirname + "/made")', /calls fs\.mkstemp/],
    ['require("node:ffi").dlopen("libc.so.6")', /calls ffi\.dlopen/],
    ['navigator.locks.request("a", () => {})', /calls worker_threads\.locks\.request/],
    ['require("node:util").debounce(() => {}, 10)', /calls util\.debounce/],
    ['require("node:util").throttle(() => {}, 1, 10)', /calls util\.throttle/],
    ['new (require("node:net").BoundSocket)()', /calls net\.BoundSocket/],
    ['require("node:fs").renameSync(__filename, __dirname + "/node_modules")', /fs\.rename onto the folder/],
    ['new (require("ioredis"))(process.env.REDIS_URL).geoadd("a", 1, 2, "b").catch(() => {})', /GEOADD/],
    ['require("node:dns").lookup("other.example", () => {})', /calls dns\.lookup/],
    [
      `const css = require(${JSON.stringify(resolve("node_modules/lightningcss"))}); try { css.transform({}) } catch {}`,
      /calls transform of the native addon .*lightningcss/,
    ],
  ])("blocks %s and names the unsupported call", async (code, message) => {
    const { gap, violation, folder } = await run('sim.spawn("./a.cjs"); await sim.run("1s");', { "a.cjs": code });
    expect([gap, violation, existsSync(join(folder, "made"))]).toEqual([
      expect.stringMatching(message),
      undefined,
      false,
    ]);
  });

  test("blocks and reports a TCP connection that uses an unsupported protocol", async () => {
    const server = await usersServer();
    const code = `require("node:net").connect(${server.port}, "127.0.0.1").on("error", () => {}).write("hello")`;
    const { gap } = await run('sim.spawn("./a.cjs"); await sim.run("1s");', { "a.cjs": code });
    expect([gap, server.connections]).toEqual([expect.stringContaining(`a-1 connects to localhost:${server.port}`), 0]);
  });
});

test.each([
  ["", true],
  ["sim.output.length;", false],
])(
  "the timeline marks a process's output as unread unless the simulation reads sim.output (simulation code `%s`, unread: %s)",
  async (look, isUnread) => {
    const { timeline } = await run(`sim.spawn("./a.cjs"); await sim.run("1s"); ${look}`, { "a.cjs": "console.log(1)" });
    expect(timeline.entries.find(({ kind }) => kind === "output").isUnread).toBe(isUnread);
  },
);

describe("an unknown native addon in a simulation", () => {
  const ADDON = readFileSync(findAddon());
  const WITH_FALLBACK = 'try { module.exports = require("./optional.node") } catch { module.exports = "JavaScript" }';

  test("is not loaded if its package has a JavaScript fallback", async () => {
    const files = { "optional.node": ADDON, "fast.cjs": WITH_FALLBACK };
    expect(await printedBy("a.cjs", 'console.log(require("./fast.cjs"))', { files })).toEqual(["JavaScript"]);
  });

  test.each([
    ["crash", 'require("./needed.node")'],
    ["throw its own error", 'try { require("./needed.node") } catch { throw new Error("no build") }'],
    ["exit", 'try { require("./needed.node") } catch { console.log("no build"); process.exit(1) }'],
  ])("is loaded if the process would otherwise %s, while an optional addon is still skipped", async (_, load) => {
    const files = { "optional.node": ADDON, "needed.node": ADDON, "fast.cjs": WITH_FALLBACK };
    const code = `const fast = require("./fast.cjs"); ${load}; console.log(fast)`;
    expect(await printedBy("a.cjs", code, { files })).toEqual(["JavaScript"]);
  });
});

describe("a simulation's checks", () => {
  test.each([
    [
      'assert.equal(1 + 1, 3, "wrong sum");',
      { property: "assert.equal(1 + 1, 3)", place: expect.stringMatching(/a\.sim\.mjs:4$/) },
    ],
    [
      'sim.always("early", () => sim.nowMs < 500); setTimeout(() => {}, 600); await sim.run("9s");',
      { property: "early", atMs: 601 },
    ],
    ["await new Promise(() => {});", { property: "the simulation runs to its end", atMs: 600_000 }],
    [
      'sim.spawn("./crash.cjs"); await sim.run("1s");',
      { property: "no crash without faults", message: "crash-1 crashed: oops" },
    ],
    ['sim.spawn("./check.cjs"); await sim.run("1s");', { property: 'require("node:assert").ok(false)' }],
  ])("report a violation for %s", async (body, violation) => {
    const files = { "crash.cjs": 'throw new Error("oops")', "check.cjs": 'require("node:assert").ok(false);' };
    expect((await run(body, files)).violation).toMatchObject(violation);
  });

  test("list passing assertions as checked properties, and omit assertions that never ran", async () => {
    const { checked } = await run(
      'assert.ok(true, "a");\nif (false) assert.ok(2);\nif (1) assert.equal(\n"b",\n"b",\n); sim.nowMs;',
    );
    expect(checked).toEqual(["the simulation runs to its end", "assert.ok(true)", 'assert.equal("b", "b")']);
  });

  test.each([
    ['sim.spawn("./none.js")', /there is no file \.\/none\.js/],
    ['await sim.run("soon")', /"soon" is not a valid duration/],
    ['sim.always("a", async () => {}); await sim.run(5)', /returns a promise/],
    ['await sim.inject("redis-paws")', /Did you mean.*redis-pause/],
    ["const = 1", /a\.sim\.mjs could not be loaded.*line 4/],
  ])("treat %s as a usage error", async (body, message) => {
    await expect(run(body)).rejects.toMatchObject({ exitCode: 64, message: expect.stringMatching(message) });
  });
});

describe("faults in a simulation", () => {
  const files = {
    "a.mjs": `${IOREDIS}
      process.on("SIGTERM", () => console.log("SIGTERM"));
      const first = await redis.incr("n"); console.log(first, new Date().getUTCSeconds());
      setTimeout(async () => console.log(await redis.incr("n")), 3_000);`,
  };
  const at = { process: "a-1", command: "INCR n", nth: 1 };

  // ioredis resends a command after its connection breaks.
  test.each([
    [{ name: "worker-kill" }, ["2 0", "3"], 0.5],
    [{ name: "worker-kill", isBefore: true }, ["1 0", "2"], 0.5],
    [{ name: "worker-stop", ms: 2_000 }, ["1 2", "2"], 2],
    [{ name: "worker-terminate" }, ["SIGTERM", "1 0", "2"], 0],
    [{ name: "worker-clock", ms: 30_000 }, ["1 30", "2"], 0],
    [{ name: "delay-request", ms: 2_000 }, ["1 2", "2"], 2],
    [{ name: "delay-reply", ms: 99_000 }, ["1 4", "2"], 4],
    [{ name: "partition", ms: 2_000 }, ["1 2", "2"], 2],
    [{ name: "reset-after-apply" }, ["2 0", "3"]],
    [{ name: "reset" }, ["1 0", "2"]],
    [{ name: "redis-restart" }, ["1 0", "2"], 0],
    [{ name: "redis-failover" }, ["1 0", "1"], 0],
  ])("%o has the expected effect on a Redis client's replies and timing", async (fault, lines, firstAtS) => {
    const observed = await run('sim.spawn("./a.mjs"); await sim.run("4s"); await sim.settle("4s");', files, [
      { at, ...fault },
    ]);
    expect(observed.lines).toEqual(lines);
    if (firstAtS !== undefined) expect(observed.times[0]).toBe(firstAtS);
  });

  test("the simulation's own client still reaches Redis while it is down for the spawned processes", async () => {
    const body = `const { Redis } = await import("ioredis"); const own = new Redis(sim.redis.url); await own.ping();
      sim.spawn("./a.mjs"); await sim.run("1s"); console.log(await own.get("n")); await sim.run("9s");`;
    const { lines, times } = await run(body, files, [{ at, name: "redis-kill(emptied=no)", ms: 2_000 }]);
    expect([lines[0], times[0], lines[1][0], times[1] >= 2]).toEqual(["null", 1, "1", true]);
  });

  describe("a fault that a search prints has the same effect when it is passed to sim.inject", () => {
    // The second INCR runs at 1.25 s. Its value shows whether keys survived and whether it ran twice. The last line
    // shows whether scripts survived.
    const probe = {
      "a.mjs": `${IOREDIS}
        process.on("SIGTERM", () => console.log("SIGTERM")); redis.on("error", () => {});
        const sha = await redis.script("LOAD", "return 1");
        console.log(await redis.incr("n")); redis.once("close", () => console.log("closed"));
        const wait = () => new Promise((resolve) => setTimeout(resolve, 1_250));
        await wait(); console.log(await redis.incr("n"), new Date().getUTCSeconds());
        await wait(); console.log(await redis.script("EXISTS", sha));`,
    };
    const [inProxy, afterCommand] = ["command=INCR, nth=2", "on=command(INCR), nth=2"];
    const justBefore = "at=1240ms";
    const places = {
      "delay-request": inProxy,
      "delay-reply": inProxy,
      "reset-after-apply": inProxy,
      reset: justBefore,
      partition: justBefore,
      "redis-kill(emptied=no)": justBefore,
      refuse: justBefore,
      "redis-loading": justBefore,
      "redis-misconf": justBefore,
      "redis-oom": justBefore,
      "redis-read-only": justBefore,
      "redis-script-flush": justBefore,
      "reset-handshake": justBefore,
      "redis-restart": `${afterCommand}, after=1ms`,
    };
    const play = (first, faults) => run(`sim.spawn("./a.mjs"); ${first}; await sim.run("14s");`, probe, faults);

    // Skip faults that need a replica or PostgreSQL, and `close-handshake`, which sim.inject lacks.
    test.each(COMMAND_FAULTS.filter((name) => !/failover|lag|postgres|close/.test(name)))(
      "when the fault is %s",
      async (name) => {
        const fault = { name, ...(SEARCH_FAULTS[name].written.ms && { ms: 2_000 }) };
        const place = places[name] ?? afterCommand;
        const written = writeFault(fault);
        const placed = written.endsWith(")") ? `${written.slice(0, -1)}, ${place})` : `${written}(${place})`;
        const searched = await play("", [{ ...fault, at: { ...at, nth: 2 } }]);
        const injected = await play(`await sim.inject("${placed}")`, []);
        expect([searched.struck.length, injected.gap, injected.lines]).toEqual([1, undefined, searched.lines]);
        for (const [index, atS] of searched.times.entries()) expect(injected.times[index]).toBeCloseTo(atS, 0);
      },
    );
  });

  test("a scheduled fault is injected only during sim.run, not during sim.sleep", async () => {
    const { struck } = await run('sim.spawn("./a.mjs"); await sim.sleep("1s");', files, [{ at, name: "reset" }]);
    expect(struck).toEqual([]);
  });

  test.each([
    ["redis-pause(for=2s)", 2],
    ["worker-stop(target=worker:1, for=1s)", 1],
    ["delay-reply(command=INCR, base=1500ms, target=client:1, for=2s)", 1.5],
    ["partition(target=client:1)", 3],
  ])("sim.inject(%j) delays the first reply by %d s", async (fault, seconds) => {
    const { times, gap } = await run(
      `sim.spawn("./a.mjs"); await sim.inject("${fault}"); await sim.run("3s"); await sim.settle("1s");`,
      files,
    );
    expect([gap, times[0]]).toEqual([undefined, seconds]);
  });
});

/** Runs one program for 4 s with faults and 4 s without. */
const runProgram = (code, { options = {}, faults = [], schedule = {}, during = "", order = {} } = {}) => {
  const body = `sim.spawn("./a.mjs"); await sim.run("1s"); ${during}; await sim.run("3s"); await sim.settle("4s");`;
  const files = {
    "a.mjs": `${IOREDIS} ${code}`,
    "a.sim.mjs": `import { Redis } from "ioredis"; ${simulationOf(body, options)}`,
  };
  return run("", files, [], { schedule: { seed: 1, faults, ...schedule }, ...order });
};
const faultAt = (command, name, ms) => [{ name, ms, at: { process: "a-1", command, nth: 1 } }];
const WAIT = "await new Promise((resolve) => setTimeout(resolve, 100));";

describe("a simulation with several Redis servers", () => {
  const readBoth = (other) => `const other = new Redis("${other}").on("error", () => {});
    await redis.set("a", 1); ${WAIT} console.log(await other.get("a"), await other.set("b", 1).catch(({ message }) => message.slice(0, 8)));`;

  test("reports two undeclared addresses and shows how to declare them", async () => {
    const { gap } = await runProgram(readBoth("cache.example:7002"));
    expect(gap).toMatch(/a-1 uses Redis at localhost:6379 and at cache\.example:7002.*address: "cache\.example:7002"/);
  });

  test.each([
    ["127.0.0.1:6379", undefined, "1 OK"],
    ["cache.example:7002", { address: "redis://Cache.example:7002" }, "null OK"],
    ["cache.example:6379", { address: "cache.example", sameAs: "127.0.0.1" }, "1 OK"],
    ["localhost:6380", { address: "127.0.0.1:6380", replicaOf: "localhost:6379" }, "1 READONLY"],
  ])(
    "routes the address %s according to the declaration %o (read and write results: %s)",
    async (address, declared, line) => {
      const { gap, lines } = await runProgram(readBoth(address), { options: { redis: declared && [declared] } });
      expect([gap, lines]).toEqual([undefined, [line]]);
    },
  );

  test.each([
    ["SENTINEL", 'new Redis({ sentinels: nodes, name: "main" })'],
    ["CLUSTER", "new Redis.Cluster(nodes)"],
  ])("rejects a multi-node client because %s is unsupported, not because of its addresses", async (name, client) => {
    const code = `import { Redis } from "ioredis"; const nodes = [7000, 7001].map((port) => ({ host: "127.0.0.1", port }));`;
    const { gap } = await run('sim.spawn("./a.mjs"); await sim.run("1s");', { "a.mjs": `${code} ${client}.get("a");` });
    expect(gap).toContain(`does not support ${name}`);
  });

  const withReplica = { redis: [{ address: "replica.example", replicaOf: "localhost" }] };

  test("serves stale values from a lagging replica, which later receives the writes and pub/sub messages", async () => {
    const code = `const [replica, listener] = [1, 2].map(() => new Redis("replica.example"));
      await listener.on("message", (_, text) => console.log(text)).subscribe("news");
      await redis.set("a", 1); await redis.publish("news", "came"); ${WAIT}
      console.log(await replica.get("a"), await redis.wait(1, 50), await redis.wait(1, 0), await replica.get("a"));`;
    const { lines, times } = await runProgram(code, {
      options: withReplica,
      faults: faultAt("SET a", "replica-lag", 2_000),
    });
    expect([lines, times]).toEqual([
      ["came", "null 0 1 1"],
      [2, 2],
    ]);
  });

  test.each([
    ["partition(target=node:2-node:1, for=3s)", "null 1"],
    ["partition(a=node:1, b=node:3, for=3s)", "1 null"],
    ["latency(target=node:2-node:1, base=500ms, for=3s)", "null 1"],
  ])("delays only the targeted replica for sim.inject(%j), and lets it catch up", async (fault, values) => {
    const code = `const replicas = ["a.example", "b.example"].map((host) => new Redis(host));
      const read = async () => console.log(String(await replicas[0].get("a")), String(await replicas[1].get("a")));
      setTimeout(() => redis.set("a", 1), 2_000); setTimeout(read, 2_100); setTimeout(read, 4_900);`;
    const options = { redis: ["a.example", "b.example"].map((address) => ({ address, replicaOf: "localhost" })) };
    const { lines } = await runProgram(code, { options, during: `await sim.inject("${fault}")` });
    expect(lines).toEqual([values, "1 1"]);
  });

  test("delays replication when the primary has added latency", async () => {
    const code = `const replica = new Redis("a.example");
      const read = async () => console.log(String(await replica.get("a")));
      setTimeout(() => redis.set("a", 1), 2_000); setTimeout(read, 2_100); setTimeout(read, 4_900);`;
    const options = { redis: [{ address: "a.example", replicaOf: "localhost" }] };
    const during = 'await sim.inject("latency(target=node:1, base=500ms, for=3s)")';
    expect((await runProgram(code, { options, during })).lines).toEqual(["null", "1"]);
  });

  test("kills only the server that received the targeted command", async () => {
    const code = `const other = new Redis("cache.example").on("error", () => {}); await other.ping();
      redis.get("a").then(() => console.log("first")); ${WAIT} await other.get("b"); console.log("second");`;
    const options = { redis: [{ address: "cache.example" }] };
    expect(
      (await runProgram(code, { options, faults: faultAt("GET a", "redis-kill(emptied=no)", 2_000) })).lines,
    ).toEqual(["second", "first"]);
  });

  test("lets sim.inject target an additional server by its node number", async () => {
    const code = `const other = new Redis("cache.example"); setTimeout(async () => {
      for (const one of [redis, other]) console.log(await one.set("a", 1).catch(({ message }) => message.slice(0, 3))); }, 2_000);`;
    const options = { redis: [{ address: "cache.example" }] };
    const { lines } = await runProgram(code, { options, during: 'await sim.inject("redis-oom(target=node:2)")' });
    expect(lines).toEqual(["OK", "OOM"]);
  });

  test.each([
    [{ redis: [{ address: "a b:x" }] }, /"a b:x" is not a valid address/],
    [{ redis: [{ address: "a" }, { address: "a:6379" }] }, /a:6379 is declared twice/],
    [{ redis: [{ address: "a", replicaOf: "a" }] }, /which is a replica itself/],
    [{ start: "soon" }, /"soon" is not a time/],
  ])("rejects the options %j with a usage error", async (options, message) => {
    await expect(runProgram("", { options })).rejects.toMatchObject({
      exitCode: 64,
      message: expect.stringMatching(message),
    });
  });
});

describe("simulated Redis error faults", () => {
  const code = `const sha = await redis.script("LOAD", "return 1"); await redis.ping();
    const replies = [];
    for (const args of [["GET", "a"], ["DEL", "a"], ["SET", "a", 1], ["EVAL", "return redis.call('INCR', 'n')", 0], ["EVALSHA", sha, 0]])
      replies.push(await redis.call(...args).then(() => "ok", ({ message }) => message.split(" ")[0]));
    console.log(String(replies));`;
  const during = 'console.log(await new Redis(sim.redis.url).set("own", 1))';

  test.each([
    ["redis-oom", ["ok,ok,OOM,OOM,ok", "OK"]],
    ["redis-read-only", ["ok,READONLY,READONLY,READONLY,ok", "OK"]],
    ["redis-script-flush", ["ok,ok,ok,ok,NOSCRIPT", "OK"]],
    // ioredis sees in INFO that the server is loading, and waits.
    ["redis-loading", ["OK", "ok,ok,ok,ok,NOSCRIPT"]],
  ])("%s rejects the same commands as real Redis, except from the simulation's own client", async (name, lines) => {
    expect((await runProgram(code, { during, faults: faultAt("PING", name, 2_000) })).lines).toEqual(lines);
  });

  test("redis-loading returns LOADING to a client without a ready check", async () => {
    const eager = `const eager = new Redis({ enableReadyCheck: false }).on("error", () => {});
      console.log(await eager.get("a").catch(({ message }) => message));`;
    const { lines } = await runProgram(eager, { faults: faultAt("GET a", "redis-loading", 2_000) });
    expect(lines).toEqual(["LOADING Redis is loading the dataset in memory"]);
  });

  test("each recorded Redis command is tagged with the traits, such as 'write', that decide which error faults apply to it", async () => {
    const { commands } = await runProgram(code, { order: { keeps: "timeline" } });
    expect(commands.slice(2).map(({ traits }) => String(traits))).toEqual([
      "redis",
      "redis,write",
      "redis,write,memory",
      "redis,write,memory",
      "redis,hash",
    ]);
  });

  test("reset-handshake resets the current connection, and then the next one before its handshake completes", async () => {
    const events = `for (const name of ["connect", "ready"]) redis.on(name, () => console.log(name)); await redis.get("a").catch(() => {});`;
    const { lines } = await runProgram(events, { faults: faultAt("GET a", "reset-handshake") });
    expect(String(lines)).toBe("connect,ready,connect,connect,ready");
  });

  test("close-handshake ends the next connection without an error", async () => {
    const events = `for (const name of ["error", "close"]) redis.on(name, () => console.log(name)); await redis.get("a").catch(() => {});`;
    const { lines } = await runProgram(events, { faults: faultAt("GET a", "close-handshake") });
    expect(String(lines)).toBe("error,close,close");
  });
});

test.each([
  [{ start: "2028-02-29T23:30:00+01:00" }, {}, "2028-02-29T22:30"],
  [{ start: "2028-02-29T23:30:00" }, {}, "2028-02-29T23:30"],
  [{ start: "2028-02-29" }, { startMs: 86_400_000 }, "1970-01-02T00:00"],
])(
  "with the options %o and the schedule %o, the clocks of simulated processes and Redis start at %s",
  async (options, schedule, time) => {
    const code = `for (const ms of [Date.now(), performance.timeOrigin, 1_000 * (await redis.time())[0]]) console.log(new Date(ms).toISOString().slice(0, 16));`;
    expect((await runProgram(code, { options, schedule })).lines).toEqual([time, time, time]);
  },
);

describe("busy loop detection by an event budget", () => {
  const schedule = { budget: { events: 300, eventsPerSecond: 500 } };

  test("reports a loop that exceeds the budget, with its Redis commands and stack", async () => {
    const { violation } = await runProgram('async function poll() { for (;;) await redis.get("job:1"); } poll();', {
      schedule,
    });
    expect(violation).toMatchObject({
      property: "no busy loop",
      message: expect.stringMatching(/^a-1 is in a busy loop.*\nIt sent GET job:\* \d+ times\..*at poll \(.*a\.mjs:2/s),
      place: expect.stringMatching(/a\.mjs:2$/),
    });
  });

  test.each([
    ["a burst within it", 'for (let n = 0; n < 280; n++) await redis.get("a");'],
    ["a poll that pauses, however long it goes on", 'setInterval(() => redis.get("a"), 20);'],
  ])("does not report %s", async (_, code) => {
    const { violation, checked } = await runProgram(code, { schedule });
    expect([violation, checked]).toEqual([undefined, expect.arrayContaining(["no busy loop"])]);
  });
});
