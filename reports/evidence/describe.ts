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

/** Describes the failure of a built-in CRDT check, worded to follow the data type's name. Undefined for a user-defined check. */
export const titleOfOracle = (oracle: string): string | undefined => ORACLES.find(({ name }) => name === oracle)?.title;

interface DescribedEvent {
  /** The event's time in ms, relative to the excerpt's first event. */
  sinceFirstMs: number;
  actor: string;
  what: string;
  /** The event's attributes, each formatted as `name value`. */
  facts: string[];
  note: string | undefined;
}

interface DescribedEvidence {
  /** The round, job and key, if all events agree on them. */
  common: string[];
  events: DescribedEvent[];
}

const LONG_KEY = 24;

/** An excerpt of the history in words, in the order of time. */
export function describeEvidence(evidence: readonly Evidence[]): DescribedEvidence {
  const common = { round: shared(evidence, "round"), key: shared(evidence, "key"), job: shared(evidence, "job") };
  const first = evidence[0]?.atNs ?? 0;
  // Abbreviate a long key to its last segment in the event lines, because the heading shows the full key.
  const key = String(common.key ?? "");
  const end = key.length > LONG_KEY ? /:[^:]+$/.exec(key)?.[0] : undefined;
  const brief = (text: string) => (end === undefined ? text : text.split(key).join(`…${end}`));
  const events = evidence.map((event) => ({
    sinceFirstMs: (event.atNs - first) / 1e6,
    actor: nameActor(event),
    what: brief(describeEvent(event)),
    facts: factsOf(event, {
      withJob: common.job === undefined,
      withKey: common.key === undefined,
      withToken: isTokenOfRedis(event, evidence),
    }),
    note: event.note === undefined ? undefined : brief(escapeAndTruncate(event.note, 400)),
  }));
  const named = Object.entries(common).flatMap(([name, value]) =>
    // Round 0 marks events from a virtual-time search, so it is not shown.
    value === undefined || value === 0 || (name === "job" && value === common.key)
      ? []
      : [`${name} ${escapeAndTruncate(String(value), 80)}`],
  );
  return { common: named, events };
}

/**
 * Whether an event's lock token is worth showing. False if the traced Redis commands never use the token, as with the
 * placeholder recorded for a callback-style lock.
 */
function isTokenOfRedis({ token = "" }: Evidence, evidence: readonly Evidence[]): boolean {
  const words = evidence.flatMap(({ detail }) => [detail?.args ?? [], detail?.scriptArgs ?? []].flat()).map(String);
  return words.length === 0 || words.some((word) => word.includes(token));
}

function shared(evidence: readonly Evidence[], name: "round" | "key" | "job"): string | number | undefined {
  const values = new Set(evidence.map((event) => event[name]).filter((value) => value !== undefined));
  return values.size === 1 ? [...values][0] : undefined;
}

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

/** Describes a history event as a phrase, such as "adds the job". The caller prints who did it. */
export function describeEvent(event: Evidence): string {
  const outcome = event.outcome === undefined ? "" : escapeAndTruncate(event.outcome, 60);
  switch (event.op) {
    case "arrive":
      return byPhase(
        event,
        "adds the job",
        "the job is in the queue",
        "could not add the job",
        "may have added the job",
      );
    case "deliver":
      if (event.detail?.request !== undefined) return describeAnswer(event.detail);
      return event.attempt !== undefined && event.attempt > 1
        ? `gets the job, delivery ${event.attempt}`
        : "gets the job";
    case "acquire":
      if (event.phase === "ok" && (outcome === "" || outcome === "granted")) return "is granted the lock";
      if (outcome === "refused") return "is refused the lock";
      return byPhase(
        event,
        "asks for the lock",
        `acquire: ${outcome}`,
        "acquire failed",
        "cannot know whether it has the lock",
      );
    case "look":
      if (outcome === "done" || outcome === "not done") return `finds that the job is ${outcome}`;
      if (event.phase === "fail" || outcome === "stale") return "finds that the job was redelivered to another worker";
      return byPhase(
        event,
        "checks whether it still owns the job",
        "confirms that it still owns the job",
        "",
        "could not check whether it still owns the job",
      );
    case "extend":
      return byPhase(
        event,
        "asks to extend",
        "has extended the lock",
        `not extended${suffix(outcome)}`,
        "cannot know whether it was extended",
      );
    case "lost":
      return "is told that its lock is lost";
    case "effect":
      return byPhase(
        event,
        "carries out the effect",
        "the effect is done",
        `the effect was refused${suffix(outcome)}`,
        "the job may have taken effect",
      );
    case "ack":
      return byPhase(
        event,
        "acknowledges the job",
        "the job is acknowledged",
        "the acknowledgement failed",
        "cannot know whether it is acknowledged",
      );
    case "release":
      return byPhase(
        event,
        "calls release",
        outcome === "" || outcome === "released" ? "released" : `release: ${outcome}`,
        `release failed${suffix(outcome)}`,
        "cannot know whether it released",
      );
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

function byPhase(event: Evidence, invoke: string, ok: string, fail: string, info: string): string {
  return { invoke, ok, fail, info }[event.phase];
}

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

const tokenMatters = new Set(["acquire", "extend", "release", "lost"]);

function factsOf(
  event: Evidence,
  { withJob, withKey, withToken }: { withJob: boolean; withKey: boolean; withToken: boolean },
): string[] {
  const facts: string[] = [];
  if (withJob && event.job !== undefined) facts.push(`job ${escapeAndTruncate(event.job, 60)}`);
  if (withKey && event.key !== undefined && event.key !== event.job)
    facts.push(`key ${escapeAndTruncate(event.key, 60)}`);
  if (withToken && event.token !== undefined && tokenMatters.has(event.op))
    facts.push(`token ${shortToken(event.token)}`);
  if (event.fencingToken !== undefined) facts.push(`fence ${event.fencingToken}`);
  if (event.validUntilMs !== undefined && event.wallMs !== undefined)
    facts.push(`valid ${formatDuration(event.validUntilMs - event.wallMs)} more`);
  if (typeof event.detail?.place === "string") facts.push(`at ${escapeAndTruncate(event.detail.place, 200)}`);
  if (event.error !== undefined) facts.push(`error: ${escapeAndTruncate(event.error, 160)}`);
  return facts;
}

function shortToken(token: string): string {
  return token.length > 12 ? `${escapeAndTruncate(token.slice(0, 8))}…` : escapeAndTruncate(token);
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
