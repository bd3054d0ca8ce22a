import { randomInt } from "node:crypto";
import { isAbsolute, relative } from "node:path";
import { crdtRegistry } from "../../../workloads/crdts/registry.ts";
import { DEFAULT_SHARDS } from "../../agents/options.ts";
import { GENERATOR } from "../../converge/generator.ts";
import { convergeDefaults } from "../../converge/options.ts";
import type { ConvergePlan, CrdtRef } from "../../converge/plan.ts";
import { LONG_RUN_INDEX } from "../../converge/schedule/schedule.ts";
import {
  flagName,
  type OptionOrigin,
  type OptionOverrideRules,
  type ResolvedOptions,
  resetOverriddenOptions,
  splitList,
} from "../../core/config/option.ts";
import { replayCommand } from "../../core/config/rerun-command.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { refuseForeignFile } from "../../core/own-file.ts";
import { baseFolderOfOption, resolveOptionPath } from "../config/config-file.ts";
import { convergeOptionTable } from "../config/option-tables.ts";
import { type CommandRequestContext, resolveCommandOptions } from "../request.ts";
import { findWorkload, rejectUnloadableModule } from "../workloads.ts";
import { checkTestFileCreatable, userModulePath } from "./emit-test.ts";
import type { ConvergeRequest } from "./run.ts";

type ConvergeFlags = ResolvedOptions<typeof convergeOptionTable>;

/** Drops the configured options that a flag replaces, such as `time` if `--schedules` is given. */
export const completeConvergeOptions = (asked: ConvergeFlags): ConvergeFlags =>
  resetOverriddenOptions(convergeOptionTable, asked, OVERRIDES);

/** Validates the options of `harness converge` and builds its plan, without starting the run. @throws UsageError */
export async function makeConvergeRequest(
  asked: ConvergeFlags,
  context: CommandRequestContext,
): Promise<ConvergeRequest> {
  const options = completeConvergeOptions(asked);
  const { origins } = options;
  const values = { ...options.values, crdt: options.values.crdt.flatMap(splitCrdts) };
  refuseImpossible(values, origins);
  const crdtFolder = baseFolderOfOption(origins.crdt, context);
  for (const text of values.crdt) await rejectUnloadableModule("crdt", findWorkload("crdt", text, crdtFolder));
  const { regions, ops, schedules, shard, oracles, index, depth, alphabet, symmetry } = values;
  const regionNames = typeof regions === "object" ? regions.names : undefined;
  const named = (ref: CrdtRef): CrdtRef => (regionNames ? { ...ref, regionNames } : ref);
  const seed = values.seed ?? randomInt(2 ** 32);
  const plan: ConvergePlan = {
    schema: "harness.plan/1",
    kind: "converge",
    crdts: crdtsOf(values, origins, crdtFolder).map(named),
    regions: typeof regions === "object" ? regions.names.length : regions,
    ops,
    schedules,
    timeMs: values.time,
    shard,
    oracles,
    index,
    stepDeadlineMs: values.stepDeadline,
    seed,
    generator: GENERATOR,
    assertions: values.assert.length > 0 ? [...new Set(values.assert.map(({ text }) => text))] : undefined,
    copies: values.copies || undefined,
    overlap: values.overlap || undefined,
    threads: values.threads ?? convergeDefaults.threads,
    exhaustive: values.exhaustive ? { depth: depth ?? convergeDefaults.depth, symmetry, alphabet } : undefined,
    zoo: values.zoo || undefined,
    journal: resolveOptionPath(values.journal, origins.journal, context),
  };
  const request = await resolveCommandOptions("converge", convergeOptionTable, options, context, { seed });
  const { agents: address, shards = DEFAULT_SHARDS, agentQueue: queue } = values;
  const emitTest = resolveOptionPath(values.emitTest, origins.emitTest, context);
  checkTestFileCreatable(emitTest);
  if (plan.journal !== undefined) refuseForeignFile(plan.journal, '{"index":', "--journal");
  const isDefaultRun =
    origins.crdt?.kind === "default" && !values.zoo && !values.exhaustive && !shard && index === undefined;
  return {
    ...request,
    plan,
    rerunOf({ name, argument = name, path }, failedIndex) {
      // Adjust the CRDT's path for the rerun command: a configured path is relative to the configuration file, but a
      // flag's path is relative to the working directory.
      const needsRebasing =
        crdtFolder !== context.cwd && !isAbsolute(argument) && userModulePath({ name, path }) !== undefined;
      const crdt = needsRebasing ? `./${relative(context.cwd, crdtFolder)}/${argument.replace(/^\.\//, "")}` : argument;
      const schedule = failedIndex === undefined ? {} : { ...WITHOUT_CAMPAIGN_OPTIONS, index: failedIndex };
      const ofCrdt = {
        ...options,
        texts: { ...options.texts, crdt: [crdt] },
        origins: { ...origins, crdt: CRDT_FLAG },
      };
      return replayCommand("converge", convergeOptionTable, ofCrdt, { seed, ...schedule });
    },
    config: { ...request.config, threads: String(plan.threads) },
    agents: address && { address, shards, queue },
    baseline: isDefaultRun ? named(findWorkload("crdt", "row-lww", crdtFolder).ref) : undefined,
    emitTest,
  };
}

const CRDT_FLAG: OptionOrigin = { kind: "flag", detail: "--crdt" };
/** Removes the options that select and distribute schedules from the command that reruns a single schedule. */
const WITHOUT_CAMPAIGN_OPTIONS = {
  schedules: undefined,
  time: undefined,
  shard: undefined,
  threads: undefined,
  assert: undefined,
};

/**
 * The options that each option resets in lower-precedence sources. For example, `--schedules` resets the configuration
 * file's `time`.
 */
const OVERRIDES: OptionOverrideRules<typeof convergeOptionTable> = {
  index: ["schedules", "time", "shard", "agents", "assert"],
  schedules: ["time"],
  time: ["schedules"],
  exhaustive: ["zoo", "ops", "schedules", "index", "shard", "copies", "overlap", "assert"],
  zoo: ["exhaustive", "crdt", "shard", "assert"],
  agents: ["time", "threads", "journal", "shard", "index"],
};

type ConvergeValues = ConvergeFlags["values"];

/**
 * Splits a --crdt value such as `yjs,automerge` into data types. Versions of one library, as in
 * `yjs@13.5.0,yjs@13.6.33`, stay together as one data type.
 */
function splitCrdts(text: string): string[] {
  const joined: string[] = [];
  for (const name of splitList(text)) {
    const library = /^([a-z][\w-]*)@\d/.exec(name)?.[1];
    const at = library === undefined ? -1 : joined.findIndex((other) => other.startsWith(`${library}@`));
    if (at >= 0) joined[at] += `,${name}`;
    else joined.push(name);
  }
  return joined;
}

/**
 * Resolves the CRDTs to test: those that the user named or, for `--zoo` without names, all deliberately broken ones.
 */
function crdtsOf(
  { crdt, crdtArgs, zoo }: ConvergeValues,
  origins: Readonly<Record<string, OptionOrigin>>,
  folder: string,
): CrdtRef[] {
  const broken = crdtRegistry.filter(({ family }) => family === "broken").map(({ name }) => name);
  const names = zoo && origins.crdt?.kind === "default" ? broken : crdt;
  const refs = [...new Set(names)].map((text): CrdtRef & { argument: string } => {
    const { ref, options: own } = findWorkload("crdt", text, folder);
    const isSound = crdtRegistry.some(({ name, expected }) => name === text && expected === "correct");
    if (zoo && isSound) {
      throw invalidOptionsError(
        `--zoo works only with CRDTs that are broken on purpose, and ${text} is not one of them. Name one that begins with broken/ (\`harness list crdts\`), or remove --zoo.`,
      );
    }
    const options = { ...crdtArgs, ...own };
    return { ...ref, argument: text, options: Object.keys(options).length > 0 ? options : undefined };
  });
  // Results, files and tests identify a data type by name, so modules with the same name use their paths as names.
  const isShared = (name: string) => refs.filter((ref) => ref.name === name).length > 1;
  return refs.map((ref) => (isShared(ref.name) ? { ...ref, name: ref.argument } : ref));
}

const AGENTS_REFUSE = {
  exhaustive: "agents run only random schedules",
  zoo: "agents run only random schedules",
  index: "a single schedule cannot be sharded",
  shard: "the run is sharded automatically",
  journal: "agents write no journal",
  time: "with a time limit, which schedules a shard runs would depend on the machine",
  threads: "each agent has its own --threads",
} as const;

function refuseImpossible(values: ConvergeValues, origins: Readonly<Record<string, OptionOrigin>>): void {
  const isGiven = (key: keyof ConvergeValues) => origins[key]?.kind !== "default";
  /**
   * Whether the user set this option explicitly. The configuration file does not count, because other runs share it.
   */
  const isAskedFor = (key: keyof ConvergeValues) => isGiven(key) && origins[key]?.kind !== "file";
  const { exhaustive, zoo, index, crdt, agents } = values;
  const problem = [
    exhaustive && zoo ? "--exhaustive and --zoo are different search modes: use only one of them." : undefined,
    ...(["depth", "alphabet", "symmetry"] as const).map((key) =>
      !exhaustive && isAskedFor(key)
        ? `--${key === "symmetry" ? "no-symmetry" : key} requires --exhaustive.`
        : undefined,
    ),
    ...(["ops", "schedules", "index", "shard", "copies", "overlap", "assert"] as const).map((key) =>
      exhaustive && isGiven(key)
        ? `--${key} applies only to random schedules: remove it, or remove --exhaustive.`
        : undefined,
    ),
    ...(["shards", "agentQueue"] as const).map((key) =>
      agents === undefined && isAskedFor(key) ? `--${flagName(key)} requires --agents.` : undefined,
    ),
    ...(["exhaustive", "zoo", "index", "shard", "journal", "time", "threads"] as const).map((key) =>
      agents !== undefined && isGiven(key) ? `--agents: ${AGENTS_REFUSE[key]}: remove --${key}.` : undefined,
    ),
    agents !== undefined && !isGiven("schedules")
      ? "--agents requires a fixed number of schedules: set it with --schedules."
      : undefined,
    index !== undefined && (isGiven("schedules") || isGiven("time"))
      ? "--index runs a single schedule: remove --schedules and --time."
      : undefined,
    isGiven("assert") && (zoo || (index !== undefined && index !== LONG_RUN_INDEX))
      ? `--assert needs the long run, which ${zoo ? "--zoo" : "--index"} omits: remove one of the two options.`
      : undefined,
    isGiven("shard") && zoo
      ? "--zoo stops at the first schedule that detects each bug, so it cannot be sharded: remove --shard."
      : undefined,
    isGiven("shard") && index !== undefined ? "--index runs a single schedule: remove --shard." : undefined,
    isGiven("shard") && !isGiven("seed")
      ? "--shard requires --seed, so that all shards split the same schedules. Give every shard the same --seed."
      : undefined,
    index !== undefined && crdt.length > 1
      ? "--index works with only one CRDT at a time. Choose one with --crdt."
      : undefined,
    crdt.length === 0 ? "There is no CRDT to test: give --crdt NAME or a file." : undefined,
  ].find((text) => text !== undefined);
  if (problem !== undefined) throw invalidOptionsError(problem);
}
