// Turns the history events that prove a finding into the steps of a defect.
import type { Evidence } from "../../harness/contracts/check.ts";
import { type CommandDetail, commandText } from "../../harness/contracts/history.ts";
import { describeEvent, nameActor, withoutRunPrefix } from "../evidence/describe.ts";
import { type DefectStep, foldRepeatedSteps } from "./defect.ts";

const LONG_KEY = 24;

/**
 * Returns a function that cuts long lock names to their last segment, and replaces random tokens with `<token 1>` and
 * so on.
 */
export function makeShortener(evidence: readonly Evidence[]): (text: string) => string {
  const keys = [...new Set(evidence.flatMap(({ key = "" }) => (key.length > LONG_KEY ? key : [])))];
  const tokens: string[] = [];
  function nameToken(_: string, start: string): string {
    if (!tokens.includes(start)) tokens.push(start);
    return `<token ${tokens.indexOf(start) + 1}>`;
  }
  return (text) =>
    keys
      .reduce((short, key) => short.split(key).join(key.replace(/^.*:(?=[^:]*\d)/, "")), withoutRunPrefix(text))
      .replace(/(?<= )(?=\d*[a-f])([\da-f]{6})[\da-f]{0,2}…/g, nameToken);
}

const readCommand = (event: Evidence | undefined): CommandDetail | undefined =>
  event?.op === "trace" && event.detail?.kind === "command" ? (event.detail as CommandDetail) : undefined;

const isScriptCall = ({ command }: CommandDetail): boolean => /^(EVAL|FCALL)/.test(command);

/** Groups a script's call with the commands that the script ran. Every other event is a group of its own. */
function groupScripts(evidence: readonly Evidence[]): Evidence[][] {
  const groups: Evidence[][] = [];
  for (const event of evidence) {
    const first = groups.at(-1)?.[0];
    const [own, opening] = [readCommand(event), readCommand(first)];
    const isInScript =
      own?.client === "lua" &&
      opening?.node === own.node &&
      opening.worker === own.worker &&
      (isScriptCall(opening) || opening.client === "lua") &&
      event.atNs - first!.atNs < 1e6;
    if (isInScript) groups.at(-1)!.push(event);
    else groups.push([event]);
  }
  return groups;
}

/** Shows a script by what it did, as in `EVAL { DEL k1 } → 1`, instead of by its Lua text. */
function describeCommands(group: readonly Evidence[]): string {
  const commands = group.map((event) => readCommand(event)!);
  const first = commands[0]!;
  const { reply } = group[0]!.detail!;
  const result = typeof reply === "string" && first.client !== "lua" ? ` → ${reply}` : "";
  const inner = commands.filter(({ client }) => client === "lua").map(commandText);
  if (inner.length > 0) return `EVAL { ${inner.join("; ")} }${result}`;
  return commandText(isScriptCall(first) ? { ...first, args: first.args.slice(2) } : first) + result;
}

/** Matches the notes that only restate their event. They label the HTML timeline, but are redundant in a list. */
const RESTATES_EVENT =
  /^worker \d+( \(process \d+\))?( (asks for|is granted) \S+| ends its hold \(release\)| holds the lock from here|'s key is expired)$|^(a fault begins|its own key has expired|job \S+ holds the lock from here|and it is granted|the key (is written|of worker \d+)|this (writes|gives the key to) (worker|job) .*|the call of \w+|it relies on its lease)$/;

const listNotes = ({ note }: Evidence): string[] =>
  (note?.split("; ") ?? [])
    .filter((part) => !RESTATES_EVENT.test(part))
    .map((part) =>
      part
        .replace(/^.* is granted \S+ too, /, "")
        .replace(/^this is the last command that sets.*/, "the last change of the TTL"),
    );

/** The note on an event that only marks the time until which a call was observed. */
const LAST_EVENT = "the last event of the round";

const isHit = ({ op, outcome }: Evidence): boolean => op === "fault" && outcome === "hit";

/** Finds the commands that a worker repeated directly after a fault had taken their reply. */
function findResentCommands(groups: readonly Evidence[][]): Evidence[] {
  const identify = (group: readonly Evidence[]): string => describeCommands(group).split(" → ")[0]!;
  return groups.flatMap(([event], at) => {
    const { name, worker } = event!.detail ?? {};
    if (!isHit(event!) || (name !== "lose-reply" && name !== "reset-after-apply")) return [];
    const [hit, next] = groups.slice(at).filter(([first]) => readCommand(first)?.worker === worker);
    return next && identify(next) === identify(hit!) ? next[0]! : [];
  });
}

function describeOtherEvent(event: Evidence): string {
  if (event.note?.endsWith("ends its hold (release)")) return "finishes its work";
  return describeEvent(event).replace(/ is expired$/, " expires");
}

export function describeHistorySteps(all: readonly Evidence[], shorten: (text: string) => string): DefectStep[] {
  // A fault that hits single commands is shown at those, and not also at its start.
  const hits = new Set(all.filter(isHit).map(({ detail }) => detail?.id));
  const evidence = all.filter((event) => event.op !== "fault" || isHit(event) || !hits.has(event.detail?.id));
  const countDistinct = (read: (event: Evidence) => unknown): number =>
    new Set(evidence.flatMap((event) => read(event) ?? [])).size;
  const hasSeveralServers = countDistinct(({ op, detail }) => (op === "trace" ? detail?.node : undefined)) > 1;
  const hasSeveralJobs = countDistinct(({ job }) => job) > 1;
  const groups = groupScripts(evidence);
  const resent = findResentCommands(groups);
  const steps = groups.map((group): DefectStep => {
    const event = group[0]!;
    const { op, phase, job, fencingToken, error, detail } = event;
    const command = readCommand(event);
    const server = hasSeveralServers ? `Redis ${detail?.node}` : "Redis";
    const sender = command?.worker && nameActor({ ...event, op: "worker", worker: command.worker });
    const notes = [...(resent.includes(event) ? ["sent again"] : []), ...group.flatMap(listNotes)];
    const note = notes.filter((part) => part !== LAST_EVENT).join("; ");
    const atMs = (event.atNs - evidence[0]!.atNs) / 1e6;
    if (notes.includes(LAST_EVENT)) return { atMs, actor: "", text: "the test ends", note };
    const text = [
      command ? describeCommands(group) : describeOtherEvent(event),
      command && hasSeveralServers && ` on ${server}`,
      hasSeveralJobs && job !== undefined && ` (job ${job})`,
      fencingToken !== undefined && `, fence ${fencingToken}`,
      error !== undefined && `: ${error}`,
    ];
    return {
      atMs,
      actor: op === "fault" ? "" : op === "trace" ? (sender ?? server) || "producer" : nameActor(event),
      text: shorten(text.filter(Boolean).join("")),
      // A briefly held reply only orders two jobs.
      isFault: op === "fault" && detail?.name !== "pause-between",
      note: shorten(note) || undefined,
      place: typeof detail?.place === "string" ? detail.place : undefined,
      isContext: note === "" && (command ? detail?.reply === "nil" : op === "acquire" && phase === "invoke"),
    };
  });
  return foldRepeatedSteps(withLostKey(steps, evidence));
}

/** Adds the moment at which a failover lost the lock, which is no event of the history. */
function withLostKey(steps: DefectStep[], evidence: readonly Evidence[]): DefectStep[] {
  const lostAtNs = evidence.find(({ keyLostAtNs }) => keyLostAtNs !== undefined)?.keyLostAtNs;
  if (lostAtNs === undefined) return steps;
  const atMs = (lostAtNs - evidence[0]!.atNs) / 1e6;
  const loss: DefectStep = { atMs, actor: "", text: "the server fails, and the lock is lost", isFault: true };
  return steps.toSpliced(steps.findLastIndex((step) => Number(step.atMs) <= atMs) + 1, 0, loss);
}
