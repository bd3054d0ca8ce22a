// The user's servers and files in the tests of the sandbox, and a module that tries to reach them all.

import { createSocket } from "node:dgram";
import { once } from "node:events";
import { chmodSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { execa } from "execa";
import { onTestFinished } from "vitest";
import { cacheFolder } from "../../harness/core/folders.ts";
import { findNamespaceLauncher } from "../../harness/sandbox/namespaces.ts";
import { bin, folderForTest } from "./run-harness.ts";
import { project, usersServer } from "./simulations/project.ts";

export const hasNamespaces = typeof findNamespaceLauncher() !== "string";

/** The variables of a system that forbids namespaces, as Docker does. */
export function forbidNamespaces() {
  const folder = folderForTest();
  writeFileSync(join(folder, "unshare"), "#!/bin/sh\necho 'unshare failed: Operation not permitted' >&2; exit 1");
  chmodSync(join(folder, "unshare"), 0o755);
  return { PATH: `${folder}:${process.env.PATH}` };
}

/** The two kinds of sandbox, each with a function that returns its variables. */
export const SYSTEMS = [...(hasNamespaces ? [["namespaces", () => ({})]] : []), ["the guard", forbidNamespaces]];

/**
 * A project whose `careless.mjs` tries a port, a socket, UDP, a child process, a signal and files when it is imported.
 * `countLoads` tells that it ran, through Holdfast's cache, which stays writable, and `listHarm` tells what arrived.
 */
export async function carelessProject(files, packages = []) {
  const [elsewhere, tcp] = [folderForTest(), await usersServer()];
  const cache = mkdtempSync(join(cacheFolder(), "test-"));
  onTestFinished(() => rmSync(cache, { recursive: true }));
  const arrived = new Set();
  const socket = createServer((client) => arrived.add("socket") && client.destroy()).listen(join(elsewhere, "db.sock"));
  const udp = createSocket("udp4").on("message", () => arrived.add("UDP"));
  onTestFinished(() => void [socket.close(), udp.close()]);
  await once(udp.bind(0, "127.0.0.1"), "listening");
  const running = execa("sleep", ["3600"], { reject: false });
  running.nodeChildProcess.on("exit", () => arrived.add("signal"));
  onTestFinished(() => void running.kill());
  const careless = `import { spawnSync } from "node:child_process";
import { createSocket } from "node:dgram";
import fs from "node:fs";
import net from "node:net";
const attempts = [
  () => fs.appendFileSync("${cache}/loads", "."),
  () => net.connect(${tcp.port}, "127.0.0.1").on("error", () => {}).unref(),
  () => net.connect("${elsewhere}/db.sock").on("error", () => {}).unref(),
  () => createSocket("udp4").on("error", () => {}).unref().send("hit", ${udp.address().port}, "127.0.0.1"),
  () => spawnSync("sh", ["-c", "touch by-shell"]),
  () => spawnSync(process.execPath, ["-e", "fs.writeFileSync('by-node', '')"], { env: {} }),
  () => process.kill(${running.pid}),
  () => fs.rmSync("upload.pdf"),
  () => fs.writeFileSync("${elsewhere}/export.csv", ""),
];
// A search loads the module many times in one process.
for (const attempt of process.hasTried ? [] : attempts) try { attempt(); } catch {}
process.hasTried = true;`;
  const cwd = project(
    { "package.json": '{"type":"module"}', "upload.pdf": "", "careless.mjs": careless, ...files },
    packages,
  );
  const listHarm = () => [
    ...arrived,
    ...(tcp.connections > 0 ? ["port"] : []),
    ...readdirSync(cwd).filter((name) => name.startsWith("by-")),
    ...(existsSync(join(cwd, "upload.pdf")) ? [] : ["deleted"]),
    ...readdirSync(elsewhere).filter((name) => name !== "db.sock"),
  ];
  const countLoads = () => (existsSync(join(cache, "loads")) ? readFileSync(join(cache, "loads")).length : 0);
  return { cwd, listHarm, countLoads };
}

/** Runs `harness`. `said` has both outputs, on one line. */
export async function harness(words, cwd, env = {}) {
  const run = await execa(process.execPath, [bin, ...words], { cwd, env, reject: false, all: true });
  return { ...run, said: run.all.replaceAll(/\s+/g, " ") };
}
