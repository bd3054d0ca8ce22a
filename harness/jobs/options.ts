import {
  durationParser,
  flag,
  integerParser,
  listOption,
  type Option,
  oneOf,
  option,
  rateParser,
  redisUrlParser,
  seedParser,
  stringParser,
} from "../core/config/option.ts";
import { STEP_SEPARATOR } from "../postgres/setup.ts";
import { redisBinOption } from "../redis/options.ts";
import { topologyNames } from "../redis/topologies/shapes.ts";
import { sandboxOptions } from "../sandbox/options.ts";
import { GUARANTEES } from "../service/plan.ts";
import { DEFAULT_FAULTS } from "./situations.ts";

const PROGRAM_HELP_GROUP = "Program";
const EFFECTS_HELP_GROUP = "Effects";
const PROPERTIES_HELP_GROUP = "What must hold";
const WORK_HELP_GROUP = "Work";
const FAULTS_HELP_GROUP = "Faults";
const REDIS_HELP_GROUP = "Redis";

export const ASSUME_VALUES =
  "idempotency-keys=HOST, shared-key=CALL, harmless=CALL, fallback=CALL, read=CALL, effect=CALL, untested=ROUTE, throws-after-retries or no-effects; or job-names, job-lock=PATTERN, periodic-lock=KEY, idle-waits, machine-stalls, restorable-state or separate-trials, which no- negates";

/** An option whose values are steps, which it joins into one line. */
function stepsOption(definition: Parameters<typeof listOption<string>>[0]): Option<string | undefined> {
  const list = listOption({ ...definition, split: false });
  return { ...list, read: (texts) => list.read(texts).join(STEP_SEPARATOR) || undefined };
}

export const appOptions = {
  workers: option({
    group: PROGRAM_HELP_GROUP,
    type: integerParser({ max: 64 }),
    default: "3",
    summary: "Number of processes to start with the command after --",
  }),
  role: listOption({
    group: PROGRAM_HELP_GROUP,
    type: stringParser("NAME=COMMAND"),
    split: false,
    examples: ["api=node api.js", "worker:3=celery -A tasks worker"],
    summary: "A named process type in the service, such as web or worker. Use NAME:N to run N copies",
  }),
  startWithin: option({
    group: PROGRAM_HELP_GROUP,
    type: durationParser(),
    whenAbsent: "30 s, and up to 60 s on a busy machine",
    summary: "How long the run waits for the processes to listen, or to connect to Redis",
  }),
  env: listOption({
    group: PROGRAM_HELP_GROUP,
    type: stringParser("NAME=VALUE"),
    split: false,
    examples: ["QUEUE_REDIS={url}"],
    summary:
      "Set an environment variable for the program and all other commands. {url}, {host}, {port}, {sentinels}, {nodes}, {pgport}, {worker}, {effects} and {http} are replaced, also in the program's arguments and in --data. {effects} needs --effect-http",
  }),
  envDefaults: option({
    group: PROGRAM_HELP_GROUP,
    type: stringParser("FILE"),
    examples: [".env.example"],
    summary:
      "Take unset variables from this file, also for --postgres. Empty addresses and secrets get test values, and NODE_ENV=production becomes development",
  }),
  postgres: stepsOption({
    group: PROGRAM_HELP_GROUP,
    type: stringParser("SETUP"),
    examples: ["empty", "schema.sql", "npx prisma migrate deploy"],
    summary:
      "Give the program a private PostgreSQL in DATABASE_URL: empty, or set up by SQL files or a command. Repeat it for several steps. PostgreSQL addresses in the environment and in .env files are redirected to it",
  }),
  network: sandboxOptions.network,
  allowPort: sandboxOptions.allowPort,
  scenario: option({
    variable: "HARNESS_SCENARIO_FILE",
    group: PROGRAM_HELP_GROUP,
    type: stringParser("FILE"),
    examples: ["checkout.scenario.mjs", "scenarios.mjs#coupon"],
    summary:
      "Run this file's requests concurrently and with faults, and compare the outcome with sequential runs. With --tests, --start or --bullmq, the file only supplies stubs and ignore rules",
  }),
  tests: option({
    group: PROGRAM_HELP_GROUP,
    type: stringParser("COMMAND"),
    examples: ["npm run test:e2e", "pytest tests/api"],
    summary:
      "Command that runs your API tests, in-process or against BASE_URL. Holdfast then sends each write request twice concurrently, and injects faults into it",
  }),
  backgroundWithin: option({
    group: PROGRAM_HELP_GROUP,
    type: durationParser(),
    whenAbsent: "2 s; 300 ms with --tests; 3 s for redeliver",
    summary: "How long a request may keep working after its response, or a job may be idle between two steps",
  }),
  showOutput: flag({
    group: PROGRAM_HELP_GROUP,
    summary: "Show the workers' output, with the worker number before each line",
  }),

  effect: option({
    group: EFFECTS_HELP_GROUP,
    type: stringParser("REGEX"),
    whenAbsent: "a whole line, with --effect-file, --effect-command or --effect-sql",
    examples: ["sent invoice (\\S+)"],
    summary: "Regular expression for the log line that shows that a job was done. Its capture group identifies the job",
  }),
  effectFile: option({
    group: EFFECTS_HELP_GROUP,
    type: stringParser("FILE"),
    whenAbsent: "the output of the program",
    summary: "Log file to search for the --effect pattern",
  }),
  effectCommand: option({
    group: EFFECTS_HELP_GROUP,
    type: stringParser("COMMAND"),
    examples: ["psql -Atc 'SELECT order_id FROM payouts'"],
    summary: "Command that prints one line for each effect so far. Holdfast runs it repeatedly",
  }),
  effectSql: option({
    group: EFFECTS_HELP_GROUP,
    type: stringParser("QUERY"),
    examples: ["SELECT order_id FROM payouts"],
    summary:
      "Query that returns one row for each effect so far, with the job's name in the first column. Needs --postgres",
  }),
  effectHttp: option({
    group: EFFECTS_HELP_GROUP,
    type: stringParser("WHERE"),
    examples: ["path", "header:X-Invoice", "body:invoice.id"],
    summary:
      "Count each request to EFFECTS_URL as a completed job. The value says which part of the request identifies the job",
  }),

  guarantee: option({
    group: PROPERTIES_HELP_GROUP,
    type: oneOf(...GUARANTEES),
    default: "exactly-once",
    summary:
      "Delivery guarantee: whether a fault may lose or duplicate a job. A graceful shutdown must never lose or duplicate an accepted job. A call in flight to a provider without idempotency keys may be repeated, unless you type exactly-once",
  }),
  check: option({
    variable: "HARNESS_CHECK_COMMAND",
    group: PROPERTIES_HELP_GROUP,
    type: stringParser("COMMAND"),
    examples: ["node check-balances.js"],
    summary:
      "Command that exits with code 0 if the data is correct. It runs after each fault trial, and can read the recorded effects from the file named by EFFECTS_FILE",
  }),
  never: listOption({
    group: PROPERTIES_HELP_GROUP,
    type: stringParser("REGEX"),
    split: false,
    examples: ["STALE"],
    summary: "Fail if a line of the program's output matches this pattern",
  }),
  recoverWithin: option({
    group: PROPERTIES_HELP_GROUP,
    type: durationParser(),
    whenAbsent: "for jobs, 30 s plus the TTLs of job locks, and a day for an interrupted job; for scenarios, 78 s",
    summary: "How soon work must resume after a fault has healed",
  }),
  answerWithin: option({
    group: PROPERTIES_HELP_GROUP,
    type: durationParser(),
    examples: ["2s"],
    summary: "How soon each request to APP_URL must be answered, even during a fault",
  }),

  assume: listOption({
    group: PROPERTIES_HELP_GROUP,
    type: stringParser("FACT"),
    split: false,
    examples: ["idempotency-keys=mail.example", "no-job-names"],
    summary: `Declare a fact about the program: ${ASSUME_VALUES}`,
  }),

  start: option({
    group: WORK_HELP_GROUP,
    type: stringParser("COMMAND"),
    examples: ["node enqueue.js", "node enqueue.js {id}"],
    whenAbsent: "none; the program finds its own work",
    summary: "Command that adds all jobs. If it contains {id} or {uuid}, it runs once for each job",
  }),
  due: option({
    group: WORK_HELP_GROUP,
    type: stringParser("WHEN"),
    examples: ["51 0 * * *", "10m", "CRON_TZ=Europe/Berlin 30 2 * * *"],
    summary: "The program's cron expression or interval. Each scheduled run must take effect exactly once",
  }),
  bullmq: option({ group: WORK_HELP_GROUP, type: stringParser("QUEUE"), summary: "Add jobs to this BullMQ queue" }),
  jobName: option({
    group: WORK_HELP_GROUP,
    type: stringParser("NAME"),
    whenAbsent: "the queue's name",
    summary: "The name of the jobs that --bullmq adds",
  }),
  queuePrefix: option({
    group: WORK_HELP_GROUP,
    type: stringParser("PREFIX"),
    whenAbsent: "bull; the worker test detects it",
    summary: "The key prefix of the --bullmq queue",
  }),
  jobOptions: option({
    group: WORK_HELP_GROUP,
    type: stringParser("JSON"),
    whenAbsent: "those of the producer in your source code",
    examples: ['{"attempts":3,"backoff":1000}'],
    summary: "The options with which --bullmq adds each job",
  }),
  http: flag({
    group: WORK_HELP_GROUP,
    summary: "The program serves HTTP. Each worker gets a free PORT, and APP_URL is a load balancer for them",
  }),
  request: option({
    group: WORK_HELP_GROUP,
    type: stringParser("REQUEST"),
    examples: ["POST /orders/{id}"],
    summary: "Send this request for each job, and retry it as a typical HTTP client would. Implies --http",
  }),
  header: listOption({
    group: WORK_HELP_GROUP,
    type: stringParser("HEADER"),
    split: false,
    examples: ["Authorization: Bearer test"],
    summary: "A header for --request. {id} and {uuid} are replaced, as in --data",
  }),
  data: option({
    group: WORK_HELP_GROUP,
    type: stringParser("JSON"),
    default: '{"id":"{id}"}',
    summary:
      "Data of the jobs for --bullmq, or the body for --request. {id} is the number of the job, and {uuid} a UUID that stays the same across retries",
  }),
  jobs: option({
    group: WORK_HELP_GROUP,
    type: integerParser({ max: 100_000 }),
    default: "100",
    summary:
      "Number of jobs to add with --faults or --virtual. Applies to --bullmq, --request, and --start with {id}. Other runs add as many jobs as they need",
  }),
  rate: option({
    group: WORK_HELP_GROUP,
    type: rateParser,
    default: "20/s",
    summary: "Rate at which the jobs are added",
  }),

  faults: listOption({
    group: FAULTS_HELP_GROUP,
    type: stringParser("PLAN"),
    split: false,
    whenAbsent: "the default faults, adapted to the program",
    examples: ["none", "worker-stop(at=1s, for=35s)"],
    summary: "The faults to inject: a list of faults with parameters, or a file",
  }),
  skipFaults: listOption({
    group: FAULTS_HELP_GROUP,
    type: { ...oneOf(...DEFAULT_FAULTS), argument: "FAULT" },
    examples: ["worker-clock"],
    summary: "Skip these default faults",
  }),
  onlyFaults: listOption({
    group: FAULTS_HELP_GROUP,
    type: { ...oneOf(...DEFAULT_FAULTS), argument: "FAULT" },
    examples: ["worker-kill"],
    summary:
      "Run only these default faults. A violation under a listed fault fails the run, even if a full run would only report it as not guaranteed",
  }),
  bail: flag({
    group: FAULTS_HELP_GROUP,
    summary: "Stop at the first violation. Otherwise the run goes on, and lists each finding",
  }),
  duration: option({
    group: FAULTS_HELP_GROUP,
    type: durationParser(),
    default: "30s",
    summary: "Length of the phase in which --faults are injected",
  }),
  seed: option({
    group: FAULTS_HELP_GROUP,
    type: seedParser,
    whenAbsent: "random",
    summary: "Random seed for the faults",
  }),

  topology: option({
    group: REDIS_HELP_GROUP,
    type: oneOf(...topologyNames),
    default: "single",
    summary: "The Redis servers that the run starts",
  }),
  sentinelName: option({
    group: REDIS_HELP_GROUP,
    type: stringParser("NAME"),
    default: "mymaster",
    summary: "The primary's name in the Sentinel configuration",
  }),
  redis: option({
    group: REDIS_HELP_GROUP,
    type: redisUrlParser,
    whenAbsent: "a private server",
    summary: "Use this Redis server. The run removes nothing from it, and does not stop it",
  }),
  listen: option({
    group: REDIS_HELP_GROUP,
    type: integerParser({ min: 0, max: 65_535 }),
    examples: ["6380"],
    whenAbsent: "6379, if it is free",
    summary: "An extra Redis port, for programs with a hard-coded port. 0 disables it",
  }),
  redisBin: redisBinOption(REDIS_HELP_GROUP),
} as const;
