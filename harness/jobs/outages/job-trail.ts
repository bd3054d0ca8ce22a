import type { HistoryEvent } from "../../contracts/history.ts";
import { redactSecrets } from "../../core/secrets.ts";
import { isScript } from "../../redis/commands.ts";
import type { CommandEvent } from "../../service/record/events.ts";
import { findJobRows, type JobRows, listTextAndItsWords } from "../infer/job-rows.ts";
import { splitKey } from "../infer/locks.ts";
import { sha1 } from "../infer/script-names.ts";
import { kindOf, onlyReads, type Request, wordsOf } from "../record/redis-commands.ts";
import { isStatement, type SentStatement } from "../record/statements.ts";

/** Stores the workers' database commands, so that a report can show those that concern a lost or duplicated job. */
interface JobCommandLog {
  note(request: Request): void;
  /**
   * Returns the commands that mention these jobs, as events. The side effects of finished jobs (`effects`) show how job
   * ids appear in Redis.
   */
  follow(jobs: readonly TrackedJob[], effects: readonly HistoryEvent[]): HistoryEvent[];
  /**
   * Returns the workers' successful writes in a period. They stand for a cron tick's commands, none of which contains
   * its name.
   */
  listWrites(
    tick: TrackedJob,
    fromNs: number,
    toNs: number,
    deliversJob: (request: Request) => boolean,
  ): HistoryEvent[];
  /** Lists the jobs that were seen being enqueued or dequeued, but produced none of the given side effects. */
  undone(effects: readonly HistoryEvent[]): string[];
  /**
   * Lists the ids of the jobs that workers fetched from tables, in both spellings: that of the row (`7`) and that of
   * the side effect (`/letters/7`).
   */
  fetchedAsRows(effects: readonly HistoryEvent[]): string[];
}

export type TrackedJob = Pick<HistoryEvent, "round" | "arm"> & { job: string };

interface JobRequest {
  request: Request;
  deliversJob: boolean;
}

/** The size limit for the stored commands. Above it, the older half is dropped. */
const MAX_COMMAND_LOG_CHARACTERS = 50e6;
/** The maximum number of commands shown for one job. If it has more, the middle ones are dropped. */
const MAX_COMMANDS_SHOWN_PER_JOB = 60;
/** The number of finished jobs that are sampled to learn how job ids appear in Redis commands. */
const JOB_ID_SAMPLE_SIZE = 50;

/** Creates an empty command log. `nameOfScript` resolves a Lua script's SHA-1 to a readable name, if one is known. */
export function createJobCommandLog(
  nameOfScript: (hash: string) => string | undefined = () => undefined,
): JobCommandLog {
  let noted: Request[] = [];
  let characters = 0;
  let byWord: Map<string, Request[]> | undefined;
  const redisOnly = () => noted.filter((request) => !isStatement(request));
  /** Returns a function that lists the requests that concern a job, in order. */
  function indexByJob(effects: readonly HistoryEvent[]): (job: string) => JobRequest[] {
    byWord ??= indexByWord(redisOnly());
    const index = byWord;
    const withWord = (word: string) => index.get(word) ?? [];
    const done = new Set(effects.slice(0, JOB_ID_SAMPLE_SIZE).map(({ job }) => toStoredJobName(`${job}`, index)));
    const label = findJobIdField([...done], withWord);
    const rows = indexJobRows(noted.filter(isStatement), effects);
    return (job) => {
      const name = toStoredJobName(job, index);
      const names = listJobAliases(name, label, withWord(name));
      return [...new Set([name, ...names].flatMap(withWord))]
        .filter((each) => mentionsJob(each, name, names))
        .map(
          (request): JobRequest => ({
            request,
            deliversJob: label !== undefined && replyHasJob(request, names),
          }),
        )
        .concat(rows.about(rows.nameOf(job)).map(({ statement, gets }) => ({ request: statement, deliversJob: gets })))
        .sort((a, b) => a.request.atNs - b.request.atNs);
    };
  }
  return {
    fetchedAsRows(effects) {
      const { fetched, nameOf } = indexJobRows(noted.filter(isStatement), effects);
      const names = new Set(fetched);
      return [...fetched, ...effects.map(({ job }) => `${job}`).filter((job) => names.has(nameOf(job)))];
    },
    note(request) {
      if (isIdlePoll(request)) return;
      noted.push(request);
      byWord = undefined;
      const texts = [...request.commands.flatMap(({ args }) => args), ...request.texts];
      if (isStatement(request)) texts.push(request.sql, ...request.commands.flatMap(({ values }) => values));
      characters += 100 + texts.reduce((sum, { length }) => sum + length, 0);
      if (characters <= MAX_COMMAND_LOG_CHARACTERS) return;
      noted = noted.slice(noted.length / 2);
      characters /= 2;
    },
    follow(jobs, effects) {
      const listRequests = indexByJob(effects);
      return jobs.flatMap((job) => {
        const about = listRequests(job.job);
        about.splice(MAX_COMMANDS_SHOWN_PER_JOB / 2, about.length - MAX_COMMANDS_SHOWN_PER_JOB);
        return about.map(({ request, deliversJob }) => toHistoryEvent(job, request, deliversJob, nameOfScript));
      });
    },
    listWrites: (tick, fromNs, toNs, deliversJob) =>
      noted
        .filter((one) => one.atNs >= fromNs && one.atNs <= toNs && storesOrMovesData(one) && one.value !== "null")
        .slice(0, MAX_COMMANDS_SHOWN_PER_JOB)
        .map((request) => toHistoryEvent(tick, request, deliversJob(request), nameOfScript)),
    undone(effects) {
      byWord ??= indexByWord(redisOnly());
      const index = byWord;
      const done = new Set(effects.map(({ job }) => toStoredJobName(`${job}`, index)));
      const fetches = [...redisOnly().filter(isDequeue), ...noted.filter(isEnqueue).map(treatArgumentsAsReply)];
      const kinds = Map.groupBy(fetches, (each) => `${each.worker === 0} ${kindOf(each)}`);
      const names = [...kinds.values()].flatMap((all) => readJobNamesAt(findJobNamePosition(all, done), all));
      if (names.length > 0) return [...new Set(names)].filter((name) => !done.has(name));
      const { fetched, nameOf } = indexJobRows(noted.filter(isStatement), effects);
      const doneRows = new Set(effects.map(({ job }) => nameOf(`${job}`)));
      return fetched.filter((name) => !doneRows.has(name));
    },
  };
}

function indexJobRows(
  statements: readonly SentStatement[],
  effects: readonly HistoryEvent[],
): JobRows & { nameOf(job: string): string } {
  const texts = statements.flatMap(({ commands, texts }) => [...texts, ...commands.flatMap(({ values }) => values)]);
  const words = new Set(texts.flatMap(listTextAndItsWords));
  const nameOf = (job: string) => toStoredJobName(job, words);
  return { ...findJobRows(statements, new Map(effects.map((effect) => [nameOf(`${effect.job}`), effect]))), nameOf };
}

/** Whether a request neither mentions nor receives a job, such as a pop from an empty list. */
export const isIdlePoll = ({ commands, value }: Request): boolean =>
  value === "null" &&
  commands.every(({ keys, values }) => !/\d/.test(keys.join()) && values.every((each) => keys.includes(each)));

const storesOrMovesData = ({ commands }: Request): boolean => commands.some(({ does }) => does === "moves");
/** Whether a worker received data by a command that also changes Redis, such as a pop. */
const isDequeue = (request: Request): boolean =>
  request.worker > 0 && request.texts.length > 0 && storesOrMovesData(request);
/** Whether a worker has changed data or locked a row. A refused claim changes nothing, and its reply is nil or 0. */
const isEnqueue = (request: Request): boolean => request.worker === 0 && storesOrMovesData(request);

/**
 * Presents an enqueue command's arguments as if they were its reply, so that the code that finds job ids in dequeue
 * replies works for it too.
 */
const treatArgumentsAsReply = (added: Request): Request => ({
  ...added,
  texts: added.commands.flatMap(({ values }) => values),
});

/** The longest suffix of a job's name that occurs in a command. For example, `/invoices/7` may be `7` in Redis. */
function toStoredJobName(job: string, byWord: Pick<ReadonlySet<string>, "has">): string {
  const starts = [...job.matchAll(/[\p{L}\p{N}]+/gu)].map(({ index }) => index);
  // When shortening a job's name to find it in Redis, never drop a part that contains a number, because that number may
  // be the job id.
  const parts = starts.filter((start) => !/(^|\P{L})\d/u.test(job.slice(0, start))).map((start) => job.slice(start));
  return [job, ...parts].find((part) => byWord.has(part)) ?? job;
}

/** The position of a job's name in a reply: the index of the text, and of the word in it. Word -1: the whole text. */
type JobIdPosition = readonly [text: number, word: number];

/** Finds where the job id is in dequeue replies: at the position that most often holds the id of a finished job. */
function findJobNamePosition(fetches: readonly Request[], done: ReadonlySet<string>): JobIdPosition | undefined {
  const named = fetches.flatMap(({ texts }) =>
    texts.flatMap((text, at) =>
      [text, ...wordsOf(text)].flatMap((word, index): { word: string; place: JobIdPosition }[] =>
        done.has(word) ? [{ word, place: [at, index - 1] }] : [],
      ),
    ),
  );
  const places = [...Map.groupBy(named, ({ place }) => String(place)).values()];
  // Score each position by its distinct values. Other numbers in a reply, such as an attempt count, can look like job
  // ids too, but they repeat.
  const different = (all: typeof named) => new Set(all.map(({ word }) => word)).size;
  const most = places.toSorted((a, b) => different(b) - different(a))[0] ?? [];
  return 2 * different(most) > fetches.length ? most[0]?.place : undefined;
}

const readJobNamesAt = (place: JobIdPosition | undefined, fetches: readonly Request[]): string[] =>
  place === undefined
    ? []
    : fetches.flatMap(({ texts }) => {
        const [at, word] = place;
        const text = texts[at] ?? "";
        return (word < 0 ? text : wordsOf(text)[word]) || [];
      });

/** Indexes the requests by each word of their commands and replies. */
function indexByWord(noted: readonly Request[]): Map<string, Request[]> {
  const byWord = new Map<string, Request[]>();
  for (const each of noted) {
    const sent = each.commands.flatMap(({ keys, values }) => [...keys, ...keys.flatMap(splitKey), ...values]);
    for (const word of new Set([...sent, ...each.texts].flatMap((text) => [text, ...wordsOf(text)]))) {
      const known = byWord.get(word);
      if (known) known.push(each);
      else byWord.set(word, [each]);
    }
  }
  return byWord;
}

/**
 * A placeholder for the field name of a job id that is the entire Redis value, such as `7`, unlike `invoice` in
 * `{"invoice":7}`.
 */
const UNNAMED_FIELD_PLACEHOLDER = "=";

/** Lists the field names that precede a job's name in a text, such as `invoice` in `{"invoice":7}`. */
function listFieldNamesOfValue(text: string, name: string): string[] {
  if (text === name) return [UNNAMED_FIELD_PLACEHOLDER];
  const words = wordsOf(text);
  return words.flatMap((word, at) => (word === name ? [(words[at - 1] ?? "").replace(/.*\d.*/, "#")] : []));
}

/** The field name that precedes most of these job names in Redis replies, if there is one. */
function findJobIdField(names: readonly string[], withWord: (word: string) => readonly Request[]): string | undefined {
  const labels = names.flatMap((name) => [
    ...new Set(withWord(name).flatMap(({ texts }) => texts.flatMap((text) => listFieldNamesOfValue(text, name)))),
  ]);
  // Trust a bare number less than a named field such as `invoice: 7`, because it may be a count or another job's id.
  const weight = ([label, { length }]: readonly [string, readonly string[]]) =>
    (label === UNNAMED_FIELD_PLACEHOLDER ? 0.8 : 1) * length;
  const [best] = [...Map.groupBy(labels, (label) => label)].sort((a, b) => weight(b) - weight(a));
  return best && 2 * best[1].length >= names.length ? best[0] : undefined;
}

/**
 * Lists the strings that identify a job in Redis. Job `7` may appear as the list element `{"invoice":7}`, as a stream
 * entry id, or as the key of the hash that stores it.
 */
function listJobAliases(job: string, label: string | undefined, requests: readonly Request[]): Set<string> {
  const carries = (text: string) => label !== undefined && listFieldNamesOfValue(text, job).includes(label);
  const names = requests.flatMap(({ texts, commands }) => {
    const sent = commands.flatMap(({ values }) => values.filter(carries));
    const index = texts.findIndex(carries);
    if (index < 0) return sent;
    const entry = texts.slice(0, index).findLast((each) => /^\d+-\d+$/.test(each));
    const asked = commands.flatMap(({ name, keys, values }) =>
      /^(GET|HGETALL|HMGET|JSON\.GET)$/.test(name)
        ? keys.flatMap((key) => (/\d/.test(key) ? [key, key.split(":").at(-1) ?? key] : []))
        : name === "HGET"
          ? [...keys, ...values].filter((word) => /\d/.test(word))
          : [],
    );
    return [...sent, texts[index] ?? "", ...(entry === undefined ? [] : [entry]), ...asked];
  });
  // A job id such as `order-7` is distinctive enough to search for in any command. A bare number is used only if no
  // field name for it is known.
  return new Set([...names, ...(label === undefined || !/^\d+$/.test(job) ? [job] : [])]);
}

const replyHasJob = ({ texts }: Request, names: ReadonlySet<string>): boolean => texts.some((text) => names.has(text));

/**
 * Whether a Redis command or its reply mentions this job. A Lua script's keys are not searched for the job's number, as
 * the queue's internal ids look the same.
 */
const mentionsJob = (request: Request, job: string, names: ReadonlySet<string>): boolean =>
  replyHasJob(request, names) ||
  request.commands.some(
    ({ name, keys, values }) =>
      [...values, ...keys, ...keys.flatMap(splitKey)].some((word) => names.has(word)) ||
      (!isScript(name) && keys.flatMap(splitKey).includes(job)),
  );

const MAX_ARGUMENT_LENGTH = 60;
const MAX_ARGUMENTS_SHOWN = 12;

/** The name of the script or function that a command calls, or the beginning of its hash. */
export function getLuaScriptName(
  command: string,
  [source = ""]: readonly string[],
  nameOfScript: (hash: string) => string | undefined,
): string {
  const hash = /^EVAL(_RO)?$/.test(command) ? sha1(source) : source;
  return nameOfScript(hash) ?? (/^EVAL/.test(command) ? hash.slice(0, 8) : source);
}

function toHistoryEvent(
  followed: TrackedJob,
  request: Request,
  deliversJob: boolean,
  nameOfScript: (hash: string) => string | undefined,
): HistoryEvent {
  const { atNs, worker, incarnation, commands, texts, value } = request;
  const main = commands.find(({ does }) => does === "moves") ?? commands.find(({ does }) => does === "removes");
  const { name = "", args = [], does = "reads" } = main ?? commands[0] ?? {};
  const keys = [...new Set(commands.flatMap((command) => command.keys))];
  const script = isScript(name) ? getLuaScriptName(name, args, nameOfScript) : undefined;
  const shown =
    script === undefined
      ? args.slice(0, isStatement(request) ? undefined : MAX_ARGUMENTS_SHOWN)
      : [script, ...keys.slice(0, 1)];
  const reply = deliversJob
    ? "the job"
    : value === "null"
      ? "nil"
      : (value ?? (onlyReads(request) ? texts[0] : undefined));
  const command: CommandEvent["detail"] = {
    command: name,
    args: shown.map((arg) => redactSecrets(arg).slice(0, MAX_ARGUMENT_LENGTH)),
    keys,
    does,
    gets: deliversJob,
    ...(isStatement(request) && { isStatement: true }),
    kindOfRequest: kindOf(request),
    reply: reply === undefined ? undefined : redactSecrets(String(reply)).slice(0, MAX_ARGUMENT_LENGTH),
    ids:
      deliversJob && !isStatement(request)
        ? texts.filter((text) => /^[\w-]{1,60}$/.test(text) && /\d/.test(text)).slice(0, 20)
        : undefined,
  };
  const detail = { kind: "command", node: 1, worker, client: "", physicalKey: keys[0] ?? "", ...command };
  return { ...followed, atNs, op: "trace", phase: "info", worker, incarnation, detail };
}
