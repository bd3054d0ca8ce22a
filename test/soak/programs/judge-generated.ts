// Judges generated locks: node judge-generated.mjs SUBJECT SEED COUNT. Prints a line for each lock.
import type { Finding } from "../../../harness/contracts/check.ts";
import { randomStream } from "../../../harness/core/random-stream.ts";
import type { Schedule } from "../../../harness/lock/explore/schedule.ts";
import { prepareThread } from "../../../harness/simulation/replace-globals.ts";
import { drawRecipe, MISTAKES, type Mistake, whyWrong } from "../../fixtures/locks/recipes.ts";
import type { Answer } from "../generated.ts";

await prepareThread();
const { aimedAt, contention } = await import("../../../harness/lock/explore/aimed-schedules.ts");
const { holderIn } = await import("../../../harness/lock/explore/observe.ts");
const { createPlayer } = await import("../../../harness/lock/explore/play.ts");
const { drawSchedule } = await import("../../../harness/lock/explore/random-schedules.ts");

const [json = "", seed, count] = process.argv.slice(2);
const subject = JSON.parse(json);
const play = createPlayer(subject);

/** Of the aimed schedules, and of random ones, a sound lock gets this many each. */
const SAMPLE = 2;

/** Even numbers are sound locks. The odd ones have each mistake in turn. A broken lock gets the aimed schedules until its property is violated. */
async function judgeGenerated(number: number): Promise<Answer> {
  const random = randomStream(Number(seed), "generated", number);
  const mistakes = Object.keys(MISTAKES) as Mistake[];
  const mistake = number % 2 === 0 ? "none" : mistakes[((number - 1) / 2) % mistakes.length]!;
  const recipe = drawRecipe(random, mistake);
  subject.lock.module.options = recipe;
  const renewal = recipe.renewalsPerLease > 0 ? "auto" : "none";
  const capabilities = { renewal, fencing: "none", nodes: 1, client: "ioredis" } as const;
  const calm = contention({ capabilities });
  const violations: Finding[] = [];
  const judge = async (schedule: Schedule) => {
    const judged = await play(schedule);
    if (judged?.checkError) throw new Error(judged.checkError);
    violations.push(...(judged?.findings ?? []).filter(({ kind }) => kind === "violation"));
    return judged;
  };
  const holder = holderIn((await judge(calm))!.round)!;
  const aimed = [...aimedAt(holder, calm, { capabilities })];
  const commands = holder.commands.map(({ name }) => name);
  const sample = () => [random.pick(aimed), drawSchedule(random, { capabilities, commands })];
  for (const schedule of mistake === "none" ? Array.from({ length: SAMPLE }, sample).flat() : aimed) {
    if (mistake !== "none" && violations.some(({ property }) => property === MISTAKES[mistake].property)) break;
    await judge(schedule);
  }
  return { recipe, wrong: whyWrong(recipe, violations) };
}

for (let number = 0; number < Number(count); number += 1)
  process.stdout.write(`${JSON.stringify(await judgeGenerated(number))}\n`);
