import type { Operation } from "../../contracts/crdt-fields.ts";
import type { ConvergeStep } from "../../results/converge-schema.ts";
import type { EventKind } from "../schedule/schedule.ts";
import { show, writeKey } from "../values.ts";
import type { World } from "../world/world.ts";

// Formats a counterexample's steps as sentences. Each step must be formatted right after it runs, because the next
// event overwrites `world.action`.

export const formatReplicaValue = (replica: { value(): unknown }): string => {
  try {
    return show(replica.value());
  } catch (error) {
    return `value() threw: ${String(error)}`;
  }
};

/** Formats a message's payload for the report. Binary data is unreadable, so only its size is shown. */
export const showMessage = (payload: unknown): string =>
  ArrayBuffer.isView(payload) ? `${payload.byteLength} bytes` : show(payload);

export function describeStep(world: World, kind: EventKind, didSomething: boolean): ConvergeStep {
  const { mail, action } = world;
  const step: ConvergeStep = { kind, region: action.region, text: describeEvent(world, kind, didSomething) };
  if (!didSomething) return step;
  const message = (number: number) => ({ number, from: mail.via[number]!, to: mail.to[number]! });
  if (kind === "send" && action.message < mail.count)
    step.sent = Array.from({ length: action.sent }, (_, at) => message(action.message + at));
  if (kind === "forward") step.sent = [message(action.message)];
  if (kind === "deliver" || kind === "again" || kind === "lose") step.received = message(action.message);
  if ((kind === "operation" || kind === "deliver") && action.overlap) step.overlaps = true;
  if (kind === "operation" && action.overlap) step.received = message(action.overlap.message);
  if (step.received) step.content = showMessage(mail.payload[step.received.number]);
  if (kind === "copy") return { ...step, region: action.peer, ...stateOf(world, action.peer) };
  if (kind === "cut" || kind === "heal") step.peer = action.peer;
  if ((kind === "operation" || kind === "deliver" || kind === "again") && action.refusal !== undefined) {
    step.refused = action.refusal;
  }
  if (kind === "lose" || kind === "cut" || kind === "heal") return step;
  return { ...step, ...stateOf(world, action.region) };
}

/** Returns a region's wall clock, hybrid logical clock and formatted value, for display next to a step. */
export function stateOf(world: World, region: number): Pick<ConvergeStep, "clock" | "value"> {
  const { clock, replica } = world.regions[region]!;
  const stamp = world.adapter.hlc === undefined ? undefined : replica.stamp?.();
  return { clock: { wallMs: clock.ms, l: stamp?.l, c: stamp?.c }, value: formatReplicaValue(replica) };
}

/**
 * Marks the server responses that acknowledged a client's write, before a restart or restore made the server lose data.
 * Shrinking removes unnecessary steps, so if such a response remains, the client relied on it.
 */
export function withAcknowledgements(steps: readonly ConvergeStep[], hasServer: boolean): ConvergeStep[] {
  const sentAt = (number: number) => steps.findIndex(({ sent }) => sent?.some((each) => each.number === number));
  const ofServer = steps.filter(({ region, value }) => region === 0 && value !== undefined);
  const loss = ofServer.findLast(
    ({ kind, value }, at) => (kind === "restart" || kind === "restore") && at > 0 && value !== ofServer[at - 1]!.value,
  );
  const isArrival = ({ kind, received, refused }: ConvergeStep) =>
    received !== undefined && kind !== "lose" && !refused;
  return steps.map((step) => {
    if (!hasServer || loss === undefined || !isArrival(step) || step.region === 0) return step;
    const answeredAt = sentAt(step.received!.number);
    const push = steps.slice(0, answeredAt).findLast((each) => isArrival(each) && each.received!.from === step.region);
    if (push === undefined || answeredAt > steps.indexOf(loss)) return step;
    const write = steps
      .slice(0, sentAt(push.received!.number))
      .findLastIndex(({ kind, region, refused }) => kind === "operation" && region === step.region && !refused);
    if (write < 0) return step;
    return {
      ...step,
      acknowledges: write,
      text: `${step.text}: the acknowledgement of its write in step ${write + 1}`,
    };
  });
}

/** What the event that just ran did, in one sentence without a full stop. */
export function describeEvent(world: World, kind: EventKind, didSomething: boolean): string {
  if (!didSomething) return `nothing to do (${kind})`;
  const { regions, mail, action } = world;
  const { message, refusal } = action;
  const { id } = regions[action.region]!;
  const peer = regions[action.peer]!.id;
  const sender = message >= 0 && message < mail.count ? regions[mail.from[message]!]!.id : "";
  const refused = refusal === undefined ? "" : `, and refuses it: ${refusal}`;
  switch (kind) {
    case "operation":
      return `${id} ${describeOperation(action.operation!, action.template!.cell?.group.field.type === "tree")}${describeOverlap(world)}${refused}`;
    case "clock":
      return `${id}'s wall clock steps by ${action.stepMs > 0 ? "+" : ""}${action.stepMs} ms`;
    case "send":
      return describeSend(world);
    case "deliver":
      return `${id} receives m${message} from ${sender}${describeOverlap(world)}${refused}`;
    case "again":
      return `${id} receives m${message} from ${sender} ${mail.arrivals[message]! > 1 ? "again" : "late"}${refused}`;
    case "lose":
      return `m${message} from ${sender} to ${id} is lost`;
    case "cut":
      return `the link between ${id} and ${peer} breaks`;
    case "heal":
      return `the link between ${id} and ${peer} heals`;
    case "restart":
      return `${id} restarts from what it saved${action.lost === undefined ? "" : `, without its ${action.lost}`}`;
    case "amnesia":
      return action.sameId
        ? `${id} loses all its data and restarts empty under the same id`
        : `${regions[action.region]!.regions[action.region]} loses all its data and restarts empty as ${id}`;
    case "collect":
      return `${id} collects garbage`;
    case "forward":
      return `${id} forwards a message from ${sender} to ${peer} as m${message}`;
    case "backup":
      return `${id} makes a backup`;
    case "restore":
      return `${id} is restored from its backup`;
    case "copy":
      return `${peer} loads the saved state of ${id}, and ${id} keeps running`;
  }
}

function describeOverlap({ action: { overlap }, mail, regions }: World): string {
  if (!overlap) return "";
  const message = `m${overlap.message} from ${regions[mail.from[overlap.message]!]!.id}`;
  return overlap.isFirst
    ? `, while its receive() of ${message} is still running`
    : `, and receives ${message} before that call has ended`;
}

function describeSend({ regions, mail, action, capabilities }: World): string {
  const { encodings } = capabilities;
  const { region, message, sent, throughCodec, peer } = action;
  const { id } = regions[region]!;
  const { name, kind } = encodings[action.encoding]!;
  const encoding = `${name}${throughCodec ? ", through the codec" : ""}`;
  // The message may not exist, if the replica's `export()` threw.
  if (kind !== "operations") return `${id} sends m${message} (${encoding}) to ${regions[peer]!.id}`;
  if (message >= mail.count) return `${id} sends its operations (${encoding}) to all`;
  if (sent === 1) return `${id} sends m${message} (${encoding}) to ${regions[mail.to[message]!]!.id}`;
  return `${id} sends m${message} to m${message + sent - 1} (${encoding}) to all`;
}

function describeOperation(operation: Operation, isTree: boolean): string {
  const { kind, field, key, value, element, amount, index, to } = operation;
  const place = key === "" ? field : `${field}.${writeKey(key)}`;
  if (isTree) return describeTreeOperation(operation, place);
  switch (kind) {
    case "set":
      return `sets ${place} to ${show(value)}`;
    case "delete":
      return `deletes ${place}`;
    case "add":
      return `adds ${show(element)} to ${place}`;
    case "remove":
      return `removes ${show(element)} from ${place}`;
    case "increment":
      return amount < 0 ? `takes ${-amount} from ${place}` : `adds ${amount} to ${place}`;
    case "decrement":
      return `takes ${amount} from ${place}`;
    case "reset":
      return `resets ${place}`;
    case "transfer":
      return `transfers a quota of ${amount} for ${place} to ${to}`;
    case "insert":
      return `inserts ${show(value)} at ${index} of ${place}`;
    case "erase":
      return `erases item ${index} of ${place}`;
    case "move":
      return `moves ${show(value)} to ${index} of ${place}`;
    case "undo":
      return "undoes its last operation";
    case "claim":
      return `claims ${place} for ${show(value)}`;
    case "own":
      return value === undefined ? field : `${field} ${show(value)}`;
  }
}

function describeTreeOperation({ kind, value, parent }: Operation, place: string): string {
  const where = parent === "" ? "the top" : show(parent);
  if (kind === "insert") return `inserts ${show(value)} below ${where} of ${place}`;
  if (kind === "move") return `moves ${show(value)} below ${where} of ${place}`;
  return `erases ${show(value)} and its descendants from ${place}`;
}
