import type { HistoryEvent } from "../../contracts/history.ts";
import { groupBy } from "../../core/collections.ts";
import { blankSecrets } from "../../core/secrets.ts";
import type { CommandEvent } from "../../program/record/events.ts";
import { isScript } from "../../redis/commands.ts";
import { findJobRows, type JobRows, withWords } from "../infer/job-rows.ts";
import { partsOf } from "../infer/locks.ts";
import { sha1 } from "../infer/script-names.ts";
import { kindOf, onlyReads, type Request, wordsOf } from "../record/redis-commands.ts";
import { isStatement, type SentStatement } from "../record/statements.ts";

/** Remembers the commands of a round, so that those of one job can be shown as evidence. */
interface JobTrail {
  note(request: Request): void;
  /** The commands that name these jobs, as events of the history. The effects show how the names of jobs stand in Redis. */
  follow(jobs: readonly TrackedJob[], effects: readonly HistoryEvent[]): HistoryEvent[];
  /** The jobs that workers got from Redis or a table, or that others added, and that had none of these effects. */
  undone(effects: readonly HistoryEvent[]): string[];
  /** The names of the jobs that workers fetched from tables, as the rows and as the effects spell them. */
  fetchedAsRows(effects: readonly HistoryEvent[]): string[];
}

export type TrackedJob = Pick<HistoryEvent, "round" | "arm"> & { job: string };

/** The size limit of the trail. Above it, the older half of the requests is dropped. */
const MAX_CHARACTERS = 50e6;
/** Of a job with more commands than this, the first and the last ones are kept. */
const MAX_COMMANDS = 60;
/** How many effects are sampled to learn how job names appear in Redis. */
const SAMPLED_EFFECTS = 50;

/** @param nameOfScript the name of the script with this SHA-1, if it is known */
export function createJobTrail(nameOfScript: (hash: string) => string | undefined = () => undefined): JobTrail {
  let noted: Request[] = [];
  let characters = 0;
  let byWord: Map<string, Request[]> | undefined;
  const redisOnly = () => noted.filter((request) => !isStatement(request));
  return {
    fetchedAsRows(effects) {
      const { fetched, nameOf } = readRows(noted.filter(isStatement), effects);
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
      if (characters <= MAX_CHARACTERS) return;
      noted = noted.slice(noted.length / 2);
      characters /= 2;
    },
    follow(jobs, effects) {
      byWord ??= indexOf(redisOnly());
      const index = byWord;
      const withWord = (word: string) => index.get(word) ?? [];
      const done = new Set(effects.slice(0, SAMPLED_EFFECTS).map(({ job }) => nameAtServer(`${job}`, index)));
      const label = labelOf([...done], withWord);
      const rows = readRows(noted.filter(isStatement), effects);
      return jobs.flatMap((job) => {
        const name = nameAtServer(job.job, index);
        const names = namesOf(name, label, withWord(name));
        const about = [...new Set([name, ...names].flatMap(withWord))]
          .filter((each) => isAbout(each, name, names))
          .map((request) => ({ request, deliversJob: label !== undefined && gets(request, names) }))
          .concat(
            rows.about(rows.nameOf(job.job)).map(({ statement, gets }) => ({ request: statement, deliversJob: gets })),
          )
          .sort((a, b) => a.request.atNs - b.request.atNs);
        about.splice(MAX_COMMANDS / 2, about.length - MAX_COMMANDS);
        return about.map(({ request, deliversJob }) => eventOf(job, request, deliversJob, nameOfScript));
      });
    },
    undone(effects) {
      byWord ??= indexOf(redisOnly());
      const index = byWord;
      const done = new Set(effects.map(({ job }) => nameAtServer(`${job}`, index)));
      const fetches = [...redisOnly().filter(isFetch), ...noted.filter(isAdded).map(asReply)];
      const kinds = groupBy(fetches, (each) => `${each.worker === 0} ${kindOf(each)}`);
      const names = [...kinds.values()].flatMap((all) => namesAt(placeOfName(all, done), all));
      if (names.length > 0) return [...new Set(names)].filter((name) => !done.has(name));
      const { fetched, nameOf } = readRows(noted.filter(isStatement), effects);
      const doneRows = new Set(effects.map(({ job }) => nameOf(`${job}`)));
      return fetched.filter((name) => !doneRows.has(name));
    },
  };
}

function readRows(
  statements: readonly SentStatement[],
  effects: readonly HistoryEvent[],
): JobRows & { nameOf(job: string): string } {
  const texts = statements.flatMap(({ commands, texts }) => [...texts, ...commands.flatMap(({ values }) => values)]);
  const words = new Set(texts.flatMap(withWords));
  const nameOf = (job: string) => nameAtServer(job, words);
  return { ...findJobRows(statements, new Map(effects.map((effect) => [nameOf(`${effect.job}`), effect]))), nameOf };
}

/** A request that names no job and got none, such as a pop from an empty list. */
export const isIdlePoll = ({ commands, value }: Request): boolean =>
  value === "null" &&
  commands.every(({ keys, values }) => !/\d/.test(keys.join()) && values.every((each) => keys.includes(each)));

const moves = ({ commands }: Request): boolean => commands.some(({ does }) => does === "moves");
/** Whether a worker received data by a command that also changes Redis, such as a pop. */
const isFetch = (request: Request): boolean => request.worker > 0 && request.texts.length > 0 && moves(request);
const isAdded = (request: Request): boolean => request.worker === 0 && moves(request);

/** Treats the added values as the reply, so that job names are found in the same way. */
const asReply = (added: Request): Request => ({ ...added, texts: added.commands.flatMap(({ values }) => values) });

/** The longest suffix of a job's name that occurs in a command. For example, `/invoices/7` may be `7` in Redis. */
function nameAtServer(job: string, byWord: Pick<ReadonlySet<string>, "has">): string {
  const starts = [...job.matchAll(/[\p{L}\p{N}]+/gu)].map(({ index }) => index);
  // Never strip a prefix that contains a number, since the number may identify the job.
  const parts = starts.filter((start) => !/(^|\P{L})\d/u.test(job.slice(0, start))).map((start) => job.slice(start));
  return [job, ...parts].find((part) => byWord.has(part)) ?? job;
}

/** The position of a job's name in a reply: the index of the text, and of the word in it. Word -1: the whole text. */
type Place = readonly [text: number, word: number];

/** The position at which these replies contain the most names of done jobs. */
function placeOfName(fetches: readonly Request[], done: ReadonlySet<string>): Place | undefined {
  const named = fetches.flatMap(({ texts }) =>
    texts.flatMap((text, at) =>
      [text, ...wordsOf(text)].flatMap((word, index): { word: string; place: Place }[] =>
        done.has(word) ? [{ word, place: [at, index - 1] }] : [],
      ),
    ),
  );
  const places = [...groupBy(named, ({ place }) => String(place)).values()];
  // Other numbers may look like names, too. But they repeat, so only distinct words count.
  const different = (all: typeof named) => new Set(all.map(({ word }) => word)).size;
  const most = places.toSorted((a, b) => different(b) - different(a))[0] ?? [];
  return 2 * different(most) > fetches.length ? most[0]?.place : undefined;
}

const namesAt = (place: Place | undefined, fetches: readonly Request[]): string[] =>
  place === undefined
    ? []
    : fetches.flatMap(({ texts }) => {
        const [at, word] = place;
        const text = texts[at] ?? "";
        return (word < 0 ? text : wordsOf(text)[word]) || [];
      });

/** Indexes the requests by each word of their commands and replies. */
function indexOf(noted: readonly Request[]): Map<string, Request[]> {
  const byWord = new Map<string, Request[]>();
  for (const each of noted) {
    const sent = each.commands.flatMap(({ keys, values }) => [...keys, ...keys.flatMap(partsOf), ...values]);
    for (const word of new Set([...sent, ...each.texts].flatMap((text) => [text, ...wordsOf(text)]))) {
      const known = byWord.get(word);
      if (known) known.push(each);
      else byWord.set(word, [each]);
    }
  }
  return byWord;
}

/** The label for a job name that is the whole value. */
const NO_LABEL = "=";

/** The words that stand before a name in a text: `invoice` in `{"invoice":7}`. */
function labelsIn(text: string, name: string): string[] {
  if (text === name) return [NO_LABEL];
  const words = wordsOf(text);
  return words.flatMap((word, at) => (word === name ? [(words[at - 1] ?? "").replace(/.*\d.*/, "#")] : []));
}

/** The field name that precedes most of these job names in Redis replies, if there is one. */
function labelOf(names: readonly string[], withWord: (word: string) => readonly Request[]): string | undefined {
  const labels = names.flatMap((name) => [
    ...new Set(withWord(name).flatMap(({ texts }) => texts.flatMap((text) => labelsIn(text, name)))),
  ]);
  // A bare number may also be a count, or an id that the queue gave to another job.
  const weight = ([label, { length }]: readonly [string, readonly string[]]) => (label === NO_LABEL ? 0.8 : 1) * length;
  const [best] = [...groupBy(labels, (label) => label)].sort((a, b) => weight(b) - weight(a));
  return best && 2 * best[1].length >= names.length ? best[0] : undefined;
}

/**
 * All names of a job in Redis. An effect says `7`. The element of the list may be `{"invoice":7}`, and the entry of the stream has an id. If a
 * worker read the job from a hash, the key of the hash or its last part stands in the list.
 */
function namesOf(job: string, label: string | undefined, requests: readonly Request[]): Set<string> {
  const carries = (text: string) => label !== undefined && labelsIn(text, job).includes(label);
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
  // A name that is not a bare number is unique enough to match anywhere.
  return new Set([...names, ...(label === undefined || !/^\d+$/.test(job) ? [job] : [])]);
}

const gets = ({ texts }: Request, names: ReadonlySet<string>): boolean => texts.some((text) => names.has(text));

/** Whether a request concerns this job. A script's keys do not match by name, because the queue's own ids can look like job names. */
const isAbout = (request: Request, job: string, names: ReadonlySet<string>): boolean =>
  gets(request, names) ||
  request.commands.some(
    ({ name, keys, values }) =>
      [...values, ...keys, ...keys.flatMap(partsOf)].some((word) => names.has(word)) ||
      (!isScript(name) && keys.flatMap(partsOf).includes(job)),
  );

const MAX_ARGUMENT = 60;
const MAX_ARGUMENTS = 12;

/** The name of the script or function that a command calls, or the beginning of its hash. */
export function nameScript(
  command: string,
  [source = ""]: readonly string[],
  nameOfScript: (hash: string) => string | undefined,
): string {
  const hash = /^EVAL(_RO)?$/.test(command) ? sha1(source) : source;
  return nameOfScript(hash) ?? (/^EVAL/.test(command) ? hash.slice(0, 8) : source);
}

function eventOf(
  followed: TrackedJob,
  request: Request,
  deliversJob: boolean,
  nameOfScript: (hash: string) => string | undefined,
): HistoryEvent {
  const { atNs, worker, incarnation, commands, texts, value } = request;
  const main = commands.find(({ does }) => does === "moves") ?? commands.find(({ does }) => does === "removes");
  const { name = "", args = [], does = "reads" } = main ?? commands[0] ?? {};
  const keys = [...new Set(commands.flatMap((command) => command.keys))];
  const script = isScript(name) ? nameScript(name, args, nameOfScript) : undefined;
  const shown =
    script === undefined
      ? args.slice(0, isStatement(request) ? undefined : MAX_ARGUMENTS)
      : [script, ...keys.slice(0, 1)];
  const reply = deliversJob
    ? "the job"
    : value === "null"
      ? "nil"
      : (value ?? (onlyReads(request) ? texts[0] : undefined));
  const command: CommandEvent["detail"] = {
    command: name,
    args: shown.map((arg) => blankSecrets(arg).slice(0, MAX_ARGUMENT)),
    keys,
    does,
    gets: deliversJob,
    ...(isStatement(request) && { isStatement: true }),
    kindOfRequest: kindOf(request),
    reply: reply === undefined ? undefined : blankSecrets(String(reply)).slice(0, MAX_ARGUMENT),
    ids:
      deliversJob && !isStatement(request)
        ? texts.filter((text) => /^[\w-]{1,60}$/.test(text) && /\d/.test(text)).slice(0, 20)
        : undefined,
  };
  const detail = { kind: "command", node: 1, worker, client: "", physicalKey: keys[0] ?? "", ...command };
  return { ...followed, atNs, op: "trace", phase: "info", worker, incarnation, detail };
}
