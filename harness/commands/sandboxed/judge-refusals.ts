// Lets the sandbox's refusals reach the verdict. After a refusal, the program did not do what it does in production.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { listFolder } from "../../core/env-files.ts";
import { tryOr } from "../../core/try-or.ts";
import type { Result } from "../../results/result-schema.ts";
import { currentSandbox } from "../../sandbox/current.ts";
import { explainRefusals, inferRefusedWrites } from "../../sandbox/explain.ts";
import { readRefusals } from "../../sandbox/record.ts";
import { type Property, REFUSALS_PROPERTY } from "../../verdict/property.ts";
import { isNewViolation } from "../../verdict/verdict.ts";

/**
 * The properties of locks and replicas that an unexpected error can break. It cannot make two holders overlap, or
 * replicas diverge.
 */
const BROKEN_BY_AN_ERROR = /^(no crash|progress|jobs|renewal)\b/;

const STUB_ADVICE = "An HTTP server can get a stub instead, under `services` in a --scenario file.";

const ALLOW_PORT = /--allow-port \d+/g;

const isOfService = ({ kind }: Result): boolean => kind === "app" || kind === "simulation";

/** The text of each file in a run's `output` folders. */
function* readOutputs(folder: string, isOutput = false): Generator<string> {
  for (const entry of listFolder(folder)) {
    const path = join(folder, entry.name);
    if (entry.isDirectory()) yield* readOutputs(path, isOutput || entry.name === "output");
    else if (isOutput) yield tryOr(() => readFileSync(path, "utf8"), "");
  }
}

/**
 * Applies the refusals of this process's sandbox to a result.
 * @param runFolder holds the output of the user's programs
 */
export function judgeRefusals<Judged extends Result>(result: Judged, runFolder: string, cwd: string): Judged {
  const settings = currentSandbox();
  if (!settings) return result;
  const printed = readOutputs(runFolder).flatMap((text) => inferRefusedWrites(text, settings));
  const refusals = [...readRefusals(settings), ...printed];
  const mayStub =
    isOfService(result) && refusals.some(({ action, target }) => action === "connect" && target[0] !== "/");
  return applyRefusals(result, [...explainRefusals(refusals, cwd, settings), ...(mayStub ? [STUB_ADVICE] : [])]);
}

/**
 * A pass becomes UNKNOWN, and so does a failure that a refusal may have caused.
 * @param explained one line for each refusal
 */
export function applyRefusals<Judged extends Result>(result: Judged, explained: readonly string[]): Judged {
  const { status, statusReason, properties = [] } = result;
  if (explained.length === 0 || status === "interrupted") return result;
  const message = explained.join(" ");
  // In a service, an error may skip a step or cause a retry, and so break any property.
  const isService = isOfService(result);
  const isInDoubt = (row: Property) => isNewViolation(row) && (isService || BROKEN_BY_AN_ERROR.test(row.name));
  const doubt = "The sandbox may have caused this failure.";
  const judged: Property[] = [
    ...properties.map(
      (row): Property =>
        isInDoubt(row) ? { name: row.name, arm: row.arm, state: "not tested", message: `${doubt} ${message}` } : row,
    ),
    { name: REFUSALS_PROPERTY, state: "not tested", message },
  ];
  const hasDoubt = properties.some(isInDoubt);
  if (status === "failed" && (!hasDoubt || judged.some(isNewViolation))) return { ...result, properties: judged };
  const before = hasDoubt ? `${statusReason} ${doubt}` : status === "unknown" ? statusReason : "";
  const added = omitKnownPorts(explained, before).join(" ");
  return { ...result, properties: judged, status: "unknown", statusReason: `${before}\n${added}`.trim() };
}

/** A run that has stopped at a refused connection already says how to allow or stub its port. */
function omitKnownPorts(explained: readonly string[], reason: string): string[] {
  const known: string[] = reason.match(ALLOW_PORT) ?? [];
  const others = explained.filter((line) => !line.match(ALLOW_PORT)?.every((option) => known.includes(option)));
  return others.every((line) => line === STUB_ADVICE) ? [] : others;
}
