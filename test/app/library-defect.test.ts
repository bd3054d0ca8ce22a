import { expect, test } from "vitest";
import { detectStoppedPolling } from "../../harness/jobs/outages/listening.ts";
import { CALM, judgeStories, stuckUntil, trialOf } from "./judge-stories.ts";

const ONLINE = "PUBLISH /0.celeryev/worker.online";
const BEAT = "PUBLISH /0.celeryev/worker.heartbeat";

test.each([
  ["never asks for a job", [ONLINE, BEAT, BEAT, BEAT], ["not-listening"]],
  ["only waits for greetings", [ONLINE, "BRPOP a.reply.celery.pidbox", BEAT, BEAT], ["not-listening"]],
  ["asks late", [ONLINE, BEAT, BEAT, "BRPOP celery"], ["not-listening", "listening"]],
  ["is full of jobs that hang", [ONLINE, "BRPOP celery", BEAT, BEAT, BEAT], []],
  ["is blocked", [ONLINE, BEAT], []],
])(
  "a Celery worker is reported as not listening only if it sends heartbeats without polling for jobs (it %s)",
  (_, commands, expected) => {
    const noted: string[] = [];
    const note = detectStoppedPolling({
      now: () => 0,
      incarnationOf: () => 1,
      noteWorker: (_, name) => noted.push(name),
    });
    for (const command of commands) note(1, command.split(" "));
    expect(noted).toEqual(expected);
  },
);

const sign = (worker: number, connectedNs = 3e9) =>
  `7000 ${worker} is not-listening {"queue":"Celery","connectedNs":${connectedNs}}`;
const stuck = (story: string) =>
  `
    ${trialOf("redis-restart", "node:1")}
    ${stuckUntil("new workers", [1, 2])}
    ${story}`;
const both = `
  ${sign(1)}
  ${sign(2)}`;

test("a known Celery defect fails the run, and is listed after the findings in the user's code", () => {
  const crash = `
    ${trialOf("refuse", "node:1")}
    1500 1 is crashed {"code":1}`;
  const { classes, findings } = judgeStories([CALM, stuck(both), crash]);
  expect(classes).toEqual(["worker crashed", "library defect"]);
  expect(findings[1]?.message).toMatch(/known defect in Celery.*worker 1 and worker 2.*--without-mingle/);
  expect(judgeStories([CALM, stuck(both)]).status).toBe("failed");
});

test.each([
  ["no worker has the signs", ""],
  ["one stuck worker lacks them", sign(1)],
  [
    "one asks for jobs after all",
    `
      ${both}
      9000 2 is listening`,
  ],
  [
    "one did not connect again",
    `
      ${sign(1)}
      ${sign(2, 1)}`,
  ],
  [
    "a request is refused",
    `
      ${both}
      4000 0 offers 9`,
  ],
])("stuck workers are not blamed on the known Celery defect if %s", (_, story) => {
  expect(judgeStories([CALM, stuck(story)]).classes).toEqual(["stuck process"]);
});
