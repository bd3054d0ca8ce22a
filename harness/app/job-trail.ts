import { exists, getKeyIndexes, hasFlag } from "@ioredis/commands";
import type { HistoryEvent } from "../contracts/history.ts";
import { groupBy } from "../core/collections.ts";
import { lockName, partsOf } from "./locks.ts";
import { type JobCommand, jobCommandOf, takeOf } from "./taken-back.ts";

/** What a copy asked Redis, and what it got. */
interface CopyRequest {
  /** ns since the start of the run. */
  atNs: number;
  /** 0: another client, such as the one that adds the jobs. */
  worker: number;
  incarnation: number;
  /** One request, or all requests of a transaction: the name of the command and its arguments. */
  requests: readonly (readonly string[])[];
  /** The strings in the reply. */
  texts: readonly string[];
  /** The reply, if it is a number, null or an error. */
  value?: number | "null" | "error" | undefined;
}

/** Remembers by which commands the copies moved jobs, so that a job that was done twice can be followed. */
interface JobTrail {
  note(request: CopyRequest): void;
  /** The commands about a job, as events of the history. `effects` has the effects of this job, if it had any. */
  follow(job: Followed, effects: readonly HistoryEvent[]): HistoryEvent[];
  /** The jobs that copies got from Redis, or that others added, and that had none of these effects. */
  undone(effects: readonly HistoryEvent[]): string[];
  /** How many different messages copies got from Redis. */
  messages(): number;
}

export type Followed = Pick<HistoryEvent, "round" | "arm"> & { job: string };

/** The size limit of the trail. Above it, the older half of the requests is dropped. */
const MAX_CHARACTERS = 50e6;

export function createJobTrail(): JobTrail {
  let noted: Noted[] = [];
  let characters = 0;
  /** When each copy first used a kind of command, ns. */
  const firstNs = new Map<string, number>();
  let index: ReturnType<typeof indexOf> | undefined;
  return {
    note(request) {
      let commands = request.requests
        .map((words) => readCommand(words, request.worker))
        .filter(({ keys }) => keys.length > 0);
      if (commands.length === 0) return;
      for (const { name, keys } of commands) {
        const kind = kindOf(request, name, keys);
        if (!firstNs.has(kind)) firstNs.set(kind, request.atNs);
      }
      if (hadNoEffect(request, commands)) {
        // A failed claim is kept. If the copy does the job anyway, this is a mistake of the program.
        const isClaim = commands.every((command) => command.does !== "reads" && !isNameless(command));
        if (!isClaim || request.value === "error") return;
        commands = commands.map((command) => ({ ...command, does: "nothing" }));
      }
      noted.push({ ...request, commands });
      index = undefined;
      characters += 100 + [...request.requests.flat(), ...request.texts].reduce((sum, { length }) => sum + length, 0);
      if (characters <= MAX_CHARACTERS) return;
      noted = noted.slice(noted.length / 2);
      characters /= 2;
    },
    follow(job, effects) {
      index ??= indexOf(noted);
      const { byWord, nameless } = index;
      const withWord = (word: string) => [...(byWord.get(word) ?? [])];
      const inRedis = nameInRedis(job.job, byWord);
      const names = namesOf(inRedis, effects, withWord(inRedis), noted);
      const about = [...names].flatMap(withWord).filter((each) => isAbout(each, names));
      const places = about.find((each) => keysOf(each).length > 1 && gets(each, names));
      const ofAll = nameless.filter((each) => places && keysOf(places).every((key) => keysOf(each).includes(key)));
      const events = [...new Set([...about, ...ofAll])]
        .map((each) => eventOf(job, each, gets(each, names)))
        .filter((event) => jobCommandOf(event).does !== "reads" || jobCommandOf(event).gets)
        .sort((a, b) => a.atNs - b.atNs);
      const takes = effects.flatMap((effect) => takeOf(effect, events) ?? []).map(jobCommandOf);
      return events.map((event) => {
        const { command, keys } = jobCommandOf(event);
        const own = kindOf(event, command, keys);
        const others = takes.map((take) => kindOf(event, take.command, take.keys)).filter((kind) => kind !== own);
        const atStart = others.every((kind) => (firstNs.get(kind) ?? Number.POSITIVE_INFINITY) > event.atNs);
        return { ...event, detail: { ...event.detail, atStart } };
      });
    },
    undone(effects) {
      index ??= indexOf(noted);
      const { byWord } = index;
      const done = new Set(effects.map(({ job }) => nameInRedis(`${job}`, byWord)));
      const fetches = [...noted.filter(isFetch), ...noted.filter(isAdded).map(asReply)];
      const kinds = groupBy(fetches, ({ worker, commands }) =>
        commands.map(({ name, keys }) => [worker === 0, name, ...keys.map(lockName)].join(" ")).join("\n"),
      );
      return [...new Set([...kinds.values()].flatMap((all) => namesAt(placeOfName(all, done), all)))].filter(
        (name) => !done.has(name),
      );
    },
    messages: () => new Set(noted.filter(isFetch).map(({ texts }) => texts.join("\n"))).size,
  };
}

/** Whether a copy received data by a command that also changes Redis, such as a pop. */
const isFetch = ({ worker, texts, commands }: Noted): boolean =>
  worker > 0 && texts.length > 0 && commands.some(({ does }) => does === "moves");

const isAdded = ({ worker, commands }: Noted): boolean => worker === 0 && commands.some(({ does }) => does === "moves");

/** Treats the added values as the reply, so that job names are found in the same way. */
const asReply = (added: Noted): Noted => ({ ...added, texts: added.commands.flatMap(({ values }) => values) });

/** The longest suffix of a job's name that occurs in a command. For example, `/invoices/7` may be `7` in Redis. */
function nameInRedis(job: string, byWord: ReadonlyMap<string, unknown>): string {
  const parts = [...job.matchAll(/[\p{L}\p{N}]+/gu)].map(({ index }) => job.slice(index));
  return [job, ...parts].find((part) => byWord.has(part)) ?? job;
}

/** The position of a job's name in a reply: the index of the text, and of the word in it. Word -1: the whole text. */
type Place = readonly [text: number, word: number];

/** The position at which these replies contain the most names of done jobs. */
function placeOfName(fetches: readonly Noted[], done: ReadonlySet<string>): Place | undefined {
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

const namesAt = (place: Place | undefined, fetches: readonly Noted[]): string[] =>
  place === undefined
    ? []
    : fetches.flatMap(({ texts }) => {
        const [at, word] = place;
        const text = texts[at] ?? "";
        return (word < 0 ? text : wordsOf(text)[word]) || [];
      });

/**
 * Indexes the requests by each word of their commands and replies. `nameless` has the requests that name only keys,
 * such as RENAME. They may move all jobs at once.
 */
function indexOf(noted: readonly Noted[]): { byWord: Map<string, Set<Noted>>; nameless: Noted[] } {
  const byWord = new Map<string, Set<Noted>>();
  for (const each of noted) {
    const texts = [
      ...each.texts,
      ...each.commands.flatMap(({ keys, values }) => [...keys, ...keys.flatMap(partsOf), ...values]),
    ];
    for (const word of new Set([...texts, ...each.texts.flatMap(wordsOf)])) {
      const known = byWord.get(word);
      if (known) known.add(each);
      else byWord.set(word, new Set([each]));
    }
  }
  return { byWord, nameless: noted.filter(({ texts, commands }) => texts.length === 0 && commands.every(isNameless)) };
}

/** Does the command name only keys, and no job? */
const isNameless = ({ keys, values }: Command): boolean =>
  values.every((value) => keys.includes(value) || IS_TIME.test(value));

/** A map key for one copy and one kind of command. */
const kindOf = (
  { worker, incarnation }: Pick<HistoryEvent, "worker" | "incarnation">,
  name: string,
  keys: readonly string[],
) => [worker, incarnation, name, ...keys.map(lockName)].join(" ");

interface Command {
  name: string;
  args: readonly string[];
  keys: readonly string[];
  /** The arguments that may be a job or a part of it. */
  values: readonly string[];
  does: JobCommand["does"];
}

interface Noted extends CopyRequest {
  commands: readonly Command[];
}

const keysOf = ({ commands }: Noted): string[] => [...new Set(commands.flatMap(({ keys }) => keys))];

const REMOVING = new Set([
  "DEL",
  "UNLINK",
  "LREM",
  "ZREM",
  "SREM",
  "HDEL",
  "XACK",
  "XDEL",
  "LTRIM",
  "ZREMRANGEBYSCORE",
  "GETDEL",
]);
/** These commands reply 0 only if they did nothing. Other commands also reply 0 after they changed a value. */
const ZERO_IS_NOTHING = new Set([...REMOVING, "SMOVE", "SETNX", "HSETNX", "MSETNX", "RENAMENX", "LPUSHX", "RPUSHX"]);
/** Commands that write, but do not move a job. */
const NEUTRAL = new Set(["EXPIRE", "PEXPIRE", "EXPIREAT", "PEXPIREAT", "PERSIST", "INCR"]);
/** A timestamp in s or ms since the epoch. */
const IS_TIME = /^\d{10,}(\.\d+)?$/;
const SCRIPT = /^(EVAL|EVALSHA|FCALL)(_RO)?$/;
/** The index of the first argument that may be a job. In other commands, any argument but a number may be a job. */
const FIRST_VALUE: Readonly<Record<string, number>> = {
  LPUSH: 1,
  RPUSH: 1,
  SADD: 1,
  SREM: 1,
  ZREM: 1,
  HDEL: 1,
  HGET: 1,
  HSET: 1,
  HSETNX: 1,
  HMGET: 1,
  LREM: 2,
  SMOVE: 2,
  ZADD: 2,
  ZINCRBY: 2,
  HINCRBY: 1,
};

function readCommand([word = "", ...args]: readonly string[], worker: number): Command {
  const name = word.toUpperCase();
  // A producer may publish jobs to all copies. A copy may publish what it has done, which is ignored.
  if (name === "PUBLISH")
    return { name, args, keys: args.slice(0, worker === 0 ? 1 : 0), values: args.slice(1), does: "moves" };
  const isScript = SCRIPT.test(name);
  const keys = keyIndexes(name.toLowerCase(), args).flatMap((index) => args[index] ?? []);
  const from = isScript ? 2 + keys.length : FIRST_VALUE[name];
  const values = args.filter((arg, index) => (from === undefined ? !/^[\d.]*$/.test(arg) : index >= from));
  const reads = NEUTRAL.has(name) || (exists(name.toLowerCase()) && hasFlag(name.toLowerCase(), "readonly"));
  return { name, args, keys, values, does: reads ? "reads" : REMOVING.has(name) ? "removes" : "moves" };
}

function keyIndexes(name: string, args: readonly string[]): number[] {
  if (!exists(name)) return [0];
  try {
    return getKeyIndexes(name, [...args]);
  } catch {
    return [];
  }
}

function hadNoEffect({ value, texts }: CopyRequest, commands: readonly Command[]): boolean {
  if (value === "error") return true;
  if (commands.some(({ name }) => SCRIPT.test(name))) return false;
  if (value === "null" || (value === 0 && commands.every(({ name }) => ZERO_IS_NOTHING.has(name)))) return true;
  return texts.length === 0 && commands.every(({ does }) => does === "reads");
}

/** The words of a text: `{"invoice":7}` has `invoice` and `7`. */
export const wordsOf = (text: string): string[] => text.split(/[^\p{L}\p{N}_-]+/u);

/**
 * All names of a job in Redis. An effect says `7`. The element of the list may be `{"invoice":7}`, and the entry of the stream has an id. If a
 * copy read the job from a hash, the key of the hash or its last part stands in the list.
 */
function namesOf(
  job: string,
  effects: readonly HistoryEvent[],
  noted: readonly Noted[],
  all: readonly Noted[],
): Set<string> {
  const textsWith = (all: readonly Noted[]) =>
    all
      .toReversed()
      .flatMap((from) =>
        from.texts.flatMap((text, index) => (wordsOf(text).includes(job) ? [{ text, from, index }] : [])),
      );
  const received =
    effects.length === 0
      ? textsWith(noted).map((one) => [one])
      : effects.map(({ worker, incarnation = 1, atNs }) =>
          textsWith(
            noted.filter((each) => each.worker === worker && each.incarnation === incarnation && each.atNs < atNs),
          ),
        );
  const [first = [], ...others] = received;
  const common = first.find(({ text }) => others.every((each) => each.some((other) => other.text === text)));
  if (!common) return new Set([job]);
  const { text, from, index } = common;
  const entry = from.texts.slice(0, index).findLast((each) => /^\d+-\d+$/.test(each));
  const asked = from.commands.flatMap(({ name, keys, values }) =>
    name === "GET" || name === "HGETALL" || name === "HMGET" || name === "JSON.GET"
      ? keys.flatMap((key) => [key, key.split(":").at(-1) ?? key])
      : name === "HGET"
        ? [...keys.filter((key) => /\d/.test(key)), ...values]
        : [],
  );
  const id = idAfter(from, all);
  return new Set([text, ...[entry, id].filter((each) => each !== undefined), ...asked]);
}

/** How many requests after a script are searched for the id of the job. */
const NEXT_COMMANDS = 1_000;

/** A script that returns a job also returns its id. A later command of the copy has this id in a key. */
function idAfter(from: Noted, all: readonly Noted[]): string | undefined {
  if (!from.commands.some(({ name }) => SCRIPT.test(name))) return undefined;
  const ids = new Set(from.texts.filter((text) => /\d/.test(text)));
  const start = all.indexOf(from) + 1;
  return all
    .slice(start, start + NEXT_COMMANDS)
    .filter((each) => each.worker === from.worker && each.incarnation === from.incarnation)
    .flatMap((each) => keysOf(each).flatMap(partsOf))
    .find((part) => ids.has(part));
}

const gets = ({ texts }: Noted, names: ReadonlySet<string>): boolean => texts.some((text) => names.has(text));

function isAbout(noted: Noted, names: ReadonlySet<string>): boolean {
  return (
    gets(noted, names) ||
    noted.commands.some(
      ({ keys, values }) =>
        values.some((value) => names.has(value)) ||
        keys.some((key) => names.has(key) || partsOf(key).some((part) => names.has(part))),
    )
  );
}

const LONGEST_ARGUMENT = 60;
const MAX_ARGUMENTS = 12;

function eventOf({ round, arm, job }: Followed, noted: Noted, isGotten: boolean): HistoryEvent {
  const { atNs, worker, incarnation, commands } = noted;
  const main =
    commands.find(({ does }) => does === "moves") ?? commands.find(({ does }) => does === "removes") ?? commands[0];
  const { name = "", args = [], does = "reads" } = main ?? {};
  const keys = keysOf(noted);
  const jobCommand: Omit<JobCommand, "atStart"> = {
    command: name,
    args: args.slice(0, MAX_ARGUMENTS).map((arg) => arg.slice(0, LONGEST_ARGUMENT)),
    keys,
    does,
    gets: isGotten,
  };
  const detail = { kind: "command", node: 1, worker, client: "", physicalKey: keys[0] ?? "", ...jobCommand };
  return {
    atNs,
    round,
    arm,
    op: "trace",
    phase: "info",
    worker,
    incarnation,
    job,
    detail,
  };
}

/** An element of a set or a sorted set, or a field of a hash with its value. */
export interface Entry {
  key: string;
  name: string;
  value?: string;
}

/**
 * The places of each job in Redis. A place is the pattern of a key and of a value: `reports * {"state":"running"}`.
 * Programs use such entries to track open jobs, in addition to a queue or instead of a queue.
 */
type JobPlaces = ReadonlyMap<string, ReadonlySet<string>>;

function findPlaces(jobs: readonly string[], entries: readonly Entry[]): JobPlaces {
  const byWord = jobsByWord(jobs);
  const places = new Map<string, Set<string>>();
  for (const { key, name, value = "" } of entries) {
    const word = [name, ...wordsOf(name)].find((one) => byWord.get(one) !== undefined);
    const job = byWord.get(word ?? "");
    if (job === undefined) continue;
    const state = value.replace(/[\p{L}\p{N}]+/gu, (part) => (/\d/.test(part) ? "#" : part));
    const all = places.get(job) ?? new Set();
    places.set(job, all.add(`${lockName(key)} * ${state}`.trim()));
  }
  return places;
}

/**
 * Maps each word to its job: an effect says `/reports/7`, and Redis has `7`. A word of several jobs maps to undefined.
 */
function jobsByWord(jobs: readonly string[]): ReadonlyMap<string, string | undefined> {
  const byWord = new Map<string, string | undefined>();
  for (const job of new Set(jobs)) {
    for (const word of new Set([job, ...wordsOf(job)])) byWord.set(word, byWord.has(word) ? undefined : job);
  }
  byWord.set("", undefined);
  return byWord;
}

/** The places that the calm round shows: `open` has jobs only until they are done, and `done` keeps them afterwards. */
export interface KnownPlaces {
  open: Set<string>;
  done: Set<string>;
}

/** `during`: the entries of Redis while the copies worked. `after`: the entries after the copies ended. */
export function learnPlaces(
  known: KnownPlaces,
  jobs: readonly string[],
  { during, after }: { during: readonly Entry[]; after: readonly Entry[] },
): void {
  for (const places of findPlaces(jobs, after).values()) for (const place of places) known.done.add(place);
  for (const places of findPlaces(jobs, during).values())
    for (const place of places) if (!known.done.has(place)) known.open.add(place);
}

/** The state of the jobs in Redis after the copies of a round have ended. */
interface JobsLeft {
  /**
   * Jobs in a place that is not a place of done jobs. A job that had its effect counts only in a known place of open
   * jobs, because the program may store other notes about an interrupted job.
   */
  open: readonly (readonly [job: string, place: string])[];
  /** Jobs that had no effect, but are in a place of done jobs. */
  notedAsDone: readonly string[];
}

export function jobsLeft(
  jobs: { known: readonly string[]; done: ReadonlySet<string> },
  places: KnownPlaces,
  after: readonly Entry[],
): JobsLeft {
  const found = [...findPlaces([...jobs.known, ...jobs.done], after)];
  return {
    open: found.flatMap(([job, of]) => {
      const place = [...of].find((one) => !places.done.has(one) && (!jobs.done.has(job) || places.open.has(one)));
      return place === undefined ? [] : [[job, place] as const];
    }),
    notedAsDone: found.flatMap(([job, of]) =>
      !jobs.done.has(job) && [...of].some((place) => places.done.has(place)) ? [job] : [],
    ),
  };
}
