// A lost update: of two concurrent actions, one leaves no trace, although it matters in both serial orders.
import { same, show, showBeside } from "../values.ts";
import { CalmRuns } from "./calm-run.ts";
import { differs, splitParts } from "./compare-views.ts";
import { listLeaves } from "./copy.ts";
import type { Act } from "./history.ts";
import { nameItem } from "./pick.ts";
import type { Scene } from "./scene.ts";

/** The runs of one action alone only have to show which parts are times and ids. */
const MOST_RUNS_ALONE = 4;

/** The same part of the views of all runs. Each entry of `serial` and `alone` has the samples of several calm runs. */
interface Outcomes {
  concurrent: unknown;
  before: unknown;
  serial: readonly (readonly unknown[])[];
  /** For each of the two actions: without the other one. */
  alone: readonly (readonly unknown[])[];
}

/** Judges a schedule whose last two actions were concurrent, and whose other actions ran in turn before them. */
export async function judgeConcurrentPair(scene: Scene): Promise<void> {
  const { world, devices, history } = scene;
  const { view } = devices.replicas[0]!;
  const earlier = history.acts.slice(0, -2);
  const pair = history.acts.slice(-2);
  const serial = [pair, pair.toReversed()].map((order) => new CalmRuns(scene, [...earlier, ...order]));
  const alone = pair.map((act) => new CalmRuns(scene, [...earlier, act]));
  let lost: Act[] = [];
  do {
    for (const calm of serial) {
      if (!(await calm.addRun())) return;
      if (!differs(view, calm.views)) return world.coverage.count("concurrent pairs");
    }
    for (const calm of alone) if (calm.runs.length < MOST_RUNS_ALONE && !(await calm.addRun())) return;
    // A single run does not show which parts vary.
    if (serial[0]!.runs.length === 1) continue;
    const outcomes: Outcomes = {
      concurrent: view,
      before: pair[0]!.viewBefore,
      serial: serial.map(({ views }) => views),
      alone: alone.map(({ views }) => views),
    };
    lost = pair.filter((act, side) => isLost(outcomes, pair, side) && !wasRefused(act, alone[side]!));
    if (lost.length === 0) return world.coverage.count("concurrent pairs");
  } while (!serial.every(({ isComplete }) => isComplete));
  world.coverage.count("concurrent pairs");
  // If both have the same effect, either one is lost. A refusal of one then explains the outcome.
  if (!pair.some((act, side) => wasRefused(act, alone[side]!))) report(scene, lost, serial);
}

function isLost(outcomes: Outcomes, pair: readonly Act[], side: number): boolean {
  const fresh = pair.flatMap(({ choices }) => choices.fresh);
  const showsAny = (view: unknown) => fresh.some((value) => showsText(view, value));
  const keepsNeither = !showsAny(outcomes.concurrent) && outcomes.serial.every(([view]) => showsAny(view));
  if (keepsNeither || !differs(outcomes.concurrent, outcomes.alone[1 - side]!)) return true;
  // A value that shows elsewhere, as in a conflict copy, is not lost. A number is, even if a list beside it has both actions.
  const own = pair[side]!.choices.fresh;
  return isLostInPart(outcomes, side, own.length === 0 || own.some((value) => !showsText(outcomes.concurrent, value)));
}

/** An insert into a text may stand beside a digit, so any occurrence counts. */
const showsText = (view: unknown, text: string): boolean =>
  listLeaves(view).some((leaf) => typeof leaf === "string" && leaf.toLowerCase().includes(text));

function isLostInPart(outcomes: Outcomes, side: number, judgesAnyPart: boolean): boolean {
  const { concurrent, before, serial, alone } = outcomes;
  if (!serial.every((samples) => differs(concurrent, samples))) return false;
  const isAsWithoutIt = !differs(concurrent, alone[1 - side]!) && differs(before, alone[side]!);
  const isErased = (concurrent == null || same(concurrent, before)) && alone.every((each) => differs(concurrent, each));
  if ((isAsWithoutIt || isErased) && (judgesAnyPart || typeof concurrent === "number")) return true;
  const keys = [...splitParts(serial[0]![0]).keys()];
  // Rows of lists with other lengths have other keys, and cannot be matched.
  const isMatched = (key: string) => !Array.isArray(concurrent) || splitParts(concurrent).has(key);
  return keys.filter(isMatched).some((key) => isLostInPart(selectPart(outcomes, key), side, judgesAnyPart));
}

function selectPart({ concurrent, before, serial, alone }: Outcomes, key: string): Outcomes {
  const select = (value: unknown) => splitParts(value).get(key);
  return {
    concurrent: select(concurrent),
    before: select(before),
    serial: serial.map((samples) => samples.map(select)),
    alone: alone.map((samples) => samples.map(select)),
  };
}

/**
 * A guess: an action that the server answered, and that returned something else than without its rival, has told its user of the conflict.
 * Numbers, other than those of HTTP errors, are taken for versions. A wrong guess hides a lost update.
 */
function wasRefused({ isAnswered, result }: Act, alone: CalmRuns): boolean {
  const describe = (value: unknown) => nameItem(value)?.replaceAll(/\b(?!4\d\d\b)\d+/g, "#");
  const usual = alone.runs.map(({ turns }) => describe(turns.at(-1)!.act?.result));
  return isAnswered && differs(describe(result), usual);
}

function report({ world, devices, history }: Scene, lost: readonly Act[], serial: readonly CalmRuns[]): void {
  const { view, index } = devices.replicas[0]!;
  const { losesNoUpdate = false } = devices.application.definition;
  const { acts } = history;
  const [one, other] = serial.map(({ views }) => showBeside(views[0], view));
  const inTurn = one === other ? one : `${one} or ${other}`;
  const forbidden = lost.find(({ step }) =>
    Array.isArray(losesNoUpdate) ? losesNoUpdate.includes(step.name) : losesNoUpdate,
  );
  if (forbidden) {
    const expected = `${forbidden.device.id}'s ${forbidden.choices.describe()} counts, as it does in turn: ${inTurn}`;
    world.fail("CONCURRENT-LOSS", index, expected, showBeside(view, serial[0]!.views[0]));
    return;
  }
  const start = acts.length > 2 ? `after ${describeActs(acts.slice(0, -2), ", ")}, ` : "";
  const example = `${start}${describeActs(acts.slice(-2), " and ")} at once end as ${show(view)}, and in turn as ${inTurn}`;
  for (const { step } of lost)
    world.coverage.noteLimit({ kind: "lost update", action: step.name, actions: acts.length, example });
}

export const describeActs = (acts: readonly Act[], separator: string): string =>
  acts.map(({ device, choices }) => `${choices.describe()} at ${device.id}`).join(separator);
