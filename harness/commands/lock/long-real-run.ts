// Runs a long `harness lock` on real servers. Its first part is an ordinary run, with the trials, the search and the
// benchmarks. Each later part is one round, which is judged and stored when it ends. The latency benchmark is repeated
// on the same workers, so that it shows what they have become.

import { renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { formatDuration, formatNumber, formatRunFolderPath, plural } from "../../../reports/format.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { collectGarbage } from "../../core/garbage.ts";
import { withStorageErrors } from "../../core/storage-error.ts";
import { HISTORY_FILE, storeHistory } from "../../history/journal.ts";
import { readStoredHistory } from "../../history/read.ts";
import { reportUnrecoveredLocks } from "../../lock/benchmark/failures.ts";
import { GrowthWatch } from "../../lock/long-run/growth.ts";
import { LimitWatch } from "../../lock/long-run/limits.ts";
import { LongRunRig, runsArmsConcurrently } from "../../lock/long-run/rig.ts";
import type { LongRunPlan } from "../../lock/long-run/split.ts";
import { LongRunTotals } from "../../lock/long-run/totals.ts";
import { measureLoad } from "../../lock/result/round-facts.ts";
import { JournalFollower } from "../../lock/run/live-figures.ts";
import { prepareServerEnvironment } from "../../lock/run/run-servers.ts";
import { isRestartWarning } from "../../lock/run/unplanned.ts";
import type { AssertionResult } from "../../results/assertion-schema.ts";
import { toSentence } from "../../results/causes.ts";
import { withAssertionResults } from "../../results/figures/judged-assertion.ts";
import { applyAcceptedFindings } from "../../results/known.ts";
import type { LockResult, MemoryUse } from "../../results/lock-schema.ts";
import { makeRunSubfolder, type RunFolder } from "../../results/store.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import { describeLiveFigures } from "./live-figures.ts";
import { describeLiveMemory } from "./live-memory.ts";
import { BEYOND_LOAD_MS, PROGRESS_EVERY_MS } from "./progress.ts";
import { runLockOnRealServers } from "./real-run.ts";
import type { LockRequest } from "./request.ts";
import { buildLockRunMetadata, judgeStoredHistory } from "./result.ts";
import { includesTest } from "./tests.ts";

/** The most failed parts whose histories are kept. The first is in the run folder, and the others in subfolders. */
const MAX_KEPT_FAILURES = 5;
/** The subfolder in which the running part writes its journals. */
const RUNNING_PART_FOLDER = "running";
/** The load between two latency benchmarks. */
const BENCHMARK_EVERY_MS = 600_000;
/** More rounds than this may not be set aside: a few, and a share of those that counted. */
const MAX_SET_ASIDE = { rounds: 3, share: 0.1 } as const;

export async function runLongLockOnRealServers(
  parts: LongRunPlan,
  request: LockRequest,
  run: Run<"lock">,
  io: CommandIo,
): Promise<LockResult> {
  return await new LongRealRun(parts, request, run, io).record();
}

class LongRealRun {
  private readonly parts: LongRunPlan;
  private readonly request: LockRequest;
  private readonly run: Run<"lock">;
  private readonly io: CommandIo;
  private readonly totals: LongRunTotals;
  private readonly follower: JournalFollower;
  /** Undefined if the run skips the leak test. */
  private readonly growth: GrowthWatch | undefined;
  /** The memory after the latest round, for the progress line. */
  private memory: ReadonlyMap<string, MemoryUse> | undefined;
  private readonly startedMs = performance.now();
  /** The expected time at which the run ends, since its start. */
  private totalMs: number;
  private readonly limits: LimitWatch;
  /** What the run itself has to say, besides the warnings of its rounds. */
  private readonly warnings = new Set<Warning>();
  private failures = 0;
  private hasFailed = false;
  private setAside = 0;
  private benchmarkedAtMs = 0;
  private activity = "running workers";

  constructor(parts: LongRunPlan, request: LockRequest, run: Run<"lock">, io: CommandIo) {
    const { plan } = request;
    this.parts = parts;
    this.request = request;
    this.run = run;
    this.io = io;
    this.totals = new LongRunTotals(plan, parts.count);
    this.limits = new LimitWatch(request.assertions ?? []);
    this.follower = new JournalFollower(plan, request.metrics?.live);
    this.growth = includesTest(request.tests, "leaks") ? new GrowthWatch(plan) : undefined;
    const roundsPerPart = runsArmsConcurrently(plan, request) ? 1 : plan.arms.length;
    this.totalMs = parts.count * roundsPerPart * (plan.roundMs + BEYOND_LOAD_MS);
  }

  async record(): Promise<LockResult> {
    const { request, run, io } = this;
    const first = await runLockOnRealServers(request, run, this.ioOfFirstPart(), () => this.announce());
    if (run.interruption() !== undefined) return first;
    this.totals.add({ ...first, mishap: undefined }, { isShown: true, isRepeated: first.mishap !== undefined });
    // The first part also has the trials, the search and the benchmarks, so it is kept, and one more round is added.
    if (first.mishap !== undefined) {
      this.totals.planned += 1;
      this.setRoundAside(first.mishap, 1);
    }
    this.limits.addRound(first);
    this.limits.keep(first.latency?.flatMap((benchmark) => this.limits.listMissesOf(benchmark)) ?? [], 0);
    if (this.hasNewFinding(first)) this.noteFailure(first);
    run.continueWith((reason) => this.result(reason));
    this.announceNews();
    if (this.goesOn() && !io.signal.aborted) await this.recordLaterParts();
    return this.result(run.interruption());
  }

  private result(interrupted: string | undefined): LockResult {
    const totals = { ...this.totals.result(interrupted), ...this.run.envelope() };
    const result = this.growth?.judge(totals) ?? totals;
    const warnings = [...result.warnings, ...this.warnings];
    return withAssertionResults({ ...result, warnings }, this.limits.judge(result));
  }

  private goesOn(): boolean {
    const { request, totals } = this;
    return totals.done < totals.planned && !this.hasTooManySetAside() && !(request.bail && this.hasFailed);
  }

  private hasTooManySetAside(): boolean {
    return this.setAside > MAX_SET_ASIDE.rounds + MAX_SET_ASIDE.share * this.totals.done;
  }

  /** @param number the number that the round would have had */
  private setRoundAside(mishap: string, number: number): void {
    this.setAside += 1;
    const line = `Round ${formatNumber(number)} was set aside, and is repeated. ${toSentence(mishap)}`;
    this.io.progress.announce(line);
    if (this.setAside <= MAX_SET_ASIDE.rounds) this.warnings.add(warning("lock: round set aside", line));
    if (this.hasTooManySetAside())
      this.totals.addDoubt({ message: `${plural(this.setAside, "round")} had to be set aside. ${mishap}` });
  }

  /** Says which leaks and limits have begun to fail, and stores the result. */
  private announceNews(): void {
    const { request, totals, growth, limits } = this;
    const whole = totals.result(undefined);
    const hasSeveralLocks = request.plan.arms.filter(({ role }) => role === "lock").length > 1;
    const missed = limits.listNews(growth?.judge(whole) ?? whole);
    const news = [
      ...(growth?.listNews(whole) ?? []),
      ...missed.map(({ arm, message }) => (hasSeveralLocks ? `${arm}: ${message}` : message)),
    ];
    for (const line of news) this.io.progress.announce(line);
    // The user may have accepted a leak.
    this.hasFailed ||= this.failures > 0 || (news.length > 0 && this.hasNewFinding(this.result(undefined)));
    this.run.save();
  }

  private announce(): void {
    const { parts, request, run, io } = this;
    const rounds = `${plural(parts.count, "round")} of ${formatDuration(request.plan.roundMs)}`;
    const expected = formatDuration(Math.ceil(this.totalMs / 60_000 + 1) * 60_000);
    const folder = formatRunFolderPath({ folder: run.folder.path, cwd: io.cwd });
    io.progress.announce(
      `This run has ${rounds}, and takes about ${expected}. You can stop it at any time. The first round takes longer, because it includes the other tests. The result and report are updated after each round, in ${folder}`,
    );
  }

  private ioOfFirstPart(): CommandIo {
    const { io, parts } = this;
    const update: CommandIo["progress"]["update"] = (state) =>
      io.progress.update({
        ...state,
        phase: `round 1 of ${formatNumber(parts.count)}, ${state.phase}`,
        done: undefined,
        totalMs: this.totalMs + (state.totalMs ?? 0),
      });
    return { ...io, progress: { ...io.progress, update } };
  }

  private async recordLaterParts(): Promise<void> {
    const { parts, request, run, io } = this;
    const [redis, supervisor] = [await run.findRedis(request), await run.supervisor()];
    const plan = parts.planOf(2);
    const startedAtMonotonicNs = String(process.hrtime.bigint());
    const rig = await LongRunRig.start({
      ...request,
      plan,
      redis,
      supervisor,
      environment: await prepareServerEnvironment(plan, redis, { supervisor }),
      temporaryFolder: await run.temporaryFolder(),
      runId: run.folder.id,
      signal: io.signal,
      startedAtMonotonicNs,
      countsResources: this.growth !== undefined,
    });
    const timer = setInterval(() => this.showProgress(), PROGRESS_EVERY_MS);
    const secondStartedMs = performance.now();
    this.totalMs = secondStartedMs - this.startedMs + (this.totalMs * (parts.count - 1)) / parts.count;
    try {
      // A repeated round gets the next plan, because the servers may still have the keys of its jobs.
      for (let part = 2; this.goesOn() && !rig.signal.aborted; part += 1) {
        await this.recordPart(parts.planOf(part), rig, startedAtMonotonicNs);
        const meanPartMs = (performance.now() - secondStartedMs) / (part - 1);
        this.totalMs = secondStartedMs - this.startedMs + meanPartMs * (parts.count - 1 + this.setAside);
      }
      if (rig.signal.aborted && !io.signal.aborted) run.breakOff(rig.signal.reason);
    } finally {
      clearInterval(timer);
      await rig.close();
    }
  }

  private async recordPart(plan: LockPlan, rig: LongRunRig, startedAtMonotonicNs: string): Promise<void> {
    const { request, run, totals } = this;
    const folder = makeRunSubfolder(run.folder, RUNNING_PART_FOLDER);
    const { arms } = totals.result(undefined);
    this.follower.follow(folder.path, plan, new Map(arms.map(({ name, jobs }) => [name, jobs.duplicated])));
    try {
      await rig.play(plan, folder.path);
      // The live metrics need the round's last events, before its journals are merged.
      this.showProgress();
      const isCutShort = rig.signal.aborted;
      const memory = isCutShort ? undefined : await rig.readMemory();
      this.memory = memory;
      const inUse = isCutShort || !this.growth ? undefined : await rig.countResources();
      // The previous part's history is garbage by now. Collecting it here keeps two histories from adding up.
      collectGarbage();
      const holdfastRssBytes = isCutShort ? undefined : process.memoryUsage.rss();
      const header = { runId: run.folder.id, startedAt: run.startedAt.toISOString(), startedAtMonotonicNs };
      await storeHistory(folder.path, header);
      const history = await readStoredHistory(folder.path);
      const loadMs = Math.max(0, ...history.armRounds.map((armRound) => measureLoad(armRound, plan).lengthNs / 1e6));
      if (isCutShort && !history.armRounds.some(({ events }) => events.some(({ op }) => op === "arrive"))) return;
      const meta = {
        ...run.envelope(),
        ...buildLockRunMetadata({ ...request, plan }, folder.writePlan(plan)),
        interrupted: isCutShort ? "The round was cut short." : undefined,
      };
      if (!isCutShort && this.isBenchmarkDue(loadMs)) await this.repeatBenchmarks(plan, rig, totals.loadMs + loadMs);
      const result = await judgeStoredHistory(plan, history, meta, { benchmarkCrashes: rig.takeCrashes() });
      const isFailure = this.hasNewFinding(result);
      if (inUse) this.growth?.add(result, inUse);
      if (result.mishap !== undefined && !isFailure && !isCutShort)
        return this.setRoundAside(result.mishap, totals.done + 1);
      for (const line of result.warnings.filter(isRestartWarning)) this.io.progress.announce(line);
      // A round that was cut short replaces no complete one, unless it has the first failure.
      const isShown = this.failures === 0 && (isFailure || !isCutShort);
      if (isShown) result.plan = { ...result.plan, ...this.moveToRunFolder(plan, folder) };
      totals.add(result, {
        isShown,
        loadMs: isCutShort ? loadMs : undefined,
        holdfastRssBytes,
        memory,
      });
      this.limits.addRound(result, isCutShort ? loadMs : undefined);
      if (isFailure) this.noteFailure(result, isShown ? undefined : folder);
      this.announceNews();
    } finally {
      rmSync(folder.path, { recursive: true, force: true });
    }
  }

  private isBenchmarkDue(roundLoadMs: number): boolean {
    const { request, totals } = this;
    const isLast = totals.done + 1 === totals.planned;
    const sinceMs = totals.loadMs + roundLoadMs - this.benchmarkedAtMs;
    return includesTest(request.tests, "latency") && (isLast || sinceMs >= BENCHMARK_EVERY_MS);
  }

  /** A long run has many benchmarks, so a miss counts only if the next one, which follows at once, has it too. */
  private async repeatBenchmarks(plan: LockPlan, rig: LongRunRig, afterLoadMs: number): Promise<void> {
    const { totals, limits } = this;
    this.benchmarkedAtMs = afterLoadMs;
    for (const { arm } of totals.result(undefined).latency ?? []) {
      this.activity = `measuring the latency of ${arm}`;
      const measure = async (): Promise<AssertionResult[]> => {
        const { benchmark, warnings } = await rig.repeatBenchmark(plan, arm);
        if (rig.signal.aborted) return [];
        // An earlier benchmark must not stand in for one that the aged lock could not finish.
        if (!benchmark) {
          totals.addDoubt({ arm, message: warnings.join(" ") });
          return [];
        }
        for (const reason of reportUnrecoveredLocks([benchmark])) totals.addDoubt(reason);
        totals.replaceBenchmark({ ...benchmark, afterLoadMs });
        this.growth?.addCalls(arm, benchmark.calls ?? 0);
        return limits.listMissesOf(benchmark);
      };
      const missed = (await measure()).map(({ text }) => text);
      if (missed.length > 0)
        limits.keep(
          (await measure()).filter(({ text }) => missed.includes(text)),
          afterLoadMs,
        );
    }
    this.activity = "running workers";
  }

  private moveToRunFolder(plan: LockPlan, from: RunFolder): ReturnType<RunFolder["writePlan"]> {
    const history = join(this.run.folder.path, HISTORY_FILE);
    withStorageErrors(history, () => renameSync(join(from.path, HISTORY_FILE), history));
    return this.run.folder.writePlan(plan);
  }

  /** Announces the first few failed parts. One that is not shown keeps its folder, as a run of its own. */
  private noteFailure(result: LockResult, own?: RunFolder): void {
    const { run, io, totals } = this;
    this.failures += 1;
    if (this.failures > MAX_KEPT_FAILURES) return;
    const kept = own ? join(run.folder.path, `round-${totals.done}`) : run.folder.path;
    own?.writeResult(result);
    if (own) withStorageErrors(kept, () => renameSync(own.path, kept));
    const folder = formatRunFolderPath({ folder: kept, cwd: io.cwd });
    io.progress.announce(`Round ${totals.done} failed. ${result.statusReason} Its history is in ${folder}`);
  }

  private hasNewFinding(part: LockResult): boolean {
    const { properties } = applyAcceptedFindings(part, this.request.accepted ?? []);
    return properties.some((row) => row.state === "violated" && !row.isKnown);
  }

  private showProgress(): void {
    const { request, totals } = this;
    // Reading a journal of `--rate max` would take processor time from what it measures.
    const isTimed = request.plan.load.kind === "max";
    const live = isTimed ? undefined : this.follower.read();
    this.io.progress.update({
      phase: this.activity,
      done: `round ${formatNumber(Math.min(totals.done + 1, totals.planned))} of ${formatNumber(totals.planned)}`,
      elapsedMs: performance.now() - this.startedMs,
      totalMs: this.totalMs,
      figures: [
        ...(live ? describeLiveFigures(request.plan, live) : []),
        ...describeLiveMemory(request.plan, this.memory),
      ],
    });
  }
}
