// The one record of what a sandbox has refused. The guard, the traps and the replacement of `sendmail` append to it.
import { appendFileSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { tryOr } from "../core/try-or.ts";
import { currentSandbox, REFUSED_PORT, SANDBOX_FILES, type SandboxSettings } from "./current.ts";
import type { Refusal } from "./refusal.ts";

const refusalSchema = z.object({
  action: z.enum(["connect", "write", "start", "load", "mail"]),
  target: z.string(),
  caller: z.string().optional(),
  server: z.enum(["postgres", "redis"]).optional(),
});

export const fileOfRecord = ({ folder }: SandboxSettings): string => join(folder, SANDBOX_FILES.refusals);

export function appendRefusal(file: string, refusal: Refusal): void {
  appendFileSync(file, `${JSON.stringify(refusal)}\n`);
}

/** Whether a server of the run has listened on this port of localhost. */
export const isRunsPort = (port: number | string, { folder }: SandboxSettings): boolean =>
  tryOr(() => readFileSync(join(folder, SANDBOX_FILES.ports, String(port)), "utf8") !== REFUSED_PORT, false);

/** Every entry of a record, in order. */
export const readRecord = (file: string): Refusal[] =>
  (tryOr(() => readFileSync(file, "utf8"), "").match(/^.+\n/gm) ?? []).map((line) =>
    refusalSchema.parse(JSON.parse(line)),
  );

/** A connection to a server of the run that had not started yet, or was down, looks like a refusal at first. */
export const isOfRunsServer = ({ target }: Refusal, settings = currentSandbox()): boolean =>
  settings !== undefined && target.startsWith("localhost:") && isRunsPort(target.split(":")[1]!, settings);

const ignoreRules: ((refusal: Refusal) => boolean)[] = [];

/** Keeps the refusals that the user has declared irrelevant out of the verdict. */
export function ignoreRefusals(isIgnored: (refusal: Refusal) => boolean): void {
  ignoreRules.push(isIgnored);
}

/** The first refusal of each target. */
export function readRefusals(settings: SandboxSettings): Refusal[] {
  const byTarget = Map.groupBy(readRecord(fileOfRecord(settings)), ({ target }) => target);
  return [...byTarget.values()]
    .map((same) => same.find(({ server }) => server) ?? same[0]!)
    .filter((refusal) => !isOfRunsServer(refusal, settings) && !ignoreRules.some((isIgnored) => isIgnored(refusal)));
}
