import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect } from "vitest";
import { openCommand, thisPackage, variablesFor } from "./package.ts";

/**
 * Gives the tests of a `describe` block the command and the files of an unpacked release, and removes them afterwards.
 */
export function useProject(release: string, cwd: string) {
  const command = openCommand(thisPackage, cwd, variablesFor(release));
  afterAll(async () => {
    await command.close();
    rmSync(cwd, { recursive: true, force: true });
  });

  const text = (path: string) => readFileSync(join(cwd, path), "utf8");
  const json = (path: string) => JSON.parse(text(path));
  const stored = (...paths: string[]) => paths.filter((path) => existsSync(join(cwd, path)));
  const apps = () => readdirSync(cwd).filter((name) => /^app(-|$)/.test(name));

  /**
   * Runs a command and accepts any verdict, because verdicts may be corrected. Usage errors and crashes fail the test.
   */
  async function harness(...args: string[]) {
    const ended = await command.run(...args);
    expect(ended.exitCode, `${args.join(" ")}: ${ended.stderr}`).toBeLessThanOrEqual(2);
    return ended;
  }
  const resultOf = async (...args: string[]) => JSON.parse((await harness(...args, "--json")).stdout);
  return { text, json, stored, apps, harness, resultOf };
}

/** Copies a stored result under another id, because a run cannot be compared with itself. Returns the copy's path. */
export function copyAsOtherRun(cwd: string, folder: string): string {
  const result = JSON.parse(readFileSync(join(cwd, folder, "result.json"), "utf8"));
  const path = join(cwd, `${folder.replaceAll("/", "-")}-copy.json`);
  writeFileSync(path, JSON.stringify({ ...result, id: "copy" }));
  return path;
}
