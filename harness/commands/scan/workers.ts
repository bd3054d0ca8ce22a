// Suggests the worker test for each queue worker.
import { type CommandLineFlags, formatRerunCommand } from "../../core/config/rerun-command.ts";
import { readSource } from "../../lock/call/imports.ts";
import { type BullmqWorker, findBullmqWorkers } from "./bullmq.ts";
import { findDatabaseSetup } from "./database.ts";
import { type ImportGraph, JAVASCRIPT, listImportedFiles, type Package, type Suggestion } from "./project.ts";
import { findStartCommand, formatAppCommand } from "./start-command.ts";

/** The queues whose jobs Holdfast cannot add itself. Each pattern matches a file that defines a worker. */
const OTHER_QUEUES: readonly { name: string; pattern: RegExp; start?: (module: string) => string }[] = [
  { name: "Bull", pattern: /\.process\(|@Process\(/ },
  { name: "pg-boss", pattern: /\.work[(<]/ },
  { name: "bee-queue", pattern: /\.process\(/ },
  { name: "Celery", pattern: /= *Celery\(/, start: (module) => `celery -A ${module} worker` },
  { name: "RQ", pattern: /^from rq import .*\bQueue\b/m, start: () => "rq worker --url {url}" },
  { name: "Sidekiq", pattern: /include Sidekiq::(Job|Worker)/, start: () => "bundle exec sidekiq" },
];

export const QUEUE_NAMES: readonly string[] = ["BullMQ", ...OTHER_QUEUES.map(({ name }) => name)];

export function findWorkers(packages: readonly Package[], graph: ImportGraph): Suggestion[] {
  const workers = findBullmqWorkers(packages)
    .sort((a, b) => Number(b.queue !== undefined) - Number(a.queue !== undefined))
    .filter(({ queue }, at, all) => all.findIndex((other) => other.queue === queue) === at);
  return [
    ...workers.map((worker) => suggestBullmqTest(worker, packages, graph)),
    ...packages.flatMap((owner) => findOtherWorkers(owner, packages, graph)),
  ];
}

function suggestBullmqTest(worker: BullmqWorker, packages: readonly Package[], graph: ImportGraph): Suggestion {
  const { file, queue } = worker;
  const start = findStartCommand(worker.owner, graph, { file, packages });
  const database = findDatabaseSetup(start.owner, start.loads);
  const imported = listImportedFiles(file.path);
  // The handler is in the worker's file, or in a file that it imports.
  const handler = [file.text, ...imported.map(readSource)].find((text) => /\bjob\.data\b/.test(text)) ?? file.text;
  const jobName = worker.jobName ?? DISPATCH.exec(handler)?.[1];
  const data = { ...Object.fromEntries(listDataFields(handler).map((key) => [key])), ...Object(worker.data) };
  const { attempts, backoff } = worker.options;
  const flags: CommandLineFlags = {
    bullmq: queue ?? "QUEUE",
    jobName: jobName === queue ? undefined : jobName,
    data: Object.keys(data).length > 0 ? JSON.stringify(data, fillIn) : undefined,
    jobOptions: typeof attempts === "number" ? JSON.stringify({ attempts, backoff: keepKnown(backoff) }) : undefined,
    postgres: database?.setup,
  };
  return {
    title: queue === undefined ? "A BullMQ worker" : `A BullMQ worker of the queue ${queue}`,
    file,
    owner: start.owner,
    command: formatAppCommand(formatRerunCommand("app", flags), start),
    notes: [
      ...(queue === undefined ? ["Replace QUEUE: the queue's name is computed at run time."] : []),
      ...(flags.data
        ? [`Check the values in --data.${database ? " If the job reads rows, add them in --postgres." : ""}`]
        : []),
      ...(flags.jobOptions ? [] : ["The producer's retry options were not found. Add them with --job-options."]),
      ...(database?.notes ?? []),
    ],
  };
}

/** Matches the first job name that a handler tests for. */
const DISPATCH = /(?:job\.name\s*===?|switch\s*\(job\.name\)\s*\{\s*case)\s*["']([^"']+)/;

/** The fields that a handler reads from `job.data`. */
function listDataFields(source: string): string[] {
  const alias = /\b(\w+)(?:\s*:\s*\w+)?\s*=\s*job\.data\b(?!\??\.)/.exec(source)?.[1];
  const data = String.raw`\b(?:job\.data${alias === undefined ? "" : `|${alias}`})\b`;
  const uses = new RegExp(String.raw`${data}\??\.(\w+)|\{([^{}]*)\}(?:\s*:\s*\w+)?\s*=\s*${data}(?!\??\.)`, "g");
  return [...source.matchAll(uses)].flatMap(
    ([, field, list = ""]) => field ?? list.split(",").flatMap((item) => /^\s*(\w+)/.exec(item)?.[1] ?? []),
  );
}

/** Placeholders for job data, chosen by the field's name. */
const PLACEHOLDERS: readonly (readonly [RegExp, unknown])[] = [
  [/e?mail(Address)?$|^(to|b?cc|from|replyTo|recipient)$/i, "user{id}@example.com"],
  [/(url|link)$/i, "https://example.com/{id}"],
  [/(amount|count|quantity|price|total)$/i, 1],
];

/** A replacer for `JSON.stringify`, which gives each unknown value a placeholder. */
function fillIn(key: string, value: unknown): unknown {
  const isData = typeof value !== "object" || Array.isArray(value) || Object(value).constructor === Object;
  return value !== undefined && isData ? value : (PLACEHOLDERS.find(([name]) => name.test(key))?.[1] ?? "{id}");
}

/** A backoff is useful only if all its values are known. */
const keepKnown = (backoff: unknown): unknown =>
  Object.values(Object(backoff)).includes(undefined) ? undefined : backoff;

function findOtherWorkers(owner: Package, packages: readonly Package[], graph: ImportGraph): Suggestion[] {
  return OTHER_QUEUES.flatMap(({ name, pattern, start: startOf }) => {
    const isNode = startOf === undefined;
    if (isNode && !Object.hasOwn(owner.manifest.dependencies, name.toLowerCase())) return [];
    const file = owner.sources.find(
      (one) => !one.isTest && JAVASCRIPT.test(one.name) === isNode && pattern.test(one.text),
    );
    if (!file) return [];
    const module = file.name.replace(/(\/__init__)?\.py$/, "").replaceAll("/", ".");
    const start = isNode ? findStartCommand(owner, graph, { file, packages }) : { owner, line: startOf(module) };
    const database = findDatabaseSetup(start.owner);
    const command = formatRerunCommand("app", { start: "ADD-JOB {id}", postgres: database?.setup });
    return {
      title: `A ${name} worker`,
      file,
      owner: start.owner,
      command: formatAppCommand(command, start),
      notes: ["Replace ADD-JOB with a command that adds one job.", ...(database?.notes ?? [])],
    };
  });
}
