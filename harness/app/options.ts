import { duration, flag, listOption, option, rate, redisUrl, seed, text, whole } from "../core/config/option.ts";
import { redisBinOption } from "../redis/options.ts";

const program = "Program";
const effects = "Effects";
const work = "Work";
const trouble = "Faults";
const servers = "Redis";

/** Options of `harness app`. */
export const appOptions = {
  workers: option({
    group: program,
    type: whole({ max: 64 }),
    default: "3",
    summary: "How many copies of the program run",
  }),
  env: listOption({
    group: program,
    type: text("NAME=VALUE"),
    split: false,
    examples: ["QUEUE_REDIS={url}"],
    summary:
      "Set a variable for the program. {url}, {host}, {port}, {worker} and {effects} are replaced, also in its arguments",
  }),
  showOutput: flag({ group: program, summary: "Show the output of the copies, each line with the number of its copy" }),

  effect: option({
    group: effects,
    type: text("REGEX"),
    whenAbsent: "a whole line, with --effect-file",
    examples: ["sent invoice (\\S+)"],
    summary: "The line that shows that a job was done. The part in parentheses identifies the job",
  }),
  effectFile: option({
    group: effects,
    type: text("FILE"),
    whenAbsent: "the output of the program",
    summary: "The file to which the program writes these lines",
  }),
  effectHttp: option({
    group: effects,
    type: text("WHERE"),
    examples: ["path", "header:X-Invoice", "body:invoice.id"],
    summary:
      "The program shows a job by a request to EFFECTS_URL. This says which part of the request identifies the job",
  }),

  start: option({
    group: work,
    type: text("COMMAND"),
    examples: ["node enqueue.js", "node enqueue.js {id}"],
    whenAbsent: "the program finds its work by itself",
    summary: "Command that adds all jobs. If it contains {id}, it runs once for each job",
  }),
  bullmq: option({ group: work, type: text("QUEUE"), summary: "Add jobs to this queue of BullMQ" }),
  data: option({
    group: work,
    type: text("JSON"),
    default: '{"id":"{id}"}',
    summary: "Data of the jobs for --bullmq. {id} is the number of the job",
  }),
  jobs: option({
    group: work,
    type: whole({ max: 100_000 }),
    default: "100",
    summary: "How many jobs --bullmq, or --start with {id}, adds",
  }),
  rate: option({ group: work, type: rate, default: "20/s", summary: "How fast these jobs are added" }),

  faults: listOption({
    group: trouble,
    type: text("PLAN"),
    split: false,
    whenAbsent: "faults that fit the locks of the program",
    examples: ["none", "worker-stop(at=1s, for=35s)"],
    summary: "What goes wrong: faults with parameters, or a file",
  }),
  duration: option({
    group: trouble,
    type: duration(),
    default: "30s",
    summary: "How long the part of the run with the faults of --faults takes",
  }),
  seed: option({
    group: trouble,
    type: seed,
    whenAbsent: "random",
    summary: "Seed of everything random in the faults",
  }),

  redis: option({
    group: servers,
    type: redisUrl,
    whenAbsent: "a server of the run",
    summary: "Use this Redis server. The run removes nothing from it, and does not stop it",
  }),
  listen: option({
    group: servers,
    type: whole({ min: 0, max: 65_535 }),
    examples: ["6380"],
    whenAbsent: "6379, if it is free",
    summary: "A further port of Redis, for programs that always use the same port. 0: none",
  }),
  redisBin: redisBinOption(servers),
} as const;
