// Turns the history events that prove a finding into the steps of a defect.
import type { Evidence } from "../../harness/contracts/check.ts";
import { type CommandDetail, commandText } from "../../harness/contracts/history.ts";
import { describeEvent, nameActor, withoutRunPrefix } from "../evidence/describe.ts";
import { type DefectStep, foldRepeatedSteps } from "./defect.ts";

const LONG_KEY = 24;

/** Returns a function that cuts the evidence's long lock names to their last segment. */
export function makeKeyShortener(evidence: readonly Evidence[]): (text: string) => string {
  const keys = [...new Set(evidence.flatMap(({ key = "" }) => (key.length > LONG_KEY ? key : [])))];
  const shorten = (key: string): string => key.replace(/^.*:(?=[^:]*\d)/, "");
  return (text) => keys.reduce((short, key) => short.split(key).join(shorten(key)), withoutRunPrefix(text));
}

/** Returns a function that replaces each truncated random token with `<token 1>`, `<token 2>` and so on. */
function makeTokenNamer(): (text: string) => string {
  const seen: string[] = [];
  return (text) =>
    text.replace(/(?<= )(?=\d*[a-f])([\da-f]{6})[\da-f]{0,2}…/g, (_, start: string) => {
      if (!seen.includes(start)) seen.push(start);
      return `<token ${seen.indexOf(start) + 1}>`;
    });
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
  /^worker \d+( \(process \d+\))?( (asks for|is granted) \S+| ends its hold \(release\)| holds the lock from here|'s key is expired)$|^(a fault begins|its own key has expired|job \S+ holds the lock from here|and it is granted|the key (is written|of worker \d+)|this (writes|gives the key to) worker \d+('s key)?|the call of \w+|it relies on its lease)$/;

const listNotes = ({ note }: Evidence): string[] =>
  (note?.split("; ") ?? [])
    .filter((part) => !RESTATES_EVENT.test(part))
    .map((part) => part.replace(/^.* is granted \S+ too, /, ""));

/** The note on an event that only marks the time until which a call was observed. */
const LAST_EVENT = "the last event of the round";

/** Finds the commands that a worker repeated directly after a fault had taken their reply. */
function findResentCommands(evidence: readonly Evidence[]): Evidence[] {
  return evidence.flatMap(({ op, outcome, detail }, at) => {
    if (op !== "fault" || outcome !== "hit" || !/-reply$|after-apply$/.test(String(detail?.name)) || detail?.reply)
      return [];
    const [hit, next] = evidence
      .slice(at)
      .filter((event) => readCommand(event)?.worker === detail?.worker && event.detail?.client !== "lua");
    return next && commandText(readCommand(next)!) === commandText(readCommand(hit)!) ? next : [];
  });
}

export function describeHistorySteps(evidence: readonly Evidence[]): DefectStep[] {
  const [shortenKeys, nameTokens] = [makeKeyShortener(evidence), makeTokenNamer()];
  const countDistinct = (read: (event: Evidence) => unknown): number =>
    new Set(evidence.flatMap((event) => read(event) ?? [])).size;
  const hasSeveralServers = countDistinct(({ op, detail }) => (op === "trace" ? detail?.node : undefined)) > 1;
  const hasSeveralJobs = countDistinct(({ job }) => job) > 1;
  const resent = findResentCommands(evidence);
  const steps = groupScripts(evidence).map((group): DefectStep => {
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
      command ? describeCommands(group) : describeEvent(event).replace(/ is expired$/, " expires"),
      command && hasSeveralServers && ` on ${server}`,
      hasSeveralJobs && job !== undefined && ` (job ${job})`,
      fencingToken !== undefined && `, fence ${fencingToken}`,
      error !== undefined && `: ${error}`,
    ];
    return {
      atMs,
      actor: op === "fault" ? "" : op === "trace" ? (sender ?? server) || "producer" : nameActor(event),
      text: nameTokens(shortenKeys(text.filter(Boolean).join(""))),
      isFault: op === "fault",
      note: shortenKeys(note) || undefined,
      place: typeof detail?.place === "string" ? detail.place : undefined,
      isContext: note === "" && (command ? detail?.reply === "nil" : op === "acquire" && phase === "invoke"),
    };
  });
  return foldRepeatedSteps(steps);
}
