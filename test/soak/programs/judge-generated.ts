// Judges generated locks: node judge-generated.mjs SUBJECT SEED COUNT. Prints a line for each lock.
import type { Finding } from "../../../harness/contracts/check.ts";
import { type RandomStream, randomStream } from "../../../harness/core/random-stream.ts";
import type { Schedule } from "../../../harness/lock/explore/schedule.ts";
import { prepareThread } from "../../../harness/simulation/node/replace-globals.ts";
import { drawRecipe, MISTAKES, type Mistake, type Recipe, whyWrong } from "../../fixtures/locks/recipes.ts";
import type { Answer } from "../generated.ts";

await prepareThread();
const { targetedSchedules, contentionSchedule } = await import("../../../harness/lock/explore/aimed-schedules.ts");
const { findFirstHolder } = await import("../../../harness/lock/explore/observe.ts");
const { createSchedulePlayer } = await import("../../../harness/lock/explore/play.ts");
const { describeScheduleSteps } = await import("../../../harness/lock/explore/schedule.ts");
const { drawRandomSchedule } = await import("../../../harness/lock/explore/random-schedules.ts");

const [json = "", seed, count] = process.argv.slice(2);
const subject = JSON.parse(json);
const play = createSchedulePlayer(subject);

/** A correct lock is tested with this many targeted schedules, and with the same number of random ones. */
const SAMPLE = 2;

const drawn = new Set<string>();

/** Draws a recipe that has not been used yet. Accepts a duplicate after `tries` retries. */
function newRecipe(random: RandomStream, mistake: Recipe["mistake"], tries = 50): Recipe {
  const recipe = drawRecipe(random, mistake);
  if (drawn.has(JSON.stringify(recipe)) && tries > 0) return newRecipe(random, mistake, tries - 1);
  drawn.add(JSON.stringify(recipe));
  return recipe;
}

/**
 * The targeted schedules that have already exposed a bug. They run first to save time. The order cannot affect the
 * result, because a real search runs all targeted schedules.
 */
const successful = new Set<string>();
const nameOf = (mistake: string, { faults, workers, ttlMs }: Schedule) =>
  JSON.stringify([mistake, faults, workers, ttlMs]);

/**
 * Even numbers generate correct locks, and odd numbers cycle through the bugs. A broken lock first runs one randomly
 * chosen targeted schedule, which is also checked for wrongly stated causes. It then runs targeted schedules until the
 * expected property is violated.
 */
async function judgeGenerated(number: number): Promise<Answer> {
  const random = randomStream(Number(seed), "generated", number);
  const mistakes = Object.keys(MISTAKES) as Mistake[];
  const mistake = number % 2 === 0 ? "none" : mistakes[((number - 1) / 2) % mistakes.length]!;
  const recipe = newRecipe(random, mistake);
  subject.lock.module.options = recipe;
  const renewal = recipe.renewalsPerLease > 0 ? "auto" : "none";
  const capabilities = { renewal, fencing: "none", nodes: 1, client: recipe.client } as const;
  const calm = contentionSchedule({ capabilities });
  const violations: Finding[] = [];
  let schedules = 0;
  const judge = async (schedule: Schedule) => {
    const judged = await play(schedule);
    if (judged?.checkError) throw new Error(judged.checkError);
    schedules += 1;
    for (const finding of judged?.findings ?? [])
      if (finding.kind === "violation")
        violations.push({ ...finding, message: [finding.message, ...describeScheduleSteps(schedule)].join(" ") });
    return judged;
  };
  const holder = findFirstHolder((await judge(calm))!.round)!;
  const aimed = [...targetedSchedules(holder, calm, { capabilities })];
  if (mistake === "none") {
    const commands = holder.commands.map(({ name }) => name);
    for (let left = SAMPLE; left > 0; left -= 1) {
      await judge(random.pick(aimed));
      await judge(drawRandomSchedule(random, { capabilities, commands }));
    }
  } else {
    const isFound = () => violations.some(({ property }) => property === MISTAKES[mistake].property);
    const rank = (schedule: Schedule) => Number(!successful.has(nameOf(mistake, schedule)));
    await judge(random.pick(aimed));
    for (const schedule of aimed.toSorted((a, b) => rank(a) - rank(b))) {
      if (isFound()) break;
      await judge(schedule);
      if (isFound()) successful.add(nameOf(mistake, schedule));
    }
  }
  return { recipe, schedules, wrong: whyWrong(recipe, violations) };
}

for (let number = 0; number < Number(count); number += 1)
  process.stdout.write(`${JSON.stringify(await judgeGenerated(number))}\n`);
