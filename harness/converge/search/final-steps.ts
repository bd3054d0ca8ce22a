import type { ConvergeStep } from "../../results/converge-schema.ts";
import { REFUSED } from "../oracles/registry.ts";
import { type Task, wait } from "../task.ts";
import { receiveMessage } from "../world/messages.ts";
import type { Region } from "../world/region.ts";
import type { FinalExchangeHooks } from "../world/schedule-state.ts";
import type { Failure, World } from "../world/world.ts";
import { formatReplicaValue, showMessage, stateOf } from "./step-texts.ts";

interface LoggedStep {
  step: ConvergeStep;
  /** True if the step changed its replica's value. */
  hadEffect?: boolean;
  hasFailed?: boolean;
}

/** Records each send and merge of the final exchange as a readable step of the counterexample. */
export class FinalSteps implements FinalExchangeHooks {
  private readonly world: World;
  private readonly noted: LoggedStep[] = [];
  /** The number of the first message whose sending has not been recorded as a step yet. */
  private described = 0;

  constructor(world: World) {
    this.world = world;
  }

  /**
   * Starts recording the final exchange.
   * @param hadFaults true if the schedule had partitions or clock jumps, whose repair is then shown as a step
   */
  begin(hadFaults: boolean): void {
    this.described = this.world.mail.count;
    if (!hadFaults) return;
    const text = "the final exchange begins: all links work, and all wall clocks show the same time";
    this.noted.push({ step: { kind: "settle", region: 0, text } });
  }

  *merge(region: Region, number: number): Task<void> {
    const { world } = this;
    const { mail, regions, action } = world;
    this.noteSends();
    const before = formatReplicaValue(region.replica);
    const from = mail.via[number]!;
    const text = `${region.id} merges m${number} from ${regions[from]!.id}`;
    const step: ConvergeStep = {
      kind: "exchange",
      region: region.index,
      text,
      received: { number, from, to: region.index },
      content: showMessage(mail.payload[number]),
    };
    const noted: LoggedStep = { step, hasFailed: true };
    this.noted.push(noted);
    action.refusal = undefined;
    try {
      yield* wait(receiveMessage(world, region, number));
      noted.hasFailed = world.failure !== undefined;
    } finally {
      Object.assign(step, stateOf(world, region.index));
      if (action.refusal !== undefined) step.refused = action.refusal;
      noted.hadEffect = step.value !== before;
    }
  }

  collected({ index, id }: Region): void {
    const text = `${id} collects garbage, now that all replicas are in sync`;
    this.noted.push({ step: { kind: "collect", region: index, text, ...stateOf(this.world, index) } });
  }

  private noteSends(): void {
    const { mail, regions } = this.world;
    const { encodings } = this.world.capabilities;
    for (; this.described < mail.count; this.described++) {
      const number = this.described;
      const from = mail.from[number]!;
      const text = `${regions[from]!.id} sends m${number} (${encodings[mail.encoding[number]!]!.name}) in the final exchange`;
      this.noted.push({ step: { kind: "send", region: from, text, sent: [{ number, from, to: mail.to[number]! }] } });
    }
  }

  /**
   * Returns the recorded steps that are relevant to the failure. `failedAt` is the failing step's index, or the number
   * of steps if no single step failed.
   */
  stepsFor(failure: Failure | undefined): { steps: ConvergeStep[]; failedAt: number } {
    const merges = this.mergesFor(failure);
    const sendOf = ({ step }: LoggedStep) =>
      merges.find((each) => each.step.received?.number === step.sent?.[0]?.number);
    const kept = this.noted.filter((noted) => {
      const { kind, sent } = noted.step;
      if (kind === "settle") return merges.length > 0;
      if (kind === "collect") return noted.step.region === failure?.region;
      if (sent === undefined) return merges.includes(noted);
      // A full-state message goes to all peers, so show it as addressed to the peer whose merge the report keeps.
      sent[0]!.to = sendOf(noted)?.step.region ?? sent[0]!.to;
      return sendOf(noted) !== undefined;
    });
    const isRefusal = ({ step }: LoggedStep) =>
      failure?.oracle === REFUSED && step.region === failure.region && step.refused !== undefined;
    const failedAt = kept.findLastIndex((noted) => noted.hasFailed || isRefusal(noted));
    return { steps: kept.map(({ step }) => step), failedAt: failedAt < 0 ? kept.length : failedAt };
  }

  /**
   * Selects the merges to report: those that changed a value or failed, and the first from each peer into a replica
   * involved in the failure.
   */
  private mergesFor(failure: Failure | undefined): LoggedStep[] {
    const links = new Set<string>();
    return this.noted.filter(({ step: { region, received, refused }, hadEffect, hasFailed }) => {
      if (received === undefined) return false;
      const link = `${received.from}/${region}/${refused}`;
      const isFirst = !links.has(link);
      links.add(link);
      const isInvolved = region === failure?.region || region === failure?.comparedWith;
      return hadEffect || hasFailed || (isInvolved && isFirst);
    });
  }
}
