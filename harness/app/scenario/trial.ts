// One schedule of `harness app --virtual --scenario`:
//
// 1. The schedule names a trial: a scenario, a way to play, and actions. The first run also tells the search which trials there are.
// 2. The service starts, the setup runs, and the actions are played.
// 3. The outcome is compared with references. These are runs of the same simulation in which the actions come one at a time.
import { ATOMIC, SERIALIZABLE } from "../../contracts/app-scenario.ts";
import type { Sim } from "../../contracts/simulation.ts";
import type { AppPlace } from "../../simulation/scene/app-driver.ts";
import type { Scene } from "../../simulation/scene/scene.ts";
import type { FaultSchedule } from "../../simulation/search/strategy.ts";
import type { TrialOffer } from "../../simulation/search/trials.ts";
import type { AppPlan } from "../plan.ts";
import { findDifferences, learnNoise, type Masks } from "./compare.ts";
import { refuseScenario } from "./file.ts";
import {
  adviseOnCounter,
  type Comparison,
  compareBodies,
  compareWith,
  describeDifferences,
  describeOrder,
  describeStatus,
  describeTries,
  explainComparison,
  hasOnlyRepeatedCalls,
  listOrdersOfPair,
  listOrdersOfTries,
  type Order,
} from "./judge.ts";
import { loadScenarios, type Scenario } from "./load.ts";
import type { Answer, Outcome } from "./outcome.ts";
import { Player } from "./player.ts";

/**
 * - `together`: two actions start at once.
 * - `during`: the second starts when a command of the first is held.
 * - `retried`: one action meets a fault, and its client tries again.
 * - `refused`: the same, and the fault is an error of an outside service. Its host follows the action.
 * - `twice`: an idempotent action is called twice.
 * - `serial`: a reference. `serial-patient` waits as long as `retried` does.
 */
type Way = "together" | "during" | "retried" | "refused" | "twice" | "serial" | "serial-patient";

/** How long a service that never falls quiet, such as one with a queue, may work on. */
const BACKGROUND_MS = 12_000;
/**
 * The time to recover from a fault. A queue gives the job of a dead worker to another within about a minute.
 * Silence does not end it, because a timer that finishes half-done work may run only once a minute.
 */
const BACKGROUND_AFTER_FAULT_MS = 78_000;
/** The client waits this long before each further try. */
const RETRY_AFTER_MS = [1_000, 10_000];
/** Work that an action leaves to the background can be held for this long after its answer. */
const AFTER_ANSWER_MS = 50;
/** The clocks of the references. They differ in every part of a date, and none is near midnight. */
const STARTS_MS = ["2026-01-01T00:00:00Z", "2026-02-03T04:05:06.789Z", "2026-03-11T13:27:41.321Z"].map(Date.parse);

export async function runScenarioTrial(sim: Sim, plan: AppPlan, place: AppPlace): Promise<void> {
  const { scene } = place;
  const scenarios = await loadScenarios(plan.scenario!, place);
  const offers = [...scenarios].flatMap(([name, scenario]) => listTrials(name, scenario));
  if (!scene.order.schedule.trial) scene.trials = offers;
  const [name = "", way, ...actions] = scene.order.schedule.trial ?? offers[0]!.trial;
  const failingHost = way === "refused" ? actions.pop() : undefined;
  const scenario = scenarios.get(name);
  if (!scenario || actions.some((action) => !Object.hasOwn(scenario.actions, action)))
    throw refuseScenario(
      `${plan.scenario} no longer has the scenario "${name}" with ${actions.join(" and ")}. Search again.`,
    );
  const player = new Player(scenario, sim, place);
  await player.start(plan, place);
  await new ScenarioTrial({ name, scenario, player, sim, scene, plan }).play(way as Way, actions, failingHost);
}

function listTrials(name: string, { actions, idempotent = [], services = {} }: Scenario): TrialOffer[] {
  const names = Object.keys(actions);
  const pairs = names.flatMap((one) => names.map((other) => [one, other]));
  // Two different actions are what the scenario is about, so they come first.
  pairs.sort((a, b) => Number(a[0] === a[1]) - Number(b[0] === b[1]));
  const offer = (way: Way, tries: TrialOffer["tries"]) => (played: string[]) => ({
    trial: [name, way, ...played],
    tries,
  });
  return [
    ...pairs.map(offer("together", "nothing")),
    ...idempotent.map((action) => [action]).map(offer("twice", "nothing")),
    ...pairs.map(offer("during", "holds")),
    ...names.map((action) => [action]).map(offer("retried", "faults")),
    ...names
      .flatMap((action) => Object.keys(services).map((host) => [action, host]))
      .map(offer("refused", "own fault")),
  ];
}

interface Parts {
  name: string;
  scenario: Scenario;
  player: Player;
  sim: Sim;
  scene: Scene;
  plan: AppPlan;
}

class ScenarioTrial {
  private readonly parts: Parts;
  private way: Way = "serial";
  private actions: readonly string[] = [];

  constructor(parts: Parts) {
    this.parts = parts;
  }

  async play(way: Way, actions: readonly string[], failingHost: string | undefined): Promise<void> {
    const { player, sim, scene } = this.parts;
    this.way = way;
    this.actions = actions;
    const [first = "", second = ""] = actions;
    const isReference = way.startsWith("serial");
    await player.setUp(isReference ? STARTS_MS.indexOf(scene.order.schedule.startMs!) : 0);
    player.standIns.failing = failingHost;
    let answers: Answer[];
    if (this.isRetried) answers = await this.tryUntilAnswered(first);
    else if (way === "together") answers = await Promise.all([player.act(first), player.act(second)]);
    else if (way === "during") answers = await this.overlap(first, second);
    else answers = await this.playSerially(way === "twice" ? [first, first] : actions);
    if (way === "serial-patient") await sim.sleep(BACKGROUND_AFTER_FAULT_MS);
    else if (!this.isRetried) await player.awaitQuiet(BACKGROUND_MS);
    await sim.settle();
    const outcome = await player.readOutcome(answers);
    if (isReference) scene.outcome = outcome;
    else if (this.hasAnyEffect()) this.judge(outcome);
  }

  private get isRetried(): boolean {
    return this.way === "retried" || this.way === "refused";
  }

  private get isStruck(): boolean {
    return this.parts.scene.traffic.struck.length > 0 || this.parts.player.standIns.hasFailed;
  }

  private async playSerially(actions: readonly string[]): Promise<Answer[]> {
    const { player, sim } = this.parts;
    const answers: Answer[] = [];
    for (const action of actions) {
      if (answers.length > 0) await sim.sleep(AFTER_ANSWER_MS);
      answers.push(await player.act(action));
    }
    return answers;
  }

  private async overlap(first: string, second: string): Promise<Answer[]> {
    const { player, sim, scene } = this.parts;
    const isHeld = () => scene.traffic.struck.length > 0;
    const answers: Promise<Answer>[] = [];
    await sim.run(async () => {
      let endMs = Number.POSITIVE_INFINITY;
      answers.push(player.act(first).finally(() => (endMs = sim.nowMs + AFTER_ANSWER_MS)));
      answers[0]!.catch(() => {});
      while (!isHeld() && sim.nowMs < endMs) await sim.sleep(5);
      if (!isHeld()) return;
      answers.push(player.act(second));
      await Promise.all(answers);
    });
    // The run without a hold shows the search the commands of the first action alone.
    if (answers.length === 1) answers.push(player.act(second));
    return await Promise.all(answers);
  }

  private async tryUntilAnswered(action: string): Promise<Answer[]> {
    const { player, sim } = this.parts;
    const tries: Answer[] = [];
    await sim.run(async () => {
      tries.push(await player.act(action));
      for (const pauseMs of RETRY_AFTER_MS) {
        const { status, isBusy } = tries.at(-1)!;
        const hasFailed = status === 0 || status >= 500 || isBusy;
        if (!hasFailed || !this.isStruck) break;
        await sim.sleep(pauseMs);
        tries.push(await player.act(action));
      }
      await sim.sleep(BACKGROUND_AFTER_FAULT_MS);
    });
    return tries;
  }

  /** For each list of actions, its outcomes with so many seeds. Undefined: the run has ended, and may begin again when they are known. */
  private findReferences(
    orders: readonly (readonly string[])[],
    seeds: number,
    way: Way = "serial",
  ): Outcome[][] | undefined {
    const { name, scene } = this.parts;
    const listSchedules = (actions: readonly string[]) =>
      STARTS_MS.slice(0, seeds).map(
        (startMs, index): FaultSchedule => ({ seed: index + 1, faults: [], startMs, trial: [name, way, ...actions] }),
      );
    const outcomes = scene.findReferences(orders.flatMap(listSchedules)) as Outcome[] | undefined;
    return outcomes && orders.map((_, index) => outcomes.slice(index * seeds, (index + 1) * seeds));
  }

  /** Gives up if no action changes anything, because then every comparison would hold. */
  private hasAnyEffect(): boolean {
    const { name, scenario, player, scene } = this.parts;
    if (this.isStruck) return true;
    const groups = this.findReferences([[], ...Object.keys(scenario.actions).map((action) => [action])], 2);
    if (!groups) return false;
    const masks = { noise: learnNoise(groups), ignored: scenario.ignore ?? [] };
    const [before, ...after] = groups.map(([outcome]) => outcome!);
    const failed = after.map(({ answers }) => answers[0]!).filter(({ status }) => status === 0 || status >= 400);
    const problems = [
      ...player.refusals,
      ...failed.map((answer) => `Even alone, ${describeStatus(answer)}: ${JSON.stringify(answer.body).slice(0, 200)}`),
    ];
    if (after.some((outcome) => findDifferences(outcome, before!, masks).length > 0)) {
      for (const [index, problem] of problems.entries()) scene.remarks.warnings[`${name} ${index}`] = problem;
      return true;
    }
    const next =
      problems.length > 0 ? problems.join(" ") : "If the service keeps its state in Redis, read it with observe.";
    scene.giveUp(
      `No action of the scenario "${name}" changes a row, an outside service or a read, so nothing was tested. ${next}`,
    );
    return false;
  }

  private judge(seen: Outcome): void {
    const { name, scene, plan } = this.parts;
    const { way, actions, isRetried, isStruck } = this;
    const property = isRetried || way === "twice" ? ATOMIC : SERIALIZABLE;
    // Two references may agree by chance, so a third one comes before an alarm.
    const quick = this.compare(seen, 2);
    const compared = quick?.comparisons.every(({ differences }) => differences.length > 0)
      ? this.compare(seen, 3)
      : quick;
    if (!compared) return;
    const { comparisons, masks } = compared;
    const nearest = comparisons[0]!;
    if (!isRetried || isStruck) scene.checked.add(property);
    scene.remarks.masked = [...masks.noise].filter((field) => !field.startsWith("answer of ")).sort();
    if (nearest.differences.length === 0) return void this.warnOfBodies(comparisons, masks);
    const repeated = isRetried && isStruck ? comparisons.find(hasOnlyRepeatedCalls) : undefined;
    if (repeated && plan.guarantee === "at-least-once") {
      const message = `After a fault, ${actions[0]} repeats ${repeated.differences[0]!.table}, as --guarantee at-least-once allows.`;
      return void scene.remarks.limits.push({ property, message });
    }
    const lines = [
      this.summarize(seen),
      ...explainComparison(nearest),
      ...(isRetried ? adviseOnCounter(seen, nearest.reference, masks) : []),
      ...(repeated
        ? [
            "If the outside service may get a call twice, add --guarantee at-least-once. Or send the same Idempotency-Key with each try.",
          ]
        : []),
      ...(scene.remarks.masked.length > 0
        ? [`Not compared, as ids, times or tokens: ${scene.remarks.masked.join(", ")}.`]
        : []),
    ];
    const names = actions.toSorted().join(" and ");
    const { failing } = this.parts.player.standIns;
    const played = way === "twice" ? `${names} twice` : failing ? `${names} with an error of ${failing}` : names;
    const kind = name === "default" ? played : `${name}: ${played}`;
    scene.violateUnlessKnown({ property, kind, message: lines.join("\n"), atMs: scene.stage.nowMs() });
  }

  /** The comparison with each serial run that the trial may equal, the nearest first. */
  private compare(seen: Outcome, seeds: number): { comparisons: Comparison[]; masks: Masks } | undefined {
    const { way, actions } = this;
    let orders: Order[];
    if (this.isRetried) orders = listOrdersOfTries(seen.answers);
    else if (way === "twice") orders = [{ actions: [...actions] }];
    else orders = listOrdersOfPair(seen.answers);
    const groups = this.findReferences(
      orders.map((order) => order.actions),
      seeds,
      this.isRetried ? "serial-patient" : "serial",
    );
    if (!groups) return undefined;
    const masks = { noise: learnNoise(groups), ignored: this.parts.scenario.ignore ?? [] };
    const comparisons = orders.flatMap((order, index) =>
      groups[index]!.map((reference) => compareWith(seen, order, reference, masks)),
    );
    return { comparisons: comparisons.sort((a, b) => a.differences.length - b.differences.length), masks };
  }

  private summarize({ answers }: Outcome): string {
    const { way, actions } = this;
    const statuses = answers.map(describeStatus).join(", ");
    if (way === "twice") return `${actions[0]} is called idempotent, but a second call changes something.`;
    const { failing, hasFailed } = this.parts.player.standIns;
    const cause = hasFailed ? `After ${failing} answered one call with an error, ` : "";
    if (this.isRetried) return cause + describeTries(answers);
    const pair = actions[0] === actions[1] ? `Two calls of ${actions[0]}` : actions.join(" and ");
    return `${pair} overlapped, and their result differs from running them one after the other (${statuses}).`;
  }

  private warnOfBodies(comparisons: readonly Comparison[], masks: Masks): void {
    const { name, scene } = this.parts;
    const equal = comparisons.filter(({ differences }) => differences.length === 0);
    const bodies = equal.map((comparison) => compareBodies(comparison, masks));
    if (bodies.some((differences) => differences.length === 0)) return;
    const played = this.actions.toSorted().join(" and ");
    scene.remarks.warnings[`${name} ${played}`] =
      `${played} overlapped, and left the right state. But their answers differ from those of ${describeOrder(equal[0]!.order)}: ${describeDifferences(bodies[0]!).join("  ")}`;
  }
}
