import { dirname, relative, sep } from "node:path";
import { z } from "zod";
import { expandSecretPlaceholders } from "../core/config/secret-variables.ts";
import { messageOf, UsageError } from "../core/errors.ts";
import { parseJson } from "../core/text-file.ts";
import { integersSchema } from "./format-1.ts";
import { type CrdtRef, regionNamesSchema } from "./plan.ts";
import { recordingSchema } from "./world/recorded-steps.ts";

const REPLAY_SCHEMA = "harness.counterexample/2";
const FORMAT_1 = "harness.counterexample/1";

const failureShape = {
  crdt: z.object({
    name: z.string().min(1),
    /** The CRDT as it was named on the command line: a name, or a path relative to the working directory of the run. */
    argument: z.string().min(1),
    /** The path of a user's module, relative to this file. */
    module: z.string().optional(),
    options: z.record(z.string(), z.unknown()).optional(),
    /** The user's custom replica ids. The stored steps still refer to regions by their default ids. */
    regionNames: regionNamesSchema.optional(),
  }),
  seed: z.int(),
  /**
   * The generator version that produced the schedule from `seed` and `index`. If absent, it equals the file's format
   * version.
   */
  generator: z.int().positive().optional(),
  index: z.int(),
  oracle: z.string(),
  expected: z.string(),
  actual: z.string(),
};

const replaySchema = z.object({ schema: z.literal(REPLAY_SCHEMA), ...failureShape, ...recordingSchema.shape });
const format1Schema = z.object({ schema: z.literal(FORMAT_1), ...failureShape, ...integersSchema.shape });

/** The content of a counterexample file. It has everything that a replay needs. */
export type ReplayFile = z.infer<typeof replaySchema>;
export type ReplayContent = Omit<ReplayFile, "schema">;

/** A counterexample file in the legacy format 1, which is migrated when it is replayed. */
export type Format1File = z.infer<typeof format1Schema>;
export type AnyContent = ReplayContent | Format1File;

export const generatorOf = (content: AnyContent): number => content.generator ?? ("schedule" in content ? 1 : 2);

/**
 * A counterexample, either as an object that this process produced, or as JSON text from a stored file or a remote
 * agent.
 */
export type CounterexampleFile = ReplayContent | string;

export const counterexampleText = (file: CounterexampleFile): string =>
  typeof file === "string" ? file : formatReplayFile(file);

/**
 * Returns a counterexample's content, parsing it if it is text.
 * @param where the file's path, for error messages
 */
export const contentOf = (file: CounterexampleFile, where: string): AnyContent =>
  typeof file === "string" ? parseReplayFile(file, where) : file;

/**
 * Parses a counterexample file.
 * @param where the file's path, for error messages
 * @throws UsageError if the file is truncated, is not a counterexample, or has an unsupported version
 */
export function parseReplayFile(text: string, where: string): ReplayFile | Format1File {
  let json: unknown;
  try {
    json = parseJson(text);
  } catch (error) {
    throw new UsageError(`${where} cannot be read as a counterexample: ${messageOf(error)}.`, {
      code: "BAD_REPLAY",
    });
  }
  const found = typeof json === "object" && json !== null ? (json as { schema?: unknown }).schema : undefined;
  if (found !== REPLAY_SCHEMA && found !== FORMAT_1) {
    const isOther = typeof found === "string" && found.startsWith("harness.counterexample/");
    throw new UsageError(
      isOther
        ? `${where} is a counterexample in an unsupported format (${found}). This version of Holdfast reads up to ${REPLAY_SCHEMA}. Use the version that wrote it, or a newer one.`
        : `${where} is not a Holdfast counterexample: its "schema" is ${JSON.stringify(found)}, not "${REPLAY_SCHEMA}".`,
      { code: "BAD_REPLAY" },
    );
  }
  const parsed = (found === FORMAT_1 ? format1Schema : replaySchema).safeParse(expandSecretPlaceholders(json));
  if (parsed.success) {
    if (parsed.data.schema === FORMAT_1) return parsed.data;
    const missing = unsentMessage(parsed.data);
    const problem =
      missing === undefined
        ? impossibleIndex(parsed.data)
        : `message ${missing} is delivered, but no earlier step sends it`;
    if (problem === undefined) return parsed.data;
    throw new UsageError(`${where} is damaged: ${problem}.`, { code: "BAD_REPLAY" });
  }
  const problems = parsed.error.issues.map(({ path, message }) => `  - ${path.join(".")}: ${message}`);
  throw new UsageError(`${where} is damaged:\n${problems.join("\n")}`, { code: "BAD_REPLAY" });
}

/**
 * Validates a counterexample's message references. Returns the first message number that a step uses before any step
 * has sent it.
 */
function unsentMessage({ steps, regions }: ReplayFile): number | undefined {
  const sent = new Set<number>();
  for (const step of steps) {
    if (!("message" in step)) continue;
    if (step.event !== "send" && !sent.has(step.message)) return step.message;
    if (step.event === "forward") sent.add(step.as);
    const copies = step.event === "send" && step.to === undefined ? regions - 1 : 1;
    for (let copy = 0; copy < copies; copy++) sent.add(step.message + copy);
  }
  return undefined;
}

/**
 * Returns an error message if a step's list index exceeds the list's greatest possible length. Undos count as inserts,
 * because they can restore an item twice.
 */
function impossibleIndex({ steps }: ReplayFile): string | undefined {
  let items = 0;
  for (const [at, step] of steps.entries()) {
    if (step.event !== "operation") continue;
    const { kind, index = 0 } = step;
    if (index > items) return `steps.${at}.index is ${index}, but the list has at most ${items} items at that step`;
    if (kind === "insert" || kind === "undo") items++;
  }
  return undefined;
}

/** The text of a replay file. The same counterexample always gives the same bytes. */
export function formatReplayFile(replay: AnyContent): string {
  if ("schedule" in replay) return `${JSON.stringify(replay, undefined, 2)}\n`;
  const { crdt, steps, cells, ...rest } = replay;
  // One step a line, so that two counterexamples can be compared by eye.
  const lines = (items: readonly unknown[]) =>
    items.length === 0 ? "[]" : `[\n${items.map((item) => `    ${JSON.stringify(item)}`).join(",\n")}\n  ]`;
  const head = JSON.stringify({ schema: REPLAY_SCHEMA, crdt, ...rest }, undefined, 2).slice(0, -2);
  return `${head},\n  "cells": ${lines(cells)},\n  "steps": ${lines(steps)}\n}\n`;
}

/**
 * Serializes a counterexample with the user's module path relative to the file, so that it replays from any directory.
 * @param path the counterexample file's absolute path
 */
export function placeReplayFile(replay: AnyContent, path: string, module: string): string {
  const way = relative(dirname(path), module).replaceAll(sep, "/");
  return formatReplayFile({ ...replay, crdt: { ...replay.crdt, module: way } });
}

/** Returns the fields that identify a CRDT in a counterexample file. */
export function crdtOf({ name, argument, options, regionNames }: CrdtRef): ReplayFile["crdt"] {
  return { name, argument: argument ?? name, options, ...(regionNames && { regionNames }) };
}
