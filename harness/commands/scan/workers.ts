// Suggests the worker test for each queue worker.

import { shellLiteral } from "../../core/config/option.ts";
import { type CommandLineFlags, formatRerunCommand } from "../../core/config/rerun-command.ts";
import { readSource } from "../../lock/call/imports.ts";
import { addsOneJob } from "../../service/plan.ts";
import { isFullyKnown } from "./constants.ts";
import { findDatabaseSetup } from "./database.ts";
import { formatJobData } from "./job-data.ts";
import { findPgBossJob, type PgBossJob } from "./pg-boss.ts";
import { selectProducerOptions } from "./producer-options.ts";
import {
  type ImportGraph,
  JAVASCRIPT,
  listImportedFiles,
  type Package,
  type SourceFile,
  type Suggestion,
} from "./project.ts";
import { type QueueWorker, readQueues } from "./queues.ts";
import { findStartCommand, formatAppCommand, type StartCommand } from "./start-command.ts";
import { findEnvDefaults, listTestSettings } from "./variables.ts";

/**
 * The queues for which the user must write the command that adds a job. Each pattern matches a file that defines a
 * worker.
 */
const OTHER_QUEUES: readonly { name: string; pattern: RegExp; start?: (module: string, owner: Package) => string }[] = [
  { name: "pg-boss", pattern: /\.work[(<]|boss\w*(\(\))?\)?[?!]?\.fetch[(<]/i },
  { name: "graphile-worker", pattern: /\b(taskList|taskDirectory|runTaskList)\b/ },
  { name: "bee-queue", pattern: /\.process\(/ },
  { name: "Celery", pattern: /= *Celery\(/, start: formatCeleryWorker },
  { name: "RQ", pattern: /^from rq import .*\bQueue\b/m, start: () => "rq worker --url {url}" },
  { name: "Sidekiq", pattern: /include Sidekiq::(Job|Worker)/, start: () => "bundle exec sidekiq" },
];

export const QUEUE_NAMES: readonly string[] = ["BullMQ", "Bull", ...OTHER_QUEUES.map(({ name }) => name)];

export function findWorkers(packages: readonly Package[], graph: ImportGraph): Suggestion[] {
  const queues = readQueues(packages);
  const workers = queues.workers
    .toSorted((a, b) => Number(b.queue !== undefined) - Number(a.queue !== undefined))
    .filter(({ queue }, at, all) => all.findIndex((other) => other.queue === queue) === at);
  return [
    ...workers.map((worker) => suggestWorkerTest(worker, queues, packages, graph)),
    ...packages.flatMap((owner) => findOtherWorkers(owner, packages, graph)),
    ...packages.flatMap((owner) => findTaskFolder(owner, packages)),
  ];
}

function suggestWorkerTest(
  worker: QueueWorker,
  queues: ReturnType<typeof readQueues>,
  packages: readonly Package[],
  graph: ImportGraph,
): Suggestion {
  const { library, file, queue } = worker;
  const start = findStartCommand(worker.owner, graph, { file, packages });
  const database = findDatabaseSetup(start.owner, packages, start.loads);
  const job = queue === undefined ? undefined : guessJob(worker, queue, database ? packages : []);
  // A run that finds the producer reads its options itself. A copy in the command would go stale.
  const isReadByRun = job && selectProducerOptions(queues, start.owner.folder, job.queue, job.name) !== undefined;
  const flags: CommandLineFlags = {
    ...(job &&
      (library === "Bull"
        ? { start: formatBullProducer(job) }
        : listBullmqFlags(isReadByRun ? { ...job, options: undefined } : job))),
    postgres: database?.setup,
    envDefaults: findEnvDefaults(start.owner),
    env: listTestSettings(start.owner, start.loads, graph.listLoadedFiles(file.path)),
  };
  const rows = database ? " If the job reads rows, add them in --postgres." : "";
  return {
    title: `A ${library} worker${job ? ` of the queue ${queue}` : ""}`,
    file,
    owner: start.owner,
    command: formatAppCommand(formatRerunCommand("app", flags), start),
    notes: [
      ...(job
        ? []
        : [
            "The queue's name is computed at run time. This command starts the worker, and prints a test for its queues.",
          ]),
      ...(job?.data ? [`Check the values in ${flags.data ? "--data" : "--start"}.${rows}`] : []),
      ...(job && !job.options
        ? [
            `The producer's retry options could not be read. Add them ${flags.bullmq ? "with --job-options" : "in --start"}.`,
          ]
        : []),
      ...(database?.notes ?? []),
    ],
  };
}

/** A job for a test. Its data and options are JSON. */
interface Job {
  queue: string;
  name: string | undefined;
  data: string | undefined;
  options: string | undefined;
}

function guessJob(
  { file, jobName, data: sent, options }: QueueWorker,
  queue: string,
  packages: readonly Package[],
): Job {
  // The handler is in the worker's file, or in a file that it imports.
  const handler =
    [file.text, ...listImportedFiles(file.path).map(readSource)].find((text) => /\bjob\.data\b/.test(text)) ??
    file.text;
  const retries = { attempts: options.attempts, ...("backoff" in options && { backoff: options.backoff }) };
  const data = { ...Object.fromEntries(listDataFields(handler).map((key) => [key])), ...Object(sent) };
  return {
    queue,
    name: jobName ?? DISPATCH.exec(handler)?.[1],
    data: Object.keys(data).length > 0 ? formatJobData(data, packages) : undefined,
    options: typeof retries.attempts === "number" && isFullyKnown(retries) ? JSON.stringify(retries) : undefined,
  };
}

const listBullmqFlags = ({ queue, name, data, options }: Job): CommandLineFlags => ({
  bullmq: queue,
  jobName: name === queue ? undefined : name,
  data,
  jobOptions: options,
});

/** `--start` runs once for each job only if it contains the job's id. */
const withJobId = (data = "{}"): string =>
  addsOneJob(data) ? data : JSON.stringify({ ...JSON.parse(data), id: "{id}" });

const formatScript = (script: string): string => `node -e "${script.replace(/["$`\\]/g, "\\$&")}"`;

/** A command that adds the job with the project's own copy of Bull. */
function formatBullProducer({ queue, name, data, options }: Job): string {
  const given = [name && JSON.stringify(name), withJobId(data), options].filter(Boolean).join(", ");
  return formatScript(
    `new (require("bull"))(${JSON.stringify(queue)}, process.env.REDIS_URL).add(${given}).then(() => process.exit())`,
  );
}

/** A command that adds the job with the project's own pg-boss. Only its newer versions export the class by name. */
function formatPgBossProducer({ queue, data, options }: PgBossJob, packages: readonly Package[]): string {
  const given = [JSON.stringify(queue), withJobId(formatJobData(data, packages)), JSON.stringify(options)];
  return formatScript(
    'import("pg-boss").then((all) => new (all.PgBoss ?? all.default)(process.env.DATABASE_URL).start())' +
      `.then((boss) => boss.send(${given.filter(Boolean).join(", ")})).then(() => process.exit())`,
  );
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

/** Matches a queue's name in a route, a task's decorator, a call or `task_queues`. */
const CELERY_QUEUE = /\bqueue["']?\s*[=:]\s*["']([\w.-]+)["']|\bQueue\(\s*(?:name\s*=\s*)?["']([\w.-]+)["']/gi;
const CELERY_DEFAULT_QUEUE = /default_queue["']?\s*[=:]\s*["']([\w.-]+)["']/i;

/** Without `-Q`, a worker does not serve the queues to which only routes lead. */
function formatCeleryWorker(module: string, { sources }: Package): string {
  const texts = sources.flatMap(({ name, text, isTest }) => (name.endsWith(".py") && !isTest ? text : []));
  const named = texts
    .filter((text) => /celery|task/i.test(text))
    .flatMap((text) => [...text.matchAll(CELERY_QUEUE)].map(([, routed, declared]) => routed ?? declared));
  const [usual = "celery"] = texts.flatMap((text) => CELERY_DEFAULT_QUEUE.exec(text)?.[1] ?? []);
  return `celery -A ${module} worker${named.length > 0 ? ` -Q ${[...new Set([usual, ...named])]}` : ""}`;
}

function findOtherWorkers(owner: Package, packages: readonly Package[], graph: ImportGraph): Suggestion[] {
  return OTHER_QUEUES.flatMap(({ name, pattern, start: startOf }) => {
    const isNode = startOf === undefined;
    if (isNode && !Object.hasOwn(owner.manifest.dependencies, name.toLowerCase())) return [];
    const file = owner.sources.find(
      (one) => !one.isTest && JAVASCRIPT.test(one.name) === isNode && pattern.test(one.text),
    );
    if (!file) return [];
    const module = file.name.replace(/(\/__init__)?\.py$/, "").replaceAll("/", ".");
    const start = isNode ? findStartCommand(owner, graph, { file, packages }) : { owner, line: startOf(module, owner) };
    return suggestWithOwnProducer(name, file, start, packages);
  });
}

/** Matches a script that runs graphile-worker's own command, which loads each task from a file in `tasks/`. */
const RUNS_TASK_FOLDER = /\bgraphile-worker(?!.*--(schema-only|once|watch))/;

function findTaskFolder(owner: Package, packages: readonly Package[]): Suggestion[] {
  const { scripts } = owner.manifest;
  const script = Object.keys(scripts).find((name) => RUNS_TASK_FOLDER.test(scripts[name]!));
  const file = owner.sources.find(({ name, isTest }) => !isTest && /(^|\/)tasks\/.*\.[cm]?[jt]s$/.test(name));
  if (script === undefined || !file) return [];
  const build = file.name.endsWith("ts") && scripts.build !== undefined ? "npm run build" : undefined;
  const start = { owner, build, line: `npm run ${shellLiteral(script)}` };
  return [suggestWithOwnProducer("graphile-worker", file, start, packages)];
}

function suggestWithOwnProducer(
  library: string,
  file: SourceFile,
  start: StartCommand,
  packages: readonly Package[],
): Suggestion {
  const database = findDatabaseSetup(start.owner, packages);
  const job = library === "pg-boss" ? findPgBossJob(file, start.owner) : undefined;
  const command = formatRerunCommand("app", {
    start: job ? formatPgBossProducer(job, packages) : "ADD-JOB {id}",
    postgres: database?.setup,
    envDefaults: findEnvDefaults(start.owner),
  });
  return {
    title: `A ${library} worker`,
    file,
    owner: start.owner,
    command: formatAppCommand(command, start),
    notes: [
      job ? "Check the values in --start." : "Replace ADD-JOB with a command that adds one job.",
      ...(database?.notes ?? []),
    ],
  };
}
