// Compares a failed job of a timed trial with the most similar job that the baseline did once.
import type { Evidence } from "../../contracts/check.ts";
import { maxBy } from "../../core/collections.ts";
import { isScript, keyPattern } from "../../redis/commands.ts";
import { type ComparedStep, findFirstDifference } from "../../search/contrast.ts";
import type { CommandEvent } from "../../service/record/events.ts";
import type { RunRecord } from "../record/read-record.ts";

const MAX_COMPARED_JOBS = 10;
const NO_DIFFERENCE = { failing: undefined, passing: undefined };

/** Lists a job's commands. Values differ between any two jobs, so only whether a reply was empty is compared. */
const listSteps = (commands: readonly CommandEvent[]): (ComparedStep & { event: CommandEvent })[] =>
  commands
    .filter(({ op, detail }) => op === "trace" && detail.command !== undefined)
    .map((event, at) => {
      const { command, args, keys = [], reply } = event.detail;
      const action = [command, isScript(command) && args[0], keyPattern(keys[0] ?? "")].filter(Boolean).join(" ");
      return {
        actor: event.worker > 0 ? "workers" : "producer",
        action,
        outcome: /^(nil|0|error)$/.test(`${reply}`) ? `${reply}` : "",
        at,
        event,
      };
    });

export function contrastWithBaselineJob(
  evidence: readonly Evidence[],
  { ledger, rounds: [baseline] }: RunRecord,
): { evidence: readonly Evidence[]; contrast?: string } {
  const own = listSteps(evidence as readonly CommandEvent[]);
  const differences = ledger
    .filter(({ trial, effects }) => trial === 0 && effects.length === 1)
    .slice(0, MAX_COMPARED_JOBS)
    .map(({ name = "" }) => listSteps(baseline?.commands.get(name) ?? []))
    .flatMap((passing) => (passing.length > 0 ? [findFirstDifference(own, passing) ?? NO_DIFFERENCE] : []));
  if (own.length === 0 || differences.length === 0) return { evidence };
  const { failing, passing } = maxBy(differences, (one) => (one.failing ?? one.passing)?.at ?? Infinity);
  // An error in place of the usual reply only repeats the fault.
  if ((!failing && !passing) || failing?.outcome === "error") return { evidence };
  const usual = !passing
    ? "It needs no further command"
    : failing?.action === passing.action
      ? `Its ${passing.action} returns ${passing.event.detail.reply}`
      : `It goes on with ${passing.action}`;
  return {
    evidence: evidence.map((event) => (event === failing?.event ? { note: "the first difference", ...event } : event)),
    contrast: `A job of the baseline. ${usual} ${failing ? "at the marked step" : "after the last of these commands"}.`,
  };
}
