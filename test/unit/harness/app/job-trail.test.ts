import { expect, test } from "vitest";
import { createJobTrail, type Entry, jobsLeft, learnPlaces } from "../../../../harness/app/job-trail.ts";
import { jobCommandOf, jobCommandText, takenBack } from "../../../../harness/app/taken-back.ts";
import type { HistoryEvent } from "../../../../harness/contracts/history.ts";

/** What one copy does: a command and the strings in the reply, or a number after a colon; or `does JOB`. */
type Step = readonly [copy: string, what: string];

/** Plays these steps, one each ms, and returns how the job was taken back: by whom, by what, and whether the copy had just started. */
function played(job: string, steps: readonly Step[]) {
  const trail = createJobTrail();
  const effects: HistoryEvent[] = [];
  for (const [index, [copy, what]] of steps.entries()) {
    const atNs = (index + 1) * 1e6;
    const [worker = 0, incarnation = 1] = copy.split(".").map(Number);
    if (what.startsWith("does ")) {
      const done = { atNs, worker, incarnation, job: what.slice(5), round: 2, arm: "app" };
      if (done.job === job) effects.push({ ...done, op: "effect", phase: "ok" });
      continue;
    }
    const [asked = "", reply = ""] = what.split(" -> ");
    const value = reply.startsWith(":") ? Number(reply.slice(1)) : reply === "null" ? "null" : undefined;
    const texts = value === undefined && reply !== "" ? reply.split(" ") : [];
    trail.note({ atNs, worker, incarnation, requests: asked.split(" ; ").map((one) => one.split(" ")), texts, value });
  }
  const [first, second] = effects as [HistoryEvent, HistoryEvent];
  const back = takenBack([first, second], trail.follow({ round: 2, arm: "app", job }, effects));
  if (!back) return undefined;
  const { worker, incarnation } = back.by;
  return {
    from: back.of.worker,
    by: `${worker}.${incarnation}`,
    command: jobCommandText(back.by),
    atStart: jobCommandOf(back.by).atStart,
  };
}

test("a list: a copy that starts again moves all jobs back, also those of others", () => {
  const back = played("7", [
    ["1.1", "BLMOVE waiting active RIGHT LEFT 1 -> 7"],
    ["3.2", "RPOPLPUSH active waiting -> 8"],
    ["3.2", "RPOPLPUSH active waiting -> 7"],
    ["3.2", "RPOPLPUSH active waiting -> null"],
    ["2.1", "BLMOVE waiting active RIGHT LEFT 1 -> 7"],
    ["1.1", "does 7"],
    ["1.1", "LREM active 1 7 -> :1"],
    ["2.1", "does 7"],
  ]);
  expect(back).toEqual({ from: 1, by: "3.2", command: "RPOPLPUSH active waiting", atStart: true });
});

test("a copy that already asked for work takes a job back later: this is no recovery at its start", () => {
  const back = played("7", [
    ["1.1", "LMOVE waiting active RIGHT LEFT -> 7"],
    ["3.2", "LMOVE waiting active RIGHT LEFT -> null"],
    ["3.2", "LRANGE active 0 -1 -> 7"],
    ["3.2", "LREM active 1 7 -> :1"],
    ["3.2", "LPUSH waiting 7 -> :1"],
    ["2.1", "LMOVE waiting active RIGHT LEFT -> 7"],
    ["2.1", "does 7"],
    ["1.1", "does 7"],
  ]);
  expect(back).toEqual({ from: 1, by: "3.2", command: "LPUSH waiting 7", atStart: false });
});

test("a job has the name of its element, of its entry in a stream, or of the hash with its data", () => {
  const json = '{"invoice":7,"tries":1}';
  const other = '{"invoice":1,"tries":7}';
  expect(
    played("7", [
      ["1.1", `EVALSHA abc 2 queue working 17 -> ${json}`],
      ["2.1", `EVALSHA abc 2 queue working 18 -> ${other}`],
      ["3.2", `MULTI ; ZREM working ${other} ; ZADD queue 0 ${other} ; EXEC`],
      ["3.2", `MULTI ; ZREM working ${json} ; ZADD queue 0 ${json} ; EXEC`],
      ["2.1", `EVALSHA abc 2 queue working 19 -> ${json}`],
      ...(["1.1", "2.1"] as const).map((copy): Step => [copy, "does 7"]),
    ]),
  ).toMatchObject({ by: "3.2", command: `ZADD queue 0 ${json}` });
  expect(
    played("7", [
      ["1.1", "XREADGROUP GROUP g a COUNT 1 STREAMS jobs > -> jobs 1700-0 invoice 7"],
      ["2.2", "XCLAIM jobs g b 0 1700-0 -> 1700-0 invoice 7"],
      ...(["1.1", "2.2"] as const).map((copy): Step => [copy, "does 7"]),
    ]),
  ).toMatchObject({ by: "2.2", command: "XCLAIM jobs g b 0 1700-0" });
  expect(
    played("7", [
      ["1.1", "LMOVE waiting active RIGHT LEFT -> f3"],
      ["1.1", "HGETALL job:f3 -> invoice 7"],
      ["3.2", "LPUSH waiting f3 -> :1"],
      ["2.1", "LMOVE waiting active RIGHT LEFT -> f3"],
      ["2.1", "HGETALL job:f3 -> invoice 7"],
      ...(["1.1", "2.1"] as const).map((copy): Step => [copy, "does 7"]),
    ]),
  ).toMatchObject({ by: "3.2", command: "LPUSH waiting f3" });
});

test("a script that moves all jobs at once names none of them, but their keys", () => {
  const back = played("7", [
    ["1.1", "LMOVE waiting active RIGHT LEFT -> 7"],
    ["3.2", "EVALSHA abc 2 active waiting -> :4"],
    ["2.1", "LMOVE waiting active RIGHT LEFT -> 7"],
    ["2.1", "does 7"],
    ["1.1", "does 7"],
  ]);
  expect(back).toMatchObject({ by: "3.2", command: "a script with active and waiting" });
});

test("a copy reads what it left undone before it crashed; one that fails after the effect puts the job back", () => {
  expect(
    played("7", [
      ["1.1", "LMOVE waiting active:1 RIGHT LEFT -> 7"],
      ["1.1", "does 7"],
      ["1.2", "LRANGE active:1 0 -1 -> 7"],
      ["1.2", "LREM active:1 1 7 -> :1"],
      ["1.2", "does 7"],
    ]),
  ).toEqual({ from: 1, by: "1.2", command: "LRANGE active:1 0 -1", atStart: true });
  expect(
    played("7", [
      ["1.1", "LMOVE waiting active RIGHT LEFT -> 7"],
      ["1.1", "does 7"],
      ["1.1", "LREM active 1 7 -> :1"],
      ["1.1", "LPUSH waiting 7 -> :1"],
      ["2.1", "LMOVE waiting active RIGHT LEFT -> 7"],
      ["2.1", "does 7"],
    ]),
  ).toMatchObject({ from: 1, by: "1.1", command: "LPUSH waiting 7" });
});

test("a job that was in the queue twice was not taken back; nor does a command without an effect take it back", () => {
  expect(
    played("7", [
      ["1.1", "RPOP waiting -> 7"],
      ["3.1", "LREM active 1 7 -> :0"],
      ["2.1", "RPOP waiting -> 7"],
      ["1.1", "does 7"],
      ["2.1", "does 7"],
    ]),
  ).toBeUndefined();
});

test("jobs that copies got and did not do are found by the place of the others in the replies", () => {
  const trail = createJobTrail();
  const note = (atNs: number, request: string, texts: string[]) =>
    trail.note({ atNs, worker: 1, incarnation: 1, requests: [request.split(" ")], texts });
  note(1, "LMOVE waiting active:1 RIGHT LEFT", ['{"invoice":"x-7","tries":1}']);
  note(2, "LMOVE waiting active:2 RIGHT LEFT", ['{"invoice":"x-8","tries":1}']);
  note(3, "LMOVE waiting active:2 RIGHT LEFT", ['{"invoice":"x-9","tries":1}']);
  note(4, "GET settings", ["dark"]);
  const done = (job: string) => ({ atNs: 9, round: 2, arm: "app", op: "effect", phase: "ok", worker: 1, job }) as const;
  expect(trail.undone([done("/invoices/x-7"), done("/invoices/x-9")])).toEqual(["x-8"]);
});

test("a job that nobody did is followed by the id of its entry, too", () => {
  const trail = createJobTrail();
  const note = (atNs: number, request: string, texts: string[]) =>
    trail.note({ atNs, worker: 1, incarnation: 1, requests: [request.split(" ")], texts });
  note(1, "XREADGROUP GROUP g a COUNT 1 STREAMS jobs >", ["jobs", "1700-0", "invoice", "7"]);
  note(2, "XACK jobs g 1700-0", []);
  const followed = trail.follow({ round: 2, arm: "app", job: "7" }, []);
  expect(followed.map((event) => jobCommandOf(event).command)).toEqual(["XREADGROUP", "XACK"]);
});

test("a copy that asks for a job in vain is remembered only if it names the job", () => {
  const trail = createJobTrail();
  const note = (atNs: number, request: string, reply: { texts?: string[]; value?: number | "null" }) =>
    trail.note({ atNs, worker: 1, incarnation: 1, requests: [request.split(" ")], texts: [], ...reply });
  note(1, "BRPOP waiting 1", { texts: ["waiting", "7"] });
  note(2, "BRPOP waiting 1", { value: "null" });
  note(3, "ZREM open 7", { value: 0 });
  const followed = trail.follow({ round: 2, arm: "app", job: "7" }, []).map(jobCommandOf);
  expect(followed.map(({ command, does }) => `${command} ${does}`)).toEqual(["BRPOP moves", "ZREM nothing"]);
});

test("the name of a job stands where its reply has the most different names, and not where all have the same number", () => {
  const trail = createJobTrail();
  for (const video of [1, 2, 3, 4, 5]) {
    const texts = ["videos", `${video}-0`, "video", `${video}`, "minutes", video === 4 ? "3" : "1"];
    const requests = [["XREADGROUP", "GROUP", "converters", "a", "STREAMS", "videos", ">"]];
    trail.note({ atNs: video, worker: 1, incarnation: 1, requests, texts });
  }
  expect(trail.undone(["/videos/1", "/videos/2", "/videos/3"].map((job) => effectOf(job)))).toEqual(["4", "5"]);
  expect(trail.messages()).toBe(5);
});

test("a job that was added, and that no copy ever got, was not done either", () => {
  const trail = createJobTrail();
  for (const job of [1, 2, 3, 4]) {
    trail.note({
      atNs: job,
      worker: 0,
      incarnation: 1,
      requests: [["ZADD", "later", "99", `{"mail":${job}}`]],
      texts: [],
    });
  }
  expect(trail.undone(["1", "2", "4"].map(effectOf))).toEqual(["3"]);
});

const effectOf = (job: string): HistoryEvent => ({
  atNs: 0,
  round: 1,
  arm: "app",
  worker: 1,
  op: "effect",
  phase: "ok",
  job,
});

const jobs = ["/reports/7", "/reports/8", "/reports/9"];
const report = (name: string, state: string): Entry => ({ key: "reports", name, value: JSON.stringify({ state }) });
const inSet = (key: string, ...names: string[]): Entry[] => names.map((name) => ({ key, name }));

/** What is left after a round in which these jobs were done. */
function leftOf(done: readonly string[], after: readonly Entry[], calm: { during: Entry[]; after: Entry[] }) {
  const places = { open: new Set<string>(), done: new Set<string>() };
  learnPlaces(places, jobs, calm);
  return jobsLeft({ known: jobs, done: new Set(done) }, places, after);
}

test("a job that has another state than jobs that are done is still open, whether or not it had its effect", () => {
  const during = [report("7", "open"), report("8", "running since 10:31"), report("9", "done")];
  const calm = { during, after: jobs.map((job) => report(job.slice(-1), "done")) };
  const after = [report("7", "running since 11:08"), report("8", "done"), report("9", "failed")];
  // No open job had the state "failed". So this may only be a remark.
  expect(leftOf(["/reports/8", "/reports/9"], after, calm)).toEqual({
    open: [["/reports/7", 'reports * {"state":"running since #:#"}']],
    notedAsDone: [],
  });
  expect(leftOf(["/reports/9"], after, calm).notedAsDone).toEqual(["/reports/8"]);
});

test("a job stays in a set where jobs are only while they are open", () => {
  const calm = { during: inSet("open", "7", "8"), after: inSet("sent", "7", "8", "9") };
  const after = [...inSet("sent", "7", "8", "9"), ...inSet("open", "8"), ...inSet("late", "9")];
  expect(leftOf(jobs, after, calm).open).toEqual([["/reports/8", "open *"]]);
  expect(leftOf([], after, calm).open.map(([job]) => job)).toEqual(["/reports/8", "/reports/9"]);
});
