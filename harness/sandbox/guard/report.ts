// Finds who made a call, and records a refusal for the run's messages.
import fs from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { tryOr } from "../../core/try-or.ts";
import { SANDBOX_FILES, type SandboxSettings } from "../current.ts";
import { choosePathToAllow, describeAttempt, findAllowingOption, type Refusal } from "../refusal.ts";

/** The originals, because a simulation or the user's tests may replace these functions later. */
export const realFs: typeof fs = { ...fs };
const STACK_FRAMES = 30;

/** The `file:line` of each caller outside Node and the guard, the innermost first. */
export function listCallers(): string[] {
  const { stackTraceLimit } = Error;
  Reflect.set(Error, "stackTraceLimit", STACK_FRAMES);
  const { stack = "" } = new Error();
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  return [...String(stack).matchAll(/^ +at (?:.*?\(|async )?((?:file:\/\/)?\/.+:\d+):\d+\)?$/gm)]
    .map(([, place = ""]) => (place.startsWith("file:") ? fileURLToPath(place) : place))
    .filter((place) => !place.includes(SANDBOX_FILES.guard));
}

/** Whether Holdfast made the call. The user's modules run in Holdfast's processes too, so the process does not tell. */
export const isOwnCall = (callers: readonly string[], { distFolder }: SandboxSettings): boolean =>
  callers.length > 0 && callers.every((place) => place.startsWith(distFolder));

/** A package manager's logs, caches and update checks are no part of the program under test. */
const IS_PACKAGE_MANAGER = /\/(np[mx](-cli)?|pnp[mx]|yarn(pkg|-[\d.]+)?|corepack)(\.[cm]?js)?$/.test(
  process.argv[1] ?? "",
);

const recorded = new Set<string>();

/** Records a refusal once, and returns the message for the program's own error. */
export function recordRefusal(refusal: Refusal, callers: readonly string[], settings: SandboxSettings): string {
  const isUsers = (place: string) => !place.startsWith(settings.distFolder);
  const line = callers.find((place) => isUsers(place) && !place.includes("/node_modules/"));
  const caller = line ?? process.argv.slice(1, 2).find(isUsers);
  const text = `${JSON.stringify({ ...refusal, caller })}\n`;
  // The folder is gone if the run has just ended.
  const isOfManager = IS_PACKAGE_MANAGER && (refusal.action === "write" || refusal.action === "connect");
  if (!recorded.has(text) && !isOfManager)
    tryOr(() => realFs.appendFileSync(join(settings.folder, SANDBOX_FILES.refusals), text), undefined);
  recorded.add(text);
  const option = findAllowingOption(refusal, choosePathToAllow(refusal.target, settings));
  return `${describeAttempt(refusal)}, which Holdfast's sandbox refuses. ${option} allows it.`;
}
