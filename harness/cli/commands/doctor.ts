import { cpus, freemem, release, type } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { createPainter } from "../../../reports/terminal/text.ts";
import { wrapAtSpaces } from "../../commands/terminal.ts";
import { readHoldfastVersionInfo } from "../../commands/version.ts";
import { flag, listOption, redisUrlParser, shellQuote, stringParser } from "../../core/config/option.ts";
import { invalidOptionsError, messageOf, UnavailableError, UsageError } from "../../core/errors.ts";
import { assertCanListen } from "../../core/ports.ts";
import type { RedisNodeAddress } from "../../core/redis-url.ts";
import { lockOptions } from "../../lock/options.ts";
import { type FindPostgresOptions, findInstalledPostgres, HOW_TO_INSTALL } from "../../postgres/find.ts";
import { findRedis } from "../../redis/find.ts";
import { thisMachine } from "../../redis/find-system.ts";
import { findLeftoverRuns, isRunName, type LeftoverSearch, removeLeftoverRun } from "../../redis/leftover-keys.ts";
import { hasApt } from "../../redis/private-copy.ts";
import { withExternalServer } from "../../redis/topologies/external.ts";
import { findNamespaceLauncher } from "../../sandbox/namespaces.ts";
import { quantile, sorted } from "../../statistics/quantiles.ts";
import { defineCommand } from "../command.ts";

const group = "Output";
const servers = "Redis";

export const command = defineCommand({
  name: "doctor",
  options: {
    redis: listOption({
      group: servers,
      type: redisUrlParser,
      examples: ["redis://127.0.0.1:6379/3"],
      summary: "Also check these servers: whether a run can use them, and whether earlier runs left keys there",
    }),
    removeKeysOf: listOption({
      group: servers,
      type: stringParser("RUN"),
      examples: ["lock-20260131T120005Z-3f9a1c"],
      summary: "Delete the keys that the named run left on the --redis servers. Other keys are kept",
    }),
    redisBin: lockOptions.redisBin,
    json: flag({ group, summary: "One JSON document" }),
    color: flag({ group, default: "true", summary: "No colours (NO_COLOR and FORCE_COLOR count too)" }),
  },
  examples: [
    { command: "doctor", does: "checks this machine; downloads a private copy of Redis if there is none" },
    {
      command: "doctor --redis redis://127.0.0.1:6379",
      does: "also checks your server, and looks for keys left by killed runs",
    },
    { command: "doctor --json", does: "prints the machine check as JSON" },
  ],
  async run({ options: { values } }, io) {
    const { redis, removeKeysOf } = values;
    refuseUnknownRuns(removeKeysOf, redis);
    const tool = readHoldfastVersionInfo();
    const findings = [
      examineNode(),
      await examineRedis(values.redisBin, (line) => io.progress.note(line)),
      await examinePostgres(),
      ...(await Promise.all(redis.map((server) => examineExternal(server, { removeKeysOf })))),
      await examinePorts(),
      examineSandbox(),
      examineMachine(),
      await examineTimers(),
      examineNoise(),
    ];
    const ready = findings.every(({ state }) => state !== "missing");
    if (values.json) io.stdout(`${JSON.stringify({ ready, tool, findings }, null, 2)}\n`);
    else io.stdout(formatFindings(findings, { colour: io.colour.stdout, width: io.width, version: tool.version }));
    return ready ? 0 : 69;
  },
});

function refuseUnknownRuns(runs: readonly string[], redis: readonly RedisNodeAddress[]): void {
  const unknown = runs.find((run) => !isRunName(run));
  if (unknown !== undefined) {
    throw new UsageError(
      `--remove-keys-of ${unknown}: this is not the name of a run. A run name looks like lock-20260131T120005Z-3f9a1c. harness doctor --redis URL lists the runs that left keys.`,
      { code: "BAD_VALUE" },
    );
  }
  if (runs.length > 0 && redis.length === 0) {
    throw invalidOptionsError("--remove-keys-of needs --redis URL, to know which server to delete the keys from.");
  }
}

function formatFindings(
  findings: readonly DoctorFinding[],
  { colour, width, version }: { colour: boolean; width: number; version: string },
): string {
  const paint = createPainter(colour);
  const marks = { fine: paint("green")("ok     "), mind: paint("yellow")("mind   "), missing: paint("red")("missing") };
  const lines = findings.flatMap(({ topic, state, text }) => {
    const [first = "", ...rest] = text.split("\n").flatMap((line) => wrapAtSpaces(line, width - 19));
    return [`${marks[state]}  ${topic.padEnd(8)}  ${first}`, ...rest.map((line) => " ".repeat(19) + line)];
  });
  const verdict = findings.some(({ state }) => state === "missing") ? "Not ready yet." : "Ready: harness lock";
  return `harness ${version}\n\n${lines.join("\n")}\n\n${verdict}\n`;
}

/** How long a server is searched for keys of earlier runs, in ms. The limit is there because others use the server. */
const SEARCH_LIMIT_MS = 20_000;
const MAX_SHOWN = 5;

/**
 * Checks a server that the user named: whether a run can use it, and whether killed runs left keys there.
 * @param options.removeKeysOf the runs whose keys are removed
 */
async function examineExternal(
  server: RedisNodeAddress,
  { removeKeysOf }: { removeKeysOf: readonly string[] },
): Promise<DoctorFinding> {
  try {
    return await withExternalServer(server, async ({ version, address, client }) => {
      let removed = 0;
      for (const run of removeKeysOf) removed += await removeLeftoverRun(client, run);
      const said = [
        `${address} can be used (Redis ${version})`,
        ...(removeKeysOf.length === 0 ? [] : [`removed ${keysOf(removed)} of ${removeKeysOf.join(", ")}`]),
      ];
      const search = await findLeftoverRuns(client, SEARCH_LIMIT_MS);
      const facts = { address, version, leftovers: search.runs, removed };
      if (search.runs.length === 0) {
        const none = search.isWhole
          ? "no keys of earlier runs"
          : `no keys of earlier runs among those scanned in ${SEARCH_LIMIT_MS / 1000} s`;
        return { topic: "server", state: "fine", text: [...said, none].join("; "), facts };
      }
      return { topic: "server", state: "mind", text: `${said.join("; ")}\n${leftoversText(search)}`, facts };
    });
  } catch (error) {
    const text = error instanceof UnavailableError ? error.message : messageOf(error);
    return { topic: "server", state: "missing", text };
  }
}

/**
 * Says which keys are there, and how to remove them. The command does not contain the address, because the address can
 * have a password.
 */
function leftoversText({ runs, isWhole }: LeftoverSearch): string {
  const shown = runs.slice(0, MAX_SHOWN);
  const more = runs.length - shown.length;
  const total = runs.reduce((sum, { keys }) => sum + keys, 0);
  const seen = isWhole ? "" : ` (among the keys scanned in ${SEARCH_LIMIT_MS / 1000} s)`;
  return [
    `${keysOf(total)} of ${runs.length === 1 ? "a run that was killed, or is still running" : `${runs.length} runs that were killed, or are still running`}${seen}:`,
    ...shown.map(({ run, keys }) => `  ${run}  ${keysOf(keys)}`),
    ...(more > 0 ? [`  and ${more} more`] : []),
    `If ${runs.length === 1 ? "it is" : "they are"} over: harness doctor --redis URL ${shown.map(({ run }) => `--remove-keys-of ${run}`).join(" ")}`,
  ].join("\n");
}

const keysOf = (count: number): string => (count === 1 ? "1 key" : `${count} keys`);

function examineSandbox(): DoctorFinding {
  const launcher = findNamespaceLauncher();
  return typeof launcher === "string"
    ? { topic: "sandbox", state: "mind", text: `without namespaces, only Node programs can be isolated. ${launcher}` }
    : { topic: "sandbox", state: "fine", text: "programs in any language can be isolated" };
}

function examineNode(): DoctorFinding {
  const version = process.versions.node;
  return { topic: "node", state: "fine", text: version, facts: { version } };
}

function examineMachine(): DoctorFinding {
  const cores = cpus().length;
  const freeMb = Math.round(freemem() / 1e6);
  const text = `${type()} ${release()}, ${cores} cores, ${freeMb} MB free`;
  const tight = cores < 2 || freeMb < 500;
  return {
    topic: "machine",
    state: tight ? "mind" : "fine",
    text: tight ? `${text}: four workers and two Redis servers will compete for CPU` : text,
    facts: { cores, freeMb, platform: process.platform },
  };
}

/**
 * Checks the ports of loopback, on which servers and proxies listen. The proxy recognises workers by addresses such as
 * 127.0.1.2, or by ports.
 */
export async function examinePorts(mayUse: (host: string) => Promise<void> = assertCanListen): Promise<DoctorFinding> {
  try {
    await mayUse("127.0.0.1");
  } catch (error) {
    return { topic: "ports", state: "missing", text: `cannot listen on any port of 127.0.0.1: ${messageOf(error)}` };
  }
  try {
    await mayUse("127.0.1.2");
    return { topic: "ports", state: "fine", text: "free ports on loopback, and the addresses 127.0.0.0/8" };
  } catch (error) {
    return {
      topic: "ports",
      state: "mind",
      text:
        `free ports on 127.0.0.1, but not on 127.0.1.2 (${messageOf(error)}): workers are identified by separate ports, ` +
        "and faults on replica and sentinel connections, such as redis-failover, are unavailable",
    };
  }
}

/** Finds Redis in the same way as a run. If a private copy is needed, it is fetched now. */
async function examineRedis(redisBin: string | undefined, onProgress: (line: string) => void): Promise<DoctorFinding> {
  try {
    const { flavour, version, how, server, cli, benchmark, env } = await findRedis({ redisBin, onProgress });
    const programs = [
      cli === undefined ? "no redis-cli" : "redis-cli",
      benchmark === undefined ? "no redis-benchmark" : "redis-benchmark",
    ];
    return {
      topic: "redis",
      state: "fine",
      text: `${flavour} ${version}, found by ${how}: ${startLine(server, env)} (with ${programs.join(", ")})`,
      facts: { flavour, version, how, server, env },
    };
  } catch (error) {
    if (!(error instanceof UnavailableError)) throw error;
    return { topic: "redis", state: "missing", text: error.message };
  }
}

/** Only some simulations need PostgreSQL. So none is fetched here, and the machine is ready without it. */
export async function examinePostgres(options: FindPostgresOptions = {}): Promise<DoctorFinding> {
  const topic = "postgres";
  try {
    const found = await findInstalledPostgres(options);
    if (found) {
      const { version, how, bin } = found;
      return { topic, state: "fine", text: `${version}, found by ${how}: ${bin}`, facts: { version, how, bin } };
    }
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    return { topic, state: "mind", text: error.message };
  }
  return hasApt(options.system ?? thisMachine())
    ? { topic, state: "fine", text: "none yet. Holdfast downloads a private copy when a run first needs PostgreSQL" }
    : {
        topic,
        state: "mind",
        text: `none. Only --postgres and simulations with a database need it. ${HOW_TO_INSTALL}`,
      };
}

/** The command that starts this Redis by hand. A private copy needs its own libraries. */
const startLine = (server: string, env: Readonly<Record<string, string>>): string =>
  [...Object.entries(env).map(([name, value]) => `${name}=${shellQuote(value)}`), shellQuote(server)].join(" ");

/** Measures how late timers are, with `count` waits of 2 ms. */
export async function examineTimers(count = 150): Promise<DoctorFinding> {
  const waitsMs: number[] = [];
  for (let index = 0; index < count; index += 1) {
    const askedAt = performance.now();
    await sleep(2);
    waitsMs.push(performance.now() - askedAt - 2);
  }
  const lateMs = sorted(waitsMs);
  const [p50Ms, p99Ms] = [quantile(lateMs, 0.5) ?? 0, quantile(lateMs, 0.99) ?? 0];
  const text = `late by ${p50Ms.toFixed(2)} ms (p50) and ${p99Ms.toFixed(2)} ms (p99)`;
  return {
    topic: "timers",
    state: p99Ms > 20 ? "mind" : "fine",
    text: p99Ms > 20 ? `${text}: latencies below these values mostly reflect this machine, not Redis` : text,
    facts: { p50Ms, p99Ms },
  };
}

/**
 * Measures how often other programs interrupt this process: it counts gaps of more than 1 ms in a loop that never
 * waits.
 */
export function examineNoise(forMs = 300): DoctorFinding {
  const startedAt = performance.now();
  let before = startedAt;
  let gaps = 0;
  let longestMs = 0;
  while (before - startedAt < forMs) {
    const now = performance.now();
    const gapMs = now - before;
    if (gapMs > 1) gaps += 1;
    longestMs = Math.max(longestMs, gapMs);
    before = now;
  }
  const perSecond = Math.round((gaps * 1_000) / forMs);
  const text = `${perSecond} stalls per second that exceed 1 ms, the longest ${longestMs.toFixed(1)} ms`;
  const noisy = perSecond > 20 || longestMs > 30;
  return {
    topic: "noise",
    state: noisy ? "mind" : "fine",
    text: noisy ? `${text}. This machine is busy. Runs still find bugs, but measured latencies are unreliable` : text,
    facts: { perSecond, longestMs },
  };
}

/** The result of one check of the machine. */
interface DoctorFinding {
  topic: string;
  state: "fine" | "mind" | "missing";
  text: string;
  /** Figures, for `--json`. */
  facts?: Readonly<Record<string, unknown>>;
}
