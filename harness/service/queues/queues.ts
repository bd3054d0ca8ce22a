import { listKeyStarts } from "./bull-keys.ts";

/**
 * A library's defect by which a worker connects again, and never asks for jobs. Each pattern matches a command with its
 * first argument.
 */
export interface ReconnectDefect {
  /** The library has connected, and is about to ask for jobs. */
  connects: RegExp;
  /** The loop that should ask for jobs runs. So no code of the user blocks it. */
  heartbeat: RegExp;
  /** A sound worker sends one of these at once after it has connected, even if all its jobs hang. */
  listens: RegExp;
  /** The public report, the affected versions and the workaround, as sentences. */
  advice: string;
}

/**
 * What is known of a queue library: the meaning of its keys. Any other program is read by the types of its keys alone.
 */
interface KnownQueue {
  name: string;
  /** The locks of its jobs. */
  locks?: RegExp;
  /** Sets and hashes with jobs that are still to be done. Lists and consumer groups always count. */
  open?: RegExp;
  /** Sorted sets of open jobs whose scores are times, such as the deadline of a job. */
  timed?: RegExp;
  /** Failed and dead jobs, which only a person gives to a worker again. */
  givenUp?: RegExp;
  /** Lists and sets without open jobs. */
  noJobs?: RegExp;
  /** A key whose TTL is the time between two searches for the jobs of dead workers. */
  recheck?: RegExp;
  /** A key whose TTL keeps all workers from taking further jobs. */
  rateLimit?: RegExp;
  /** A key that exists only while a worker has a job. */
  running?: RegExp;
  /** The keys and tables in which it keeps its own books. */
  owns?: RegExp;
  /**
   * Only a library whose docs say that a job can run again has it: a key or a table that shows that the library is in
   * use.
   */
  deliversAgain?: RegExp;

  /** Where the npm package has its Lua scripts, by the name of the package. */
  scripts?: Readonly<Record<string, string>>;
  reconnectDefect?: ReconnectDefect;
}

export const QUEUES: readonly KnownQueue[] = [
  {
    name: "BullMQ or Bull",
    locks: /(^|[:{])bull}?:[^:]+:[^:]+:lock$/,
    open: /:(delayed|prioritized|waiting-children)$/,
    givenUp: /:failed$/,
    noJobs: /:(stalled|marker|completed|logs)$/,
    recheck: /:stalled-check$/,
    rateLimit: /:limiter$/,
    running: /(^|[:{])bull}?:.+:active$/,
    owns: /(^|[:{])bull}?:/,
    deliversAgain: /(^|[:{])bull}?:|:stalled-check$/,
    scripts: { bullmq: "dist/cjs/scripts/index.js", bull: "lib/scripts/index.js" },
  },
  {
    name: "Bee-Queue",
    locks: /(^|:)bq:[^:]+:/,
    open: /(^|:)bq:.+:delayed$/,
    givenUp: /(^|:)bq:.+:failed$/,
    recheck: /:stallBlock$/,
    running: /(^|:)bq:.+:active$/,
    owns: /(^|:)bq:/,
    deliversAgain: /(^|:)bq:/,
  },
  { name: "Resque", locks: /(^|:)resque:/, givenUp: /(^|:)resque:failed$/, owns: /(^|:)resque:/ },
  {
    name: "RQ",
    locks: /(^|:)rq:/,
    timed: /(^|:)rq:(wip|scheduled):[^:]+$/,
    givenUp: /(^|:)rq:failed:[^:]+$/,
    owns: /(^|:)rq:/,
    noJobs: /(^|:)rq:(queues$|workers?(:|$)|finished:)/,
  },
  {
    name: "Sidekiq",
    open: /(^|:)(retry|schedule)$/,
    timed: /(^|:)retry$/,
    // Sidekiq 8 keeps metrics in `j|TIME` and `h|CLASS-TIME`. `HOST:PID:NONCE` is a heartbeat.
    noJobs: /(^|:)(stat:(processed|failed)|(queues|processes)$|[jh]\||\d+:[\da-f]{12}$)/,
    givenUp: /(^|:)dead$/,
    owns: /(^|:)([jh]\||stat:(processed|failed))|^(queues|processes|retry|schedule|dead)$|:[\da-f]{12}(:workers|:work|-signals)?$/,
    deliversAgain: /^processes$|:stat:processed:\d{4}-\d\d-\d\d$/,
  },
  {
    name: "Celery",
    // `global_keyprefix` puts any text before these names, with or without a separator.
    open: /unacked$/,
    timed: /unacked_index$/,
    noJobs: /_kombu\.binding\./,
    running: /unacked$/,
    owns: /unacked(_index|_mutex)?$|_kombu\.|celery-task/,
    deliversAgain: /_kombu\.binding\./,
    reconnectDefect: {
      connects: /^PUBLISH .*celeryev\/worker\.online$/,
      heartbeat: /^PUBLISH .*celeryev\/worker\.heartbeat$/,
      // A worker that starts also waits with BRPOP for the greetings of the others, in a pidbox.
      listens: /^(BRPOP (?!.*\.pidbox)|PSUBSCRIBE )/,
      advice:
        "The defect was introduced in kombu 5.2.3, and kombu 5.4.0 has a first fix: https://github.com/celery/celery/issues/8030. Upgrade Celery and kombu, or start the workers with --without-mingle --without-gossip --without-heartbeat.",
    },
  },
  {
    name: "graphile-worker",
    owns: /^graphile_worker\./,
    deliversAgain: /^graphile_worker\./,
  },
  {
    name: "Dramatiq",
    noJobs: /(^|:)dramatiq:__heartbeats__$/,
    owns: /(^|:)dramatiq(:|$)/,
    deliversAgain: /(^|:)dramatiq:/,
  },
  { name: "BullMQ on PostgreSQL", owns: /^bullmq\./, deliversAgain: /^bullmq\./ },
  { name: "pg-boss", owns: /^pgboss\./, deliversAgain: /^pgboss\./ },
  { name: "a queue with the usual names", open: /(^|:)(delayed|wip:[^:]+)$/, givenUp: /(^|:)failed(:[^:]+)?$/ },
];

type Role = Exclude<keyof KnownQueue, "name" | "scripts" | "reconnectDefect">;

/** The queue that uses this key in this role. */
export const queueWith = (role: Role, key: string): string | undefined =>
  QUEUES.find((queue) => queue[role]?.test(key))?.name;

export const hasRole = (role: Role, key: string): boolean => queueWith(role, key) !== undefined;

/** Finds the queue library that these keys and tables show to be in use, and tells which names belong to it. */
export function findLibrary(names: readonly string[]): { name: string; owns(name: string): boolean } | undefined {
  const queue = QUEUES.find(({ owns, deliversAgain = owns }) => names.some((name) => deliversAgain?.test(name)));
  if (!queue) return undefined;
  // A custom prefix, such as `{mail}:outbox:`, shows in the key of the stalled-job check. A BullMQ queue without a
  // worker has no such key.
  const prefixes = [
    ...names.flatMap((name) => (queue.recheck?.test(name) ? name.replace(queue.recheck, ":") : [])),
    ...listKeyStarts(names, ["meta", "events", "id"]),
  ];
  return { name: queue.name, owns: (name) => queue.owns?.test(name) || prefixes.some((one) => name.startsWith(one)) };
}
