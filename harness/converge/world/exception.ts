import { relative } from "node:path";
import { messageOf } from "../../core/errors.ts";
import { listUserStackFrames } from "../../core/load-module.ts";
import type { World } from "./world.ts";

/** The frames of an error's stack, without those of the IndexedDB that Holdfast provides. */
const listUserFrames = (error: unknown): { file: string; line: number }[] =>
  listUserStackFrames(String(Object(error).stack)).filter(
    ({ file }) => !file.includes("/node_modules/fake-indexeddb/"),
  );

/**
 * The file and line of an exception in the user's code, or else in a library. The file is relative, and so the same on
 * every machine.
 */
export function locateError(error: unknown): string | undefined {
  const frames = listUserFrames(error);
  const frame = frames.find(({ file }) => !file.includes("node_modules")) ?? frames[0];
  return frame && `${relative(process.cwd(), frame.file)}:${frame.line}`;
}

/**
 * Fails the schedule because the code under test threw.
 * @param thrower the failure message's prefix, such as `merge() `
 * @param checkOracle the failure code to use instead of CRASH, if the user's own `check` function threw
 */
export function failByException(
  world: World,
  region: number,
  error: unknown,
  thrower = "",
  checkOracle?: string,
): void {
  if (world.failure !== undefined) {
    world.failure.thrown ||= thrower === "";
    return;
  }
  const threw = `threw ${error instanceof Error ? error.name : typeof error}: ${messageOf(error)}`;
  const [top] = listUserFrames(error);
  // Group exceptions by the line that threw, because their messages contain keys and numbers that vary between
  // schedules.
  const about = top ? `${relative(process.cwd(), top.file)}:${top.line}` : threw.replaceAll(/\d+/g, "#").slice(0, 100);
  const place = locateError(error);
  world.failure = {
    oracle: checkOracle ?? "CRASH",
    event: world.event,
    region,
    expected: checkOracle ? `${thrower}passes` : "no exception",
    actual: `${thrower}${threw}`,
    about: place === undefined || place === about ? about : `${about}, called from ${place}`,
    place,
    thrown: true,
  };
}
