import { faultNamed } from "../../harness/faults/registry.ts";
import { createJobCommandLog } from "../../harness/jobs/outages/job-trail.ts";
import { readCommands } from "../../harness/jobs/record/redis-commands.ts";

/**
 * Builds one round of a history from a story: one event on each line, in the form `ms process action`.
 * A process is `2` for worker 2, or `2.3` for that worker's third process. The actions are:
 * - `does JOB [KEY]`, `is OUTCOME {detail}` and `answers STATUS MS [BODY]`
 * - `locks KEY MS [TOKEN]`, `renews KEY MS`, `unlocks KEY` and `deletes KEY` (a release without an owner check)
 * - after the lease has expired: `unlocks-late KEY`, `deletes-late KEY`, `compares-late KEY` and `looks-late KEY`
 * - a Redis command, with its reply after `->`
 * - for process 0: `adds JOB`, `offers JOB` (not accepted), `starts` (a batch), `mark OUTCOME {detail}`, `stalls MS`
 *   and `fault NAME TARGET MS`
 */
export function roundOf(round: number, story: string, { profiler } = {}) {
  // Stories refer to a Lua script by its name instead of its hash.
  const trail = createJobCommandLog((hash) => hash);
  const events = [];
  const tokens = new Map<string, string>();
  const jobs = new Set<string>();
  for (const line of story.split("\n").filter((each) => each.trim() !== "")) {
    const [ms, process, verb, ...rest] = line.trim().split(/ +/) as [string, string, string, ...string[]];
    const [worker = 0, incarnation = 1] = process.split(".").map(Number);
    const at = { atNs: Number(ms) * 1e6, round, arm: "app", worker, incarnation, phase: "ok" };
    const [first = "", second, third] = rest;
    const detail = () => JSON.parse(rest.slice(1).join(" ") || "{}");
    if (verb === "locks" && third) tokens.set(process, third);
    const token = tokens.get(process) ?? `token-${process}`;
    const lock = { ...at, key: first, token, detail: { leaseMs: second && Number(second) } };
    if (verb === "does" || verb === "adds") jobs.add(first);
    if (verb === "does") {
      const isKnown = second !== undefined && events.some((one) => one.op === "effect" && one.detail.key === second);
      events.push({
        ...at,
        op: "effect",
        job: first,
        outcome: isKnown ? "fenced" : "first",
        detail: { text: `sent ${first}`, key: second },
      });
    } else if (verb === "adds") events.push({ ...at, op: "arrive", job: first });
    else if (verb === "offers" || verb === "starts")
      events.push({ ...at, op: "arrive", phase: "invoke", job: rest[0] });
    else if (verb === "locks" || verb === "renews")
      events.push({ ...lock, op: verb === "locks" ? "acquire" : "extend" });
    else if (verb === "unlocks" || verb === "deletes")
      events.push({ ...lock, op: "release", detail: { checked: verb === "unlocks" } });
    else if (verb === "unlocks-late" || verb === "deletes-late")
      events.push({ ...lock, op: "release", phase: "fail", detail: { checked: verb === "unlocks-late" } });
    else if (verb === "looks-late" || verb === "compares-late")
      events.push({ ...lock, op: "release", phase: "info", detail: { checked: verb === "compares-late" } });
    else if (verb === "is" || verb === "mark")
      events.push({ ...at, op: verb === "is" ? "worker" : "round", outcome: first, detail: detail() });
    else if (verb === "stalls") events.push({ ...at, op: "sample", detail: { loopDelayMaxMs: Number(first) } });
    else if (verb === "answers") {
      const answer = {
        request: "GET /",
        status: Number(first),
        tookMs: Number(second),
        body: third && rest.slice(2).join(" "),
      };
      events.push({ ...at, op: "deliver", phase: first === "200" ? "ok" : "fail", detail: answer });
    } else if (verb === "fault") {
      const effects = faultNamed(first)?.effects(first === "redis-restart" ? { emptied: "no" } : {});
      const fault = (action: string) => ({
        id: `f${ms}`,
        name: first,
        target: second,
        params: {},
        effects,
        action,
        plannedAtMs: null,
      });
      events.push({ ...at, op: "fault", outcome: "inject", detail: fault("inject") });
      if (third)
        events.push({
          ...at,
          atNs: at.atNs + Number(third) * 1e6,
          op: "fault",
          outcome: "heal",
          detail: fault("heal"),
        });
    } else {
      const [asked = "", reply = ""] = [verb, ...rest].join(" ").split(" -> ");
      const value = reply.startsWith(":") ? Number(reply.slice(1)) : reply === "nil" ? "null" : undefined;
      const texts = value === undefined && reply !== "" ? reply.split(" ") : [];
      const request = {
        atNs: at.atNs,
        worker,
        incarnation,
        commands: readCommands([asked.split(" ")], worker),
        texts,
        value,
      };
      trail.note(request);
      profiler?.noteRequest(request);
      const lastLockStep = events.findLast((one) => one.worker === worker && /acquire|release/.test(one.op));
      if (lastLockStep?.op === "acquire") profiler?.noteCommandUnderLock(request.commands[0]);
    }
  }
  const effects = events.filter(({ op }) => op === "effect");
  const followed = trail.follow(
    [...jobs].map((job) => ({ round, arm: "app", job })),
    effects,
  );
  return {
    arm: "app",
    round,
    events: [...events, ...followed].sort((a, b) => a.atNs - b.atNs),
    undone: trail.undone(effects),
  };
}
