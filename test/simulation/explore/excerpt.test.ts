import { expect, test } from "vitest";
import { excerptOf } from "../../../harness/simulation/explore/excerpt.ts";
import { mergeRelatedTimelineEntries } from "../../../harness/traffic/join-entries.ts";
import { timelineText } from "../../../reports/documents/simulation.ts";

const entry = (atMs, process, kind, text) => ({ atMs, process, kind, text });
const sent = (atMs, text, process = "a-1") => entry(atMs, process, "command", text);
const answer = (atMs, text, reply, process = "a-1") => ({ ...entry(atMs, process, "reply", text), reply });
const asked = (atMs, text, reply, process = "a-1") => [sent(atMs, text, process), answer(atMs, text, reply, process)];
const LOST = "the command was executed, but the connection broke before the reply";
const lost = (atMs, text) => [
  { ...entry(atMs, "a-1", "fault", `${text}: ${LOST}`), isWithCommand: true },
  { ...sent(atMs, text), fault: LOST },
];
const linesOf = (entries) =>
  timelineText(entries)
    .trimEnd()
    .split("\n")
    .map((line) => line.slice(28));
const shown = (entries) => linesOf(excerptOf(mergeRelatedTimelineEntries(entries)));

const transaction = (atMs, n) => [
  ...asked(atMs, "MULTI", "OK"),
  ...asked(atMs, `INCR count:${n}`, "QUEUED"),
  ...asked(atMs, "EXEC", `[${atMs}]`),
];
const lostTransaction = [sent(1, "MULTI"), sent(1, "INCR count:1"), ...lost(1, "EXEC")];
const reads = (atMs, process = "a-1") =>
  [..."abcdefghijklmnopqrst"].flatMap((key) => asked(atMs, `GET ${key}`, "nil", process));
const violation = entry(9_000, "test", "violation", "it counts once");

test("a timeline excerpt keeps a transaction that is resent after a lost reply, and marks it 'sent again'", () => {
  const later = [2, 3, 4].flatMap((n) => transaction(200 + n, n));
  const lines = shown([...lostTransaction, ...transaction(132, 1), ...reads(140), ...later, violation]);
  expect(lines.slice(2, 7)).toEqual([
    `! EXEC: ${LOST}`,
    "MULTI → OK",
    "INCR count:1 → QUEUED",
    "EXEC → [132] (sent again)",
    expect.any(String),
  ]);
});

test("a timeline excerpt prefers writes and the faulted process's next command over other reads", () => {
  const lines = shown([
    entry(1, "a-1", "fault", "gets SIGTERM"),
    ...reads(2, "b-1"),
    ...asked(3, "GET state", "old"),
    ...[1, 2, 3].flatMap((n) => asked(4, `SET job:${n} done`, "OK", "b-1")),
    ...[..."uvwxyz"].flatMap((key) => asked(5, `GET ${key}`, "nil", "b-1")),
    violation,
  ]);
  expect(lines).toEqual(expect.arrayContaining(["GET state → old", ...[1, 2, 3].map((n) => `SET job:${n} done → OK`)]));
});

test("a timeline excerpt attaches a resent command's reply to the retry, not to the lost attempt", () => {
  expect(shown([...lost(1, "INCR n"), ...asked(2, "INCR n", "2")])).toEqual([
    `! INCR n: ${LOST}`,
    "INCR n → 2 (sent again)",
  ]);
});

test.each([
  ["another transaction", [...lostTransaction, ...transaction(132, 2)]],
  ["a later turn of a loop", [...lost(1, "INCR n"), ...asked(50, "GET n", "1"), ...asked(50, "INCR n", "2")]],
  ["the work of a new request", [...lost(1, "INCR n"), sent(50, "GET a-1/", "test"), ...asked(50, "INCR n", "2")]],
  ["a new process", [...lost(1, "INCR n"), entry(501, "a-1", "life", "starts again"), ...asked(501, "INCR n", "2")]],
  ...["SET k abc…", "SET k (9 bytes)", 'EVAL "moves a job"', "MSET a 1 b 2 c 3 d", "POST pay.example/charge"].map(
    (text) => [`${text}, which is not recorded whole,`, [...lost(1, text), ...asked(50, text, "200")]],
  ),
])("a timeline excerpt does not mark %s as 'sent again'", (_, entries) => {
  expect(shown(entries).join("\n")).not.toContain("sent again");
});

test.each([
  ["POST a-1/seat", "409"],
  ["BLPOP jobs 0", "[jobs 1]"],
])("a timeline excerpt shows the reply to the blocking call %s after the command that unblocked it", (text, reply) => {
  const request = [sent(100, text, "test"), answer(100, text, reply, "test")];
  expect(shown(request)).toEqual([`${text} → ${reply}`]);
  expect(shown([request[0], ...asked(100, "RPUSH jobs 1", "1"), request[1]])).toEqual([
    text,
    "RPUSH jobs 1 → 1",
    `← ${text} → ${reply}`,
  ]);
});

test("a timeline excerpt shows a non-blocking command and its reply on one line", () => {
  const entries = [sent(1, "GET n"), ...asked(1, "SET n 1", "OK", "b-1"), answer(1, "GET n", "nil")];
  expect(shown(entries)).toEqual(["GET n → nil", "SET n 1 → OK"]);
});

const on = (key, entries) => entries.map((one) => (one.kind === "command" ? { ...one, touches: [key] } : one));
const writes = (atMs) =>
  [..."abcdefghijklmnopqrst"].flatMap((key) => on(key, asked(atMs, `SET ${key} 1`, "OK", "b-1")));

test("a timeline excerpt traces the value that failed a check back through the keys that it was computed from", () => {
  const lines = shown([
    entry(1, "a-1", "fault", "was killed"),
    ...writes(2),
    ...on("sum", asked(3, "INCRBY sum 10", "40", "c-1")),
    ...writes(4),
    ...on("sum", asked(5, "GET sum", "40", "d-1")),
    ...on("total", asked(5, "SET total 40", "OK", "d-1")),
    ...writes(6),
    ...on("total", asked(7, "GET total", "40", "test")),
    violation,
  ]);
  expect(lines).toEqual(expect.arrayContaining(["INCRBY sum 10 → 40", "GET sum → 40", "SET total 40 → OK"]));
});

test("a timeline excerpt omits empty polls even if it has room for them", () => {
  const polls = [100, 200, 300].flatMap((atMs) => on("jobs", asked(atMs, "RPOP jobs", "nil")));
  expect(shown([...polls, ...asked(400, "RPOP jobs", "7"), violation])).toEqual(["RPOP jobs → 7", "✗ it counts once"]);
});

test("a timeline excerpt shows only the first poll of a key after a fault on that key", () => {
  const polls = [100, 200, 300, 400].flatMap((atMs) => on("jobs", asked(atMs, "RPOP jobs", "nil")));
  const killed = { ...entry(1, "a-1", "fault", "was killed"), touches: ["jobs"] };
  expect(shown([killed, ...polls, violation])).toEqual(["! was killed", "RPOP jobs → nil", "✗ it counts once"]);
});

test("a timeline excerpt omits events outside the violation's time span", () => {
  const [before, after] = [1, 500].map((atMs) => entry(atMs, "a-1", "life", "is told to end"));
  const entries = mergeRelatedTimelineEntries([before, ...asked(100, "INCR n", "2"), after, violation]);
  const excerpt = excerptOf(entries, { span: { fromMs: 50, untilMs: 499 } });
  expect(linesOf(excerpt)).toEqual(["INCR n → 2", "✗ it counts once"]);
  expect(excerpt.map(({ skipped }) => skipped)).toEqual([1, 1]);
});

test("a timeline excerpt shows a repeated error message only twice, and only the user's stack frames", () => {
  const complaints = [1, 2, 3, 4].map((n) => entry(n, "a-1", "output", `/orders/${n} failed: timeout`));
  const frames = ["/app/a.mjs:3:1", "/app/node_modules/pg/client.js:9:1", "node:internal/timers:483:21"].map((place) =>
    entry(5, "a-1", "output", `    at run (${place})`),
  );
  expect(shown([...complaints, ...frames])).toEqual([
    "» /orders/1 failed: timeout",
    "» /orders/2 failed: timeout",
    "»     at run (/app/a.mjs:3:1)",
  ]);
});

const terminated = (...between) =>
  mergeRelatedTimelineEntries([
    { ...entry(5, "a-1", "fault", "INCR n: got SIGTERM"), isWithCommand: true },
    ...between,
    { ...sent(between.at(-1).atMs, "INCR n"), fault: "got SIGTERM" },
  ]).map(({ text }) => text);

test("a timeline lists a fault before the process's reaction to it", () => {
  const reactions = [entry(5, "a-1", "output", "closing"), entry(5, "a-1", "life", "was ended by SIGTERM")];
  expect(terminated(...reactions)).toEqual(["INCR n", "closing", "was ended by SIGTERM"]);
});

test.each([
  ["a command of its process", sent(5, "GET n")],
  ["another process", entry(5, "b-1", "output", "read")],
  ["a later moment", entry(6, "a-1", "output", "waited")],
])("a timeline does not move the command that a fault hit ahead of an earlier event (%s)", (_, earlier) => {
  expect(terminated(earlier)).toEqual([earlier.text, "INCR n"]);
});

test("a scenario's timeline excerpt shows a slow reply on its request's line, unless another displayed step came in between", () => {
  const post = "POST mail.example/send";
  const request = (atMs, process) => ({ ...sent(atMs, post, process), touches: ["mail.example"] });
  const subjects = { harmed: ["mail.example"], written: [] };
  const replies = (...entries) =>
    excerptOf(mergeRelatedTimelineEntries(entries), { subjects }).map(({ reply }) => reply);
  const [first, second] = [answer(300, post, "200"), answer(900, post, "201", "a-2")];
  expect(replies(request(0, "a-1"), first, request(600, "a-2"), second)).toEqual(["200", "201"]);
  expect(replies(request(0, "a-1"), request(100, "a-2"), first, second)).toEqual([undefined, "201"]);
});
