// Judges a schedule that has come to rest by calm runs of its own actions.
import { show, showBeside } from "../values.ts";
import { CalmRuns } from "./calm-run.ts";
import { differs } from "./compare-views.ts";
import { type Act, isUncertain } from "./history.ts";
import { describeActs, judgeConcurrentPair } from "./lost-update.ts";
import type { Scene } from "./scene.ts";

/** Two concurrent actions are judged only without these faults, so that the concurrency alone explains a loss. */
const FAULTS = ["clock", "loss", "duplicate", "repeated request", "restart", "server restart", "restore"];

export async function judgeHistory(scene: Scene): Promise<void> {
  const { history, used, world } = scene;
  const { acts } = history;
  if (!history.fitsCalmRun || !world.hasChanged) return;
  const [previous, last] = [acts.at(-2), acts.at(-1)!];
  // A rejected action may be half done, which no calm run shows.
  if (last.outcome !== "returned" || acts.slice(0, -1).some(({ rivals }) => rivals.length > 0)) return;
  if (last.rivals.length === 0) return await judgeInTurn(scene);
  const isPair =
    last.rivals.length === 1 && last.rivals[0] === previous && previous!.device.index !== last.device.index;
  if (isPair && !acts.some(isUncertain) && !FAULTS.some((fault) => used.has(fault))) await judgeConcurrentPair(scene);
}

/** CALM-RUN: each writer had seen all earlier actions, so the faults must not change the outcome. */
async function judgeInTurn(scene: Scene): Promise<void> {
  const { world, devices, history, used } = scene;
  const { acts } = history;
  const { view, index } = devices.replicas[0]!;
  const calm = new CalmRuns(scene, acts);
  do {
    if (!(await calm.addRun())) return;
    const withoutLast = calm.runs.map(({ turns }) => turns.at(-1)!.viewBefore);
    if (!differs(view, calm.views) || (acts.at(-1)!.isInDoubt && !differs(view, withoutLast))) {
      world.coverage.count("calm runs");
      return;
    }
  } while (!calm.isComplete);
  if (!acts.every((act, turn) => actedAsInCalmRun(act, turn, calm))) return;
  const [expected] = calm.views;
  if (used.has("restore")) {
    const example = `${describeActs(acts, ", ")} end as ${show(view)}, and without the restore as ${show(expected)}`;
    world.coverage.noteLimit({ kind: "restore", actions: acts.length, example });
    return;
  }
  const sentence = `as in a calm run of the same actions, ${showBeside(expected, view)}`;
  world.fail("CALM-RUN", index, sentence, showBeside(view, expected));
}

/**
 * Before a sync, a correct replica may lack what the server adds, or the right to act, and a restart may drop an undo history. The action then
 * did something else than in the calm run, so the two cannot be compared. This costs the findings whose first sign is in such an action.
 */
function actedAsInCalmRun(act: Act, turn: number, { runs }: CalmRuns): boolean {
  const { beganAtRest, device, choices, viewBefore, after } = act;
  if (beganAtRest && (device.life === 1 || choices.fresh.length > 0)) return true;
  const turns = runs.map((run) => run.turns[turn]!);
  const befores = turns.map((each) => each.viewBefore);
  const afters = turns.map((each) => (each.act?.after ? each.act.after.view : each.viewBefore));
  return !differs(viewBefore, befores) && !differs(after?.view, afters);
}
