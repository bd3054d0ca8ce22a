// Suggests the worker test for each queue worker.

import { shellLiteral } from "../../core/config/option.ts";
import { type CommandLineFlags, formatRerunCommand } from "../../core/config/rerun-command.ts";
import { readSource } from "../../lock/call/imports.ts";
import { isFullyKnown } from "./constants.ts";
import { findDatabaseSetup } from "./database.ts";
import { formatJobData } from "./job-data.ts";
import { type AddCall, suggestJobFile } from "./job-file.ts";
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
import { describeServices } from "./services.ts";
import { findStartCommand, formatAppCommand, type StartCommand } from "./start-command.ts";
import { findEnvDefaults, listTestSettings } from "./variables.ts";

interface OtherQueue {
  name: string;
  /** Matches a file that defines a worker. */
  pattern: RegExp;
  /** Matches a call that adds a job. */
  add: RegExp;
  /** The worker's command, for a queue outside Node. */
  start?(module: string, owner: Package): string;
}

const GRAPHILE_ADD = /\b(addJob|quickAddJob)\(/;

const OTHER_QUEUES: readonly OtherQueue[] = [
  {
    name: "pg-boss",
    pattern: /\.work[(<]|boss\w*(\(\))?\)?[?!]?\.fetch[(<]/i,
    add: /boss\w*(\(\))?\)?[?!]?\.send[(<]/i,
  },
  { name: "graphile-worker", pattern: /\b(taskList|taskDirectory|runTaskList)\b/, add: GRAPHILE_ADD },
  { name: "bee-queue", pattern: /\.process\(/, add: /\.createJob\(/ },
  { name: "Celery", pattern: /= *Celery\(/, add: /\.(delay|apply_async)\(/, start: formatCeleryWorker },
  { name: "RQ", pattern: /^from rq import .*\bQueue\b/m, add: /\.enqueue\(/, start: () => "rq worker --url {url}" },
  {
    name: "Sidekiq",
    pattern: /include Sidekiq::(Job|Worker)/,
    add: /\.perform_async\b/,
    start: () => "bundle exec sidekiq",
  },
];

/** Matches the clients of stores that neither `--postgres` nor the list of services covers. */
const OTHER_STORE = /sqlite|libsql|prisma|supabase|dynamodb|firebase|firestore|mssql/;

export const QUEUE_NAMES: readonly string[] = ["BullMQ", "Bull", ...OTHER_QUEUES.map(({ name }) => name)];

/** Of several workers, the one that the project's own scripts start is the real one. */
const compareStarts = (a: { start: StartCommand }, b: { start: StartCommand }): number =>
  (a.start.rank ?? Number.MAX_SAFE_INTEGER) - (b.start.rank ?? Number.MAX_SAFE_INTEGER);

export function findWorkers(packages: readonly Package[], graph: ImportGraph): Suggestion[] {
  const queues = readQueues(packages);
  const workers = queues.workers
    .map((worker) => ({ worker, start: findStartCommand(worker.owner, graph, { file: worker.file, packages }) }))
    .sort((a, b) => Number(b.worker.queue !== undefined) - Number(a.worker.queue !== undefined) || compareStarts(a, b))
    .filter(({ worker }, at, all) => all.findIndex((other) => other.worker.queue === worker.queue) === at);
  return [
    ...workers.map(({ worker, start }) => suggestWorkerTest(worker, start, queues, packages, graph)),
    ...packages.flatMap((owner) => findOtherWorkers(owner, packages, graph)),
    ...packages.flatMap((owner) => findTaskFolder(owner, packages)),
  ];
}

function suggestWorkerTest(
  worker: QueueWorker,
  start: StartCommand,
  queues: ReturnType<typeof readQueues>,
  packages: readonly Package[],
  graph: ImportGraph,
): Suggestion {
  const { library, file, queue } = worker;
  const { owner } = start;
  const title = `A ${library} worker${queue === undefined ? "" : ` of the queue ${queue}`}`;
  const env = listTestSettings(owner, start.loads, graph.listLoadedFiles(file.path));
  const mayReadRows =
    findDatabaseSetup(owner, packages, start.loads) !== undefined ||
    describeServices(owner).length > 0 ||
    Object.keys(owner.manifest.dependencies).some((name) => OTHER_STORE.test(name));
  if (mayReadRows || library === "Bull") {
    const adds = queues.producers.filter((producer) => producer.queue === queue);
    return suggestWithJobFile({ title, file, start, adds, env }, packages);
  }
  const suggest = (flags: CommandLineFlags, notes: string[]): Suggestion => {
    const command = formatRerunCommand("app", { ...flags, envDefaults: findEnvDefaults(owner), env });
    return { title, file, owner, command: formatAppCommand(command, start), notes };
  };
  if (queue === undefined)
    return suggest({}, [
      "The queue's name is computed at run time. This command starts the worker, and prints a test for its queues.",
    ]);
  const { name, data, options } = guessJob(worker);
  // A run that finds the producer reads its options itself. A copy in the command would go stale.
  const jobOptions = selectProducerOptions(queues, owner.folder, queue, name) ? undefined : options;
  return suggest({ bullmq: queue, jobName: name === queue ? undefined : name, data, jobOptions }, [
    ...(data ? ["Check the values in --data."] : []),
    ...(options ? [] : ["The producer's retry options could not be read. Add them with --job-options."]),
  ]);
}

/** A job that carries its own data. Its data and options are JSON. */
interface Job {
  name: string | undefined;
  data: string | undefined;
  options: string | undefined;
}

function guessJob({ file, jobName, data: sent, options }: QueueWorker): Job {
  // The handler is in the worker's file, or in a file that it imports.
  const handler =
    [file.text, ...listImportedFiles(file.path).map(readSource)].find((text) => /\bjob\.data\b/.test(text)) ??
    file.text;
  const retries = { attempts: options.attempts, ...("backoff" in options && { backoff: options.backoff }) };
  const data = { ...Object.fromEntries(listDataFields(handler).map((key) => [key])), ...Object(sent) };
  return {
    name: jobName ?? DISPATCH.exec(handler)?.[1],
    data: Object.keys(data).length > 0 ? formatJobData(data) : undefined,
    options: typeof retries.attempts === "number" && isFullyKnown(retries) ? JSON.stringify(retries) : undefined,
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
  return OTHER_QUEUES.flatMap(({ name, pattern, add, start: startOf }) => {
    const isNode = startOf === undefined;
    if (isNode && !Object.hasOwn(owner.manifest.dependencies, name.toLowerCase())) return [];
    const toModule = (file: SourceFile) => file.name.replace(/(\/__init__)?\.py$/, "").replaceAll("/", ".");
    const findStart = (file: SourceFile): StartCommand =>
      isNode ? findStartCommand(owner, graph, { file, packages }) : { owner, line: startOf(toModule(file), owner) };
    const [worker] = owner.sources
      .filter((one) => !one.isTest && JAVASCRIPT.test(one.name) === isNode && pattern.test(one.text))
      .map((file) => ({ file, start: findStart(file) }))
      .sort(compareStarts);
    if (!worker) return [];
    const { file, start } = worker;
    return suggestWithJobFile({ title: `A ${name} worker`, file, start, adds: listAdds(owner, file, add) }, packages);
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
  const adds = listAdds(owner, file, GRAPHILE_ADD);
  return [suggestWithJobFile({ title: "A graphile-worker worker", file, start, adds }, packages)];
}

/** The first match of a pattern in each file that has the worker's language. */
const listAdds = ({ sources }: Package, worker: SourceFile, pattern: RegExp): AddCall[] =>
  sources
    .filter(({ name, isTest }) => !isTest && JAVASCRIPT.test(name) === JAVASCRIPT.test(worker.name))
    .map((file) => ({ file, offset: file.text.search(pattern) }))
    .filter(({ offset }) => offset >= 0);

interface FoundWorker extends Pick<Suggestion, "title" | "file"> {
  start: StartCommand;
  adds: readonly AddCall[];
  env?: string[];
}

function suggestWithJobFile({ title, file, start, adds, env }: FoundWorker, packages: readonly Package[]): Suggestion {
  const { owner } = start;
  // The file also loads the producer's code, which may use a database that the worker does not.
  const database = findDatabaseSetup(owner, packages, start.loads) ?? findDatabaseSetup(owner, packages);
  const jobFile = suggestJobFile(file, adds, owner);
  const flags = { start: jobFile.start, postgres: database?.setup, envDefaults: findEnvDefaults(owner), env };
  const command = formatAppCommand(formatRerunCommand("app", flags), start);
  return { title, file, owner, command, notes: [jobFile.note, ...describeServices(owner), ...(database?.notes ?? [])] };
}
