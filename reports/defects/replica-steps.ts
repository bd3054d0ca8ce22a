// Turns a counterexample of `harness converge` into the steps of a defect.
import type { ConvergeFailure, ConvergeStep } from "../../harness/results/converge-schema.ts";
import { changesOfStep, clockLabel, collapseRepeatedSteps, formatReplicaValue } from "../summary/converge.ts";
import type { DefectStep } from "./defect.ts";

const FAULT_KINDS = new Set(["lose", "cut", "clock", "restart", "amnesia", "restore", "absence"]);
const MESSAGE_KINDS = new Set(["send", "deliver", "exchange", "timer"]);
const PLACE = / \(([^()]+:\d+)\)/;

export function describeReplicaSteps(failure: ConvergeFailure, regionIds: readonly string[]): DefectStep[] {
  return collapseRepeatedSteps(failure).map(({ step, index }) => {
    const id = regionIds[step.region] ?? "";
    const text = describeStep(step, failure.needs !== undefined);
    const subject = [`${id}: `, `${id} `].find((start) => text.startsWith(start)) ?? "";
    // An application's action already shows what it writes.
    const isEvident = failure.needs && step.kind === "operation" && index !== failure.failedAt;
    const changes = (isEvident ? [] : changesOfStep(failure, index)).map(
      ({ place, before, after }) => `${place || "view"}: ${formatReplicaValue(before)} → ${formatReplicaValue(after)}`,
    );
    const note = step.refused === undefined ? (step.note ?? changes.join(", ")) : `refused: ${step.refused}`;
    return {
      actor: subject && id,
      text: text.slice(subject.length),
      isFault: FAULT_KINDS.has(step.kind),
      note: note || undefined,
      place: PLACE.exec(step.text)?.[1],
      isContext: MESSAGE_KINDS.has(step.kind) && !note && !step.isEvidence && index !== failure.failedAt,
    };
  });
}

function describeStep(step: ConvergeStep, isOfApplication: boolean): string {
  const { brief = step.content } = step;
  const text = step.text
    .replace(PLACE, "")
    .replace(/^the final exchange begins: .*/, "all replicas sync without faults, until nothing changes");
  const clock = clockLabel(step).replace(/^it/, "and");
  // An application's message is identified by its content, so its number is redundant.
  if (isOfApplication && brief) return `${text.replace(/ receives (m\d+|a frame) from /, " gets from ")}: ${brief}`;
  return `${text}${clock && ` ${clock}`}${brief ? `: ${brief}` : ""}`;
}
