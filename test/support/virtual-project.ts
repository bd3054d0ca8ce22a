import { cpSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { bin, folderForTest } from "./run-harness.ts";

/** Creates a project with the fixture programs for virtual time, and a function that runs the CLI in it. */
export function project() {
  const cwd = folderForTest();
  cpSync("test/fixtures/app/virtual", cwd, { recursive: true });
  writeFileSync(join(cwd, "package.json"), JSON.stringify({ scripts: { start: "node server.mjs" } }));
  mkdirSync(join(cwd, "node_modules"));
  for (const name of ["ioredis", "pg"]) symlinkSync(resolve("node_modules", name), join(cwd, "node_modules", name));
  symlinkSync(resolve("."), join(cwd, "node_modules", "holdfast"));
  async function harness(args: string[], env = {}) {
    const { stdout, stderr, exitCode } = await execa(process.execPath, [bin, ...args], { cwd, env, reject: false });
    const result = stdout.startsWith("{") ? JSON.parse(stdout) : undefined;
    const named = (state: string) =>
      result?.properties.filter((one) => one.state === state).map(({ name }) => name) as string[];
    return { exitCode, stdout, stderr, result, violated: named("violated"), held: named("held") };
  }
  const app = (...args: string[]) =>
    harness(["app", "--virtual", "--json", "--seed", "1", "--schedules", "150", "--bail", ...args]);
  return { cwd, harness, app };
}
