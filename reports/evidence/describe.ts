import type { Evidence, FindingClass } from "../../harness/contracts/check.ts";
import { commandText, type TraceDetail } from "../../harness/contracts/history.ts";
import { ORACLES } from "../../harness/converge/oracles/registry.ts";
import { appFindingTexts } from "../../harness/jobs/result/finding-texts.ts";
import { checkRegistry, findingClassOf } from "../../harness/lock/checks/registry.ts";
import {
  capitalizeFirstWord,
  type FailureCause,
  findingTag,
  groupByCause,
  type ShownFinding,
  toSentence,
} from "../../harness/results/causes.ts";
import {
  type FindingTextLookup,
  legacyFindingText,
  retiredAppFindingText,
} from "../../harness/results/migrate/finding-texts.ts";
import { escapeAndTruncate, formatDuration } from "../format.ts";

/** Groups the findings of any kind of result by their cause. */
export function groupFindingsByCause(findings: readonly ShownFinding[]): FailureCause[] {
  return groupByCause(findings, (finding) => {
    const title = titleOfOracle(finding.check);
    return (
      textOfFinding(finding) ??
      (title === undefined ? undefined : { title: capitalizeFirstWord(title), why: finding.message })
    );
  });
}

/** A finding's title, explanation and fix. Undefined for an unknown kind of finding. */
export function textOfFinding(finding: FindingTextLookup): FindingClass | undefined {
  const text = findingClassOf(finding);
  // The cast is needed because `harness app` finding texts have no `fix` unless the cause is proven.
  return text
    ? { ...text, ...legacyFindingText(finding) }
    : ((appFindingTexts[finding.class] ?? retiredAppFindingText(finding.class)) as FindingClass | undefined);
}

export const titleOfFinding = (finding: ShownFinding): string =>
  finding.title ?? textOfFinding(finding)?.title ?? findingTag(finding);

/** Explains the name of a check in a report: its rule, and the title of the finding. */
export function explainCheckOfFinding(finding: { check: string; class: string }): string | undefined {
  const rule = checkRegistry.find(({ name }) => name === finding.check)?.summary;
  const oracle = ORACLES.find(({ name }) => name === finding.check)?.summary;
  const said = [rule, textOfFinding(finding)?.title, oracle].flatMap((text) =>
    text === undefined ? [] : [toSentence(text)],
  );
  return said.length === 0 ? undefined : said.join(" ");
}

/**
 * Describes the failure of a built-in CRDT check, worded to follow the data type's name. Undefined for a user-defined
 * check.
 */
export const titleOfOracle = (oracle: string): string | undefined => ORACLES.find(({ name }) => name === oracle)?.title;

export function nameActor(event: Evidence): string {
  if (event.op === "witness") return "effect log";
  if (event.op === "fault") return "fault";
  if (event.op === "trace") return `node ${event.detail?.node ?? "?"}`;
  if (event.worker === 0) return "harness";
  const incarnation = event.incarnation !== undefined && event.incarnation > 1 ? `.${event.incarnation}` : "";
  return `${nameOfWorker(event)}${incarnation}`;
}

/** Labels a worker by its role and number, or as "worker N" if it has no role. */
const nameOfWorker = ({ worker, role = "worker" }: { worker: number; role?: unknown }): string =>
  `${escapeAndTruncate(String(role), 40)} ${worker}`;

/** What each call's events mean, by their phase. `info` is a call whose outcome is unknown. */
const PHRASES: Readonly<Record<string, Record<Evidence["phase"], string>>> = {
  arrive: {
    invoke: "adds the job",
    ok: "the job is in the queue",
    fail: "could not add the job",
    info: "may have added the job",
  },
  acquire: {
    invoke: "asks for the lock",
    ok: "is granted the lock",
    fail: "acquire failed",
    info: "cannot know whether it has the lock",
  },
  look: {
    invoke: "checks whether it still owns the job",
    ok: "confirms that it still owns the job",
    fail: "finds that the job was redelivered to another worker",
    info: "could not check whether it still owns the job",
  },
  extend: {
    invoke: "asks to extend",
    ok: "has extended the lock",
    fail: "not extended",
    info: "cannot know whether it was extended",
  },
  effect: {
    invoke: "carries out the effect",
    ok: "the effect is done",
    fail: "the effect was refused",
    info: "the job may have taken effect",
  },
  ack: {
    invoke: "acknowledges the job",
    ok: "the job is acknowledged",
    fail: "the acknowledgement failed",
    info: "cannot know whether it is acknowledged",
  },
  release: { invoke: "calls release", ok: "released", fail: "release failed", info: "cannot know whether it released" },
};

/** Describes a history event as a phrase, such as "adds the job". The caller prints who did it. */
export function describeEvent(event: Evidence): string {
  const { op, phase } = event;
  const outcome = event.outcome === undefined ? "" : escapeAndTruncate(event.outcome, 60);
  if (op === "acquire" && outcome === "refused") return "is refused the lock";
  if (op === "look" && outcome.endsWith("done")) return `finds that the job is ${outcome}`;
  const phrase = PHRASES[op]?.[op === "look" && outcome === "stale" ? "fail" : phase];
  if (phrase) return phase === "fail" && /^(extend|effect|release)$/.test(op) ? phrase + suffix(outcome) : phrase;
  switch (op) {
    case "deliver":
      if (event.detail?.request !== undefined) return describeAnswer(event.detail);
      return event.attempt !== undefined && event.attempt > 1
        ? `gets the job, delivery ${event.attempt}`
        : "gets the job";
    case "lost":
      return "is told that its lock is lost";
    case "skip":
      return `gives the delivery up${suffix(outcome)}`;
    case "fault":
      return describeFault(event, outcome);
    case "worker":
      if (outcome === "shared-key") return escapeAndTruncate(`sends ${event.detail?.text}`, 200);
      if (typeof event.detail?.text === "string") {
        const { command, text } = event.detail;
        return escapeAndTruncate(command === undefined ? `prints: ${text}` : `${command} → ${text}`, 200);
      }
      return outcome === "" ? `process: ${event.phase}` : `process ${outcome}`;
    case "round":
      if (outcome === "stuck") return "stops waiting";
      if (outcome === "producer") return "sees the producer fail";
      return outcome === "" ? "round" : `round: ${outcome}`;
    case "sample":
      if (event.detail?.confusedClient) return "reconnects, but awaits an old reply";
      return event.detail?.unhandled === undefined ? "reports its status" : "throws an error";
    case "reference":
      return "times a plain round trip";
    case "tally":
      return "counts its cycles";
    case "witness":
      return "records an effect";
    case "trace":
      return escapeAndTruncate(
        `${describeTrace(event.detail as TraceDetail | undefined, nameOfWorker({ ...event, worker: Number(event.detail?.worker) }))}${replyOf(event)}`,
        200,
      );
    default:
      return `${escapeAndTruncate(String(event.op), 40)} ${event.phase}${suffix(outcome)}`;
  }
}

const replyOf = ({ detail }: Evidence): string => (typeof detail?.reply === "string" ? ` → ${detail.reply}` : "");

function describeAnswer({ request, status, tookMs, body }: Record<string, unknown>): string {
  const answer = status === 0 ? "no answer" : `status ${status}`;
  return escapeAndTruncate(
    `${request}: ${answer} after ${formatDuration(Number(tookMs))}${body ? `, "${body}"` : ""}`,
    200,
  );
}

function describeTrace(detail: TraceDetail | undefined, worker: string): string {
  switch (detail?.kind) {
    case "command":
      return `${detail.worker === undefined ? "" : `← ${detail.worker === 0 ? "producer" : worker}: `}${withoutRunPrefix(commandText(detail))}${detail.client === "lua" ? " (called by a script)" : ""}`;
    case "expired":
    case "evicted":
      return `${withoutRunPrefix(detail.physicalKey)} is ${detail.kind}`;
    case "state":
      return detail.value === null
        ? `has no ${withoutRunPrefix(detail.physicalKey)}`
        : `has ${withoutRunPrefix(detail.physicalKey)}, ${detail.pttlMs < 0 ? "without a TTL" : `for ${detail.pttlMs} ms`}`;
    case "gap":
      return `was not watched for ${formatDuration(detail.forNs / 1e6)}`;
    default:
      return "appears in the command trace";
  }
}

/** Removes the prefix that all keys of a run share: `holdfast:lock-20260131T120005Z-k3xq9a:`. */
export const withoutRunPrefix = (text: string): string => text.replace(/holdfast:[\w-]+:/g, "");

function suffix(outcome: string): string {
  return outcome === "" ? "" : ` (${outcome})`;
}

function describeFault(event: Evidence, outcome: string): string {
  const name = textOf(event.detail?.name) ?? textOf(event.detail?.id) ?? "a fault";
  if (outcome === "hit") {
    const { worker, command = "command" } = event.detail ?? {};
    const effect = HIT_EFFECTS.get(name) ?? `is hit by ${name}`;
    return escapeAndTruncate(`worker ${worker}'s ${command} ${effect}${replyOf(event)}`, 200);
  }
  const target = textOf(event.detail?.target);
  const verb =
    faultWords.get(outcome) ??
    { invoke: "begins", ok: "is in force", fail: "could not be injected", info: outcome || "noted" }[event.phase];
  return `${name}${target === undefined ? "" : ` on ${target}`} ${verb}`;
}

const HIT_EFFECTS = new Map([
  ["error-reply", "gets an error"],
  ["lose-reply", "runs, but its reply is lost"],
  ["reset-after-apply", "runs, but its connection is reset before the reply"],
  ["delay-request", "is delayed"],
  ["delay-reply", "runs, but its reply is delayed"],
  ["pause-between", "runs, and its reply is held"],
]);

const faultWords = new Map([
  ["inject", "begins"],
  ["heal", "ends"],
  ["observed", "is seen"],
]);

function textOf(value: unknown): string | undefined {
  return typeof value === "string" ? escapeAndTruncate(value, 80) : undefined;
}

/** The title of a warning, with the time for which its leftover key keeps other workers out. */
export const appendKeyBlockedDuration = (title: string, { blockedMs }: Pick<ShownFinding, "blockedMs">): string =>
  blockedMs === undefined ? title : `${title}. The key blocked other workers for ${formatDuration(blockedMs)}`;

/** What a lock in another language wrote to stderr, as lines under a heading. Empty if it wrote nothing. */
export function listStderr({ findings }: Pick<FailureCause, "findings">): string[] {
  const stderr = findings.find((finding) => finding.stderr)?.stderr;
  return stderr
    ? ["The lock's process wrote to stderr:", ...stderr.split("\n").map((line) => `  ${escapeAndTruncate(line, 300)}`)]
    : [];
}
