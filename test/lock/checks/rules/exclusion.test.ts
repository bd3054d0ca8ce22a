import { describe, expect, test } from "vitest";
import {
  attempt,
  blind,
  during,
  event,
  hold,
  keyspace,
  sample,
  script,
  sent,
  witnessed,
  worker,
} from "../hand-written.ts";
import { about, has, judge, row, rule } from "./rule.ts";

const excusing = { plan: { excusesLimits: true } };
const { said, found, story, cause } = about(/^exclusion/, excusing);
const [BROKEN, EXPIRED, LOST] = ["broken promise", "outlived lease: expired hold", "lost writes: broken assumption"];
const untraced = { nodes: [] };
const auto = { lock: { renewal: "auto" } };
const remote = (number, boundMs) => worker(0, "clock", { worker: number, detail: { boundNs: boundMs * 1e6 } });
const message = (events, setting?) => found(events, setting)[0]?.message;

describe("who counts as a holder", () => {
  const expired = hold(1, 100, 5_000);
  rule(
    "two lock holders with valid leases are reported even if a third holder's lease has expired",
    (atMs) => said([expired, hold(2, 2_000, 2_500), hold(3, atMs, 2_900)]),
    [2_499, `${BROKEN}, ${EXPIRED}`],
    [2_500, EXPIRED],
  );
  test("a mutual exclusion finding's message names only the holders with valid leases", () =>
    expect(message([expired, hold(2, 2_000, 2_500), hold(3, 2_400, 2_900)])).toMatch(
      /^worker 2 and worker 3 both held k1 for 100 ms/,
    ));
  const semaphore = (starts) => starts.map((atMs, at) => hold(at + 1, atMs, 2_900, untraced));
  rule(
    "a semaphore violates mutual exclusion with one more valid holder than it allows",
    (starts) => said(semaphore(starts), { lock: { holders: 2 } }),
    [[2_000, 2_100], ""],
    [[2_000, 2_100, 2_200], BROKEN],
    [[100, 2_100, 2_200], EXPIRED],
    [[100, 2_100, 2_200, 2_300], `${BROKEN}, ${EXPIRED}`],
  );
  test("among too many simultaneous holders, the one with the expired lease is named as the cause, even if it was not the first", () => {
    const events = [
      hold(1, 100, 2_900, { ...untraced, extend: [[1_900, 1_900]] }),
      hold(2, 200, 2_900, untraced),
      hold(3, 2_000, 2_900, untraced),
    ];
    expect(found(events, { lock: { holders: 2 } })).toMatchObject([
      {
        title: has("Too many workers"),
        message: "worker 1, worker 2 and worker 3 all held k1 for 900 ms: worker 2's lease had expired 800 ms earlier.",
      },
    ]);
  });
  rule(
    "a lock that is held for zero time cannot violate mutual exclusion",
    (toMs) => said([hold(1, 100, 600), hold(2, 200, toMs)]),
    [200, ""],
    [201, BROKEN],
  );
  rule(
    "two holders are tolerated if the first is told within 25 ms that its lock was lost",
    (lost) => said([hold(1, 100, 900, { lost }), hold(2, 200, 700)]),
    [225, ""],
    [226, BROKEN],
  );
  rule(
    "the time that a worker certainly held a lock is shortened at both ends by its clock error",
    (boundMs) => said([hold(1, 100, 600, untraced), hold(2, 550, 900, untraced), remote(1, boundMs)]),
    [50, ""],
    [49, BROKEN],
  );
  rule(
    "a lock that is held for less than the worker's clock error cannot prove a mutual exclusion violation",
    (boundMs) => said([hold(1, 100, 200, untraced), hold(2, 50, 900, untraced), remote(1, boundMs)]),
    [50, ""],
    [49, BROKEN],
  );
  rule(
    "the mutual exclusion check treats a lease as ending 1 ms early, and earlier still by the worker's clock error",
    ([atMs, boundMs]) => said([hold(1, 100, 1_500, untraced), hold(2, atMs, 1_700, untraced), remote(1, boundMs)]),
    [[1_099, 0], EXPIRED],
    [[1_098.9, 0], BROKEN],
    [[1_079, 20], EXPIRED],
    [[1_078.9, 20], BROKEN],
  );
  test("a mutual exclusion finding shows the longest period with two holders", () =>
    expect(found([hold(1, 100, 900), hold(2, 200, 210), hold(3, 300, 400), hold(4, 800, 850)])).toMatchObject([
      { count: 3, message: has("worker 3 both held k1 for 100 ms") },
    ]));
});

describe("when a worker stops counting as a lock holder", () => {
  const overlap = (...first) => message([first, hold(2, 200, 900, untraced)])?.match(/for (\d+) ms/)?.[1];
  const of = { worker: 1, incarnation: 1, job: "j1", key: "k1", execution: "j1/1@1.1" };
  const open = hold(1, 100, undefined, untraced);
  const killed = (atMs) => [during("worker-kill", "worker:1", atMs), worker(atMs + 50, "killed", { worker: 1 })];
  rule(
    "a worker stops counting as a lock holder at its release, lost-lock signal or kill, whichever comes first",
    ([release, lost, kill]) => overlap(hold(1, 100, release, { ...untraced, lost }), kill && killed(kill)),
    [[500], "300"],
    [[500, 400], "200"],
    [[400, 500], "200"],
    [[500, 50], "300"],
    [[500, undefined, 480], "280"],
    [[500, undefined, 520], "300"],
    [[undefined, undefined, 300], "100"],
  );
  rule(
    "a worker stops counting as a lock holder if it skips its job after acquiring",
    (atMs) => overlap(open, event([atMs, "skip", "info", of])),
    [300, "100"],
    [50, "700"],
  );
  rule(
    "a killed worker stops counting as a lock holder at its own kill fault, or else at its last event",
    (fault) =>
      overlap(
        open,
        worker(60, "started", { worker: 1 }),
        sample(250, 1, 1),
        fault,
        worker(600, "killed", { worker: 1 }),
      ),
    [during("worker-kill", "worker:1", 400), "200"],
    [during("worker-kill", "worker:3", 400), "50"],
    [during("worker-slow", "worker:1", 400), "50"],
    [during("worker-kill", "worker:1", 50), "50"],
    [during("worker-kill", "worker:1", 700), "50"],
  );
  rule(
    "if one job acquires a lock twice, each acquire is paired with its own release",
    (atMs) => said([hold(1, 100, 200, untraced), hold(1, 400, 500, untraced), hold(2, atMs, atMs + 50, untraced)]),
    [300, ""],
    [420, BROKEN],
  );
});

describe("the lease of a lock that does not renew itself", () => {
  const at = (first, setting?) => (atMs) => said([first, hold(2, atMs, 4_000, untraced)], setting);
  const waited = { asked: 100, written: 600, keeps: true };
  rule(
    "a non-renewing lock's lease begins when its key is written, after the wait",
    at(hold(1, 700, 3_000, waited)),
    [1_598, BROKEN],
    [1_599, EXPIRED],
  );
  rule(
    "on real servers, a non-renewing lock's lease is assumed to begin earlier, by twice the timestamp error of the command trace",
    at(hold(1, 700, 3_000, waited), { real: true }),
    [1_498, BROKEN],
    [1_499, EXPIRED],
  );
  rule(
    "a non-renewing lock's lease begins 20 ms before the grant in a simulation without a trace",
    at(hold(1, 700, 3_000, { ...waited, ...untraced })),
    [1_678, BROKEN],
    [1_679, EXPIRED],
  );
  rule(
    "a non-renewing lock's lease begins at the acquire call on real servers without a trace",
    at(hold(1, 700, 3_000, { ...waited, ...untraced }), { real: true }),
    [1_098, BROKEN],
    [1_099, EXPIRED],
  );
  rule(
    "a non-renewing lock's lease begins at the acquire call if a fault hit it and there is no trace",
    (fromMs) => at([hold(1, 700, 3_000, { ...waited, ...untraced }), during("latency", "node:1", fromMs, 800)])(1_200),
    [699, EXPIRED],
    [700, BROKEN],
  );
  rule(
    "after a fault, a non-renewing lock's lease lasts no longer than its Redis key",
    at([hold(1, 700, 3_000, { ...waited, ttlMs: 800 }), during("latency", "node:1", 200, 300)]),
    [1_398, BROKEN],
    [1_399, EXPIRED],
  );
  rule(
    "a non-renewing lock's lease is the shorter of its own and the requested TTL, unless it declares that it uses the requested one",
    ([lock, ttlMs, atMs]) => at(hold(1, 100, 3_000, { ttlMs }), { lock })(atMs),
    [[{ lease: "own" }, 500, 598], BROKEN],
    [[{ lease: "own" }, 500, 599], EXPIRED],
    [[{}, 500, 599], BROKEN],
    [[{ lease: "own", keepsTtl: true }, 500, 599], BROKEN],
    [[{ lease: "own" }, 2_000, 1_099], EXPIRED],
  );
  rule(
    "an extend call lengthens a lease only from the moment that it returns",
    (endMs) => at(hold(1, 100, 3_000, { ...untraced, extend: [[900, endMs]] }))(1_500),
    [1_500, BROKEN],
    [1_501, EXPIRED],
  );
  rule(
    "two holders after an acquire returned an expired lease are tolerated for a single-server lock, but not for a quorum lock",
    (nodes) =>
      said([hold(1, 1_200, 1_500, { asked: 100, nodes }), hold(2, 1_150, 1_400, { nodes })], {
        lock: { nodes: nodes.length },
      }),
    [[1], EXPIRED],
    [[1, 2, 3], "expired hold"],
  );
});

describe("the lease of a lock that renews itself", () => {
  const overdue = [hold(1, 100, 3_000), hold(2, 1_500, 2_000)];
  const stop = (fromMs, toMs, target = "worker:1") => during("worker-stop", target, fromMs, toMs);
  rule(
    "a self-renewing lock's lease counts as expired during a pause of its holder, and for 100 ms afterwards",
    ([fault, lock]) => said([overdue, fault], { lock: { renewal: "auto", ...lock } }),
    [[stop(100, 1_600)], EXPIRED],
    [[stop(99, 1_600)], BROKEN],
    [[stop(200, 1_400)], EXPIRED],
    [[stop(200, 1_399)], BROKEN],
    [[stop(200, 1_600, "worker:3")], BROKEN],
    [[stop(200, 1_600), { lease: "connection" }], BROKEN],
  );
  const silent = { lock: { renewal: "auto", tellsLoss: false } };
  const pause = (fromMs, toMs) => during("redis-pause", "node:1", fromMs, toMs);
  rule(
    "a self-renewing lock may silently lose its lease to a server fault only if it has no way to notify its job",
    ([setting, grant]) => said([hold(1, 100, 3_000, { grant }), hold(2, 1_500, 2_000), pause(200, 1_200)], setting),
    [[silent], EXPIRED],
    [[auto], BROKEN],
    [[silent, { detail: { watchesLease: true } }], BROKEN],
  );
  rule(
    "a self-renewing lock is excused for losing its lease only by an outage that leaves it at most 60% of the TTL in which to renew",
    (fault) => said([overdue, fault], silent),
    [pause(200, 500), EXPIRED],
    [pause(200, 499), BROKEN],
    [pause(1_099, 1_200), EXPIRED],
    [pause(1_100, 1_200), BROKEN],
    [during("latency", "node:1", 200, 1_200), BROKEN],
    [during("partition", "worker:1", 50, 101), EXPIRED],
    [during("partition", "worker:1", 50, 100), BROKEN],
    [during("partition", "worker:3", 200, 1_200), BROKEN],
    [during("redis-kill", "node:1", 200, 300, { effects: { server: "gone" } }), EXPIRED],
    [during("error-reply", "node:1", 200, 1_200, { effects: { link: "interrupted", hitsOneCommand: true } }), BROKEN],
  );
  rule(
    "on real servers, a fault can explain a lost lease even if it ended up to 50 ms before the last renewal",
    (toMs) => said([overdue, during("partition", "worker:1", 10, toMs)], { ...silent, real: true }),
    [51, EXPIRED],
    [50, BROKEN],
  );
  rule(
    "a Redis pause does not explain two simultaneous holders if the first one's key was deleted",
    (ending) => said([overdue, pause(200, 1_200), ending], silent),
    [[sent(3, 300, "DEL k1")], BROKEN],
    [[blind(400, 100)], EXPIRED],
  );
  rule(
    "without a command trace, any outage between the acquire and the second holder can explain a lost lease",
    (fault) => said([hold(1, 100, 3_000, { ...untraced, asked: 50 }), hold(2, 1_500, 2_000, untraced), fault], silent),
    [pause(10, 51), EXPIRED],
    [pause(10, 50), BROKEN],
    [pause(1_499, 1_600), EXPIRED],
    [pause(1_501, 1_600), BROKEN],
  );

  const starved = (events, setting = {}) => row("mutual exclusion", events, { ...auto, real: true, ...setting });
  const BUSY = has("not tested: The machine was too busy");
  const short = [hold(1, 100, 1_400), hold(2, 1_200, 2_000)];
  rule(
    "two simultaneous holders are inconclusive if the first was starved of CPU from its key's expiry until it stopped holding the lock",
    (waitMs) => starved([short, sample(1_500, 1, waitMs)]),
    [
      300,
      "not tested: The machine was too busy: worker 1 and worker 2 both held k1 for 200 ms, and worker 1 had to wait up to 300 ms for a CPU when its lock was due for renewal.",
    ],
    [299, "violated"],
  );
  rule(
    "two simultaneous holders are inconclusive if the first was starved of CPU from its key's expiry until its next renewal",
    (waitMs) => starved([overdue, sent(1, 500, "GET k1"), sent(1, 1_300, "GET k1"), sample(1_500, 1, waitMs)]),
    [200, BUSY],
    [199, "violated"],
  );
  rule(
    "CPU starvation explains two simultaneous holders only if it hit the first holder around its missed renewal",
    ([atMs, number]) => starved([short, sample(atMs, number, 900)]),
    [[100, 1], BUSY],
    [[99, 1], "violated"],
    [[2_600, 1], BUSY],
    [[2_601, 1], "violated"],
    [[1_500, 2], "violated"],
  );
  rule(
    "CPU starvation explains two simultaneous holders only for a self-renewing lock on real processes",
    (setting) => starved([short, sample(1_500, 1, 900)], setting),
    [{}, BUSY],
    [{ real: false }, "violated"],
    [{ lock: {} }, "violated"],
  );
  rule(
    "CPU starvation explains two simultaneous holders only if the first one's key had already expired",
    ([atMs, more]) => starved([hold(1, 100, 1_400), hold(2, atMs, 2_000, untraced), sample(1_500, 1, 1_900), more]),
    [[1_050], BUSY],
    [[1_049], "violated"],
    [[1_200, sent(3, 900, "DEL k1")], "violated"],
  );
});

describe("a lock key that Redis lost", () => {
  const strict = (events, lock = {}) => said(events, { plan: {}, lock });
  const flush = (atMs, node = 1) => during("redis-flush", `node:${node}`, atMs);
  rule(
    "Redis data loss explains two simultaneous holders if it occurs between the first acquire's call and the second one's return",
    (atMs) => strict([hold(1, 150, 600, { asked: 100 }), hold(2, 300, 700), flush(atMs)]),
    [99, BROKEN],
    [100, "broken assumption"],
    [300, "broken assumption"],
    [301, BROKEN],
  );
  rule(
    "Redis data loss explains two simultaneous holders even if it precedes the acquire call by the worker's clock error",
    (atMs) => strict([hold(1, 100, 600), hold(2, 300, 700), remote(1, 20), flush(atMs)]),
    [79, BROKEN],
    [80, "broken assumption"],
  );
  rule(
    "Redis data loss explains two simultaneous holders even without an injected fault",
    (loss) => message([hold(1, 100, 600), hold(2, 300, 700), loss]),
    [[keyspace(300, "evicted")], has("an eviction had happened")],
    [[sent(3, 200, "FLUSHALL")], has("a flush had happened")],
    [[keyspace(301, "evicted")], has("their leases had not expired")],
  );
  rule(
    "data loss on one of three servers explains two simultaneous holders only if the second majority needed that server",
    ([first, second, node]) =>
      strict(
        [
          hold(1, 100, 600, { nodes: first }),
          hold(2, 300, 700, { nodes: second }),
          flush(200, node),
          sent(9, 200, "FLUSHALL", { node, by: "fault" }),
        ],
        { nodes: 3 },
      ),
    [[[1, 2], [2, 3], 2], "broken assumption"],
    [[[1, 2], [2, 3], 3], BROKEN],
    [[[1, 2], [3], 1], "broken assumption"],
    [[[1], [2, 3], 3], "broken assumption"],
  );
  test("two simultaneous lock holders after a Redis flush are reported as not guaranteed", () =>
    expect(said([hold(1, 100, 600), hold(2, 300, 700), flush(200)])).toBe(LOST));
});

describe("the cause of two concurrent lock holders", () => {
  const two = [hold(1, 100, 600), hold(2, 300, 700)];
  rule(
    "two simultaneous holders are diagnosed as an early release only if the first deleted its own key",
    (change) => [said([two, change]), message([two, change])?.split(": ")[1]],
    [
      [sent(1, 200, "DEL k1")],
      ["released early", "worker 1 had deleted its own key with DEL k1 while its job was running."],
    ],
    [[sent(3, 200, "DEL k1")], [BROKEN, "DEL k1 from worker 3 had deleted worker 1's key."]],
    [[sent(0, 200, "DEL k1", { by: "fault" })], [BROKEN, "DEL k1 had deleted worker 1's key."]],
    [[sent(1, 200, "SET k1 x PX 50")], [BROKEN, has("from worker 1 had replaced")]],
    [
      [sent(3, 150, "PEXPIRE k1 50")],
      [BROKEN, "worker 1's key had expired 50 ms after PEXPIRE k1 50, and worker 1 did not know."],
    ],
    [[blind(250, 50)], [BROKEN, "their leases had not expired."]],
  );
  rule(
    "a deleted key explains two simultaneous holders if it was traced before the second acquire returned, or 50 ms later on real servers",
    ([atMs, real]) => said([two, sent(1, atMs, "DEL k1")], { real }),
    [[300, false], "released early"],
    [[301, false], BROKEN],
    [[350, true], "released early"],
    [[351, true], BROKEN],
  );
  rule(
    "two simultaneous holders are not diagnosed as an early release or a shared token because the first releases soon after the second's grant",
    ([number, releaseMs]) =>
      said([hold(1, 100, releaseMs), hold(number, 300, 700, { ...untraced, job: "j2" })], { real: true }),
    [[2, 305], BROKEN],
    [[2, 340], BROKEN],
    [[2, 800], BROKEN],
    [[1, 305], BROKEN],
    [[1, 340], BROKEN],
  );
  const again = (...commands) =>
    said([hold(1, 100, 600), hold(1, 310, 700, { ...untraced, job: "j2", asked: 300 }), commands]);
  rule(
    "two jobs that hold a lock together are diagnosed as sharing an owner token if the second acquire sent the first one's value",
    ([number, atMs, value]) => again(sent(number, atMs, `SET k1 ${value} NX PX 1000`), sent(number, atMs, "GET k1")),
    [[1, 300, "t1"], "same holder"],
    [[1, 310, "t1"], "same holder"],
    [[1, 299, "t1"], BROKEN],
    [[1, 311, "t1"], BROKEN],
    [[1, 305, "t2"], BROKEN],
    [[2, 305, "t1"], BROKEN],
  );
  rule(
    "a job that wrote a key of its own is not diagnosed as sharing the first job's token",
    (more) => again(sent(1, 300, "SET k1 t1 NX PX 1000"), sent(1, 300, "GET k1"), ...more),
    [[], "same holder"],
    [[sent(1, 305, "SET k1 t9 PX 1000"), sent(1, 306, "DEL k1")], BROKEN],
  );
  rule(
    "two simultaneous holders with the same token are diagnosed as a per-process token only if they are in the same worker",
    (number) =>
      said([hold(1, 100, 600), hold(number, 300, 700, { job: "j2", value: "t1" }), sent(number, 300, "GET k1")]),
    [1, "same holder"],
    [2, BROKEN],
  );

  const CLOCK = "worker's clock";
  const clock = (number, fromMs, toMs?, more?) => during("worker-clock", `worker:${number}`, fromMs, toMs, more);
  const TIME = "1700000001100";
  const byTime = (fault, { value = TIME, taker = 2, argument = "1700000009000" } = {}) =>
    said([
      hold(1, 100, 600, { value }),
      hold(2, 300, 700, untraced),
      script(taker, 300, argument, "GET k1", "SET k1 x PX 1000"),
      fault,
    ]);
  rule(
    "if a lock's key stores a timestamp, two holders are blamed on either one's clock only while that clock was wrong",
    (fault) => byTime(fault),
    [clock(1, 50, 101), CLOCK],
    [clock(1, 50, 100), BROKEN],
    [clock(2, 299, 400), CLOCK],
    [clock(2, 300, 400), BROKEN],
    [clock(3, 50, 400), BROKEN],
    [clock(2, 50), CLOCK],
    [clock(2, 301), BROKEN],
    [during("worker-slow", "worker:2", 50, 400), BROKEN],
  );
  rule(
    "a lock key's value counts as a timestamp if it has 10 or 13 digits, and is not used as its writer's token",
    (how) => byTime(clock(1, 50, 400), how),
    [{ value: "a:1700000001" }, CLOCK],
    [{ value: "170000000110" }, BROKEN],
    [{ value: "t1" }, BROKEN],
    [{ argument: "x" }, CLOCK],
    [{ argument: TIME }, CLOCK],
    [{ taker: 1 }, CLOCK],
    [{ taker: 1, argument: TIME }, BROKEN],
  );
  const promised = hold(1, 200, 3_000, { ...untraced, asked: 100, grant: { wallMs: 0, validUntilMs: 5_000 } });
  rule(
    "two holders are blamed on the clock if a jump during the acquire call made the lock report an expiry time beyond its TTL",
    ([fault, atMs = 1_100, setting]) => said([promised, hold(2, atMs, 2_000, untraced), fault], setting),
    [[clock(1, 100, 900)], CLOCK],
    [[clock(1, 200, 900)], CLOCK],
    [[clock(1, 201, 900)], BROKEN],
    [[clock(1, 99, 900)], BROKEN],
    [[clock(1, 50, 150)], CLOCK],
    [[clock(1, 150, 900), 1_099], BROKEN],
    [[clock(1, 150, 900), 1_100, auto], BROKEN],
    [[clock(1, 50, 900, { effects: { clock: { of: "worker", speed: 2 } } })], CLOCK],
  );
  const stepped = (...faults) => [hold(1, 100, 3_000), hold(2, 1_500, 2_000), faults];
  rule(
    "two holders after a lock stopped renewing are blamed on a clock jump if nothing else explains the missing renewals",
    (faults) => said(stepped(faults), auto),
    [clock(1, 1_100), CLOCK],
    [clock(1, 1_101), BROKEN],
    [[clock(1, 500), sent(1, 800, "SET k1 t1 XX KEEPTTL")], BROKEN],
    [clock(1, 99), BROKEN],
    [[clock(1, 500), during("partition", "worker:1", 600, 700)], BROKEN],
    [[clock(1, 500), during("partition", "worker:3", 600, 700)], CLOCK],
  );
  test("a clock jump before missed renewals is reported as an observation", () =>
    expect(cause(stepped(clock(1, 500)), auto)).toMatch(/^observed: .* wall clock/));
  test("the messages and timelines reported for two simultaneous lock holders match the snapshot", () => {
    expect(
      [
        story([hold(1, 100, 1_500), hold(2, 1_200, 1_700)]),
        story([hold(1, 1_200, 1_500, { asked: 100 }), hold(2, 1_150, 1_400)], auto),
        story(stepped(during("worker-stop", "worker:1", 200, 1_600)), auto),
        story([two, during("redis-flush", "node:1", 200)]),
        story([two, sent(1, 200, "DEL k1")]),
        story([two, sent(3, 150, "PEXPIRE k1 50")]),
        story([hold(1, 100, 600), hold(1, 300, 700, { job: "j2", value: "t1" }), sent(1, 300, "GET k1")]),
        story([
          hold(1, 100, 600, { value: TIME }),
          hold(2, 300, 700),
          script(2, 290, "1700000009000", "GET k1", "DEL k1"),
          clock(2, 50),
        ]),
        story([promised, hold(2, 1_100, 2_000, untraced), clock(1, 150)]),
        story(stepped(clock(1, 500)), auto),
      ].join("\n\n"),
    ).toMatchSnapshot();
  });
});

describe("a late write", () => {
  const late = about(/^late effects/, excusing);
  const [PROMISE, STOP] = ["outlived lease: after the promise", "outlived lease: after a long stop"];
  const writes = (atMs, more = {}) => hold(1, 100, 5_000, { effect: [atMs, atMs + 1], ...more });
  rule(
    "a job's write after its lock signaled a loss is never tolerated",
    (lost) => late.said([writes(500, { lost })]),
    [499, "after a lost signal"],
    [500, ""],
    [100, "after a lost signal"],
    [99, ""],
  );
  rule(
    "a job's write is reported if its worker paused for more than a TTL between the acquire and the write",
    ([fromMs, toMs, boundMs = 0]) =>
      late.said([writes(2_000), during("worker-stop", "worker:1", fromMs, toMs), remote(1, boundMs)], auto),
    [[200, 1_200], ""],
    [[200, 1_201], STOP],
    [[50, 1_100], ""],
    [[1_000, 3_000], ""],
    [[999, 3_000], STOP],
    [[200, 1_220, 20], ""],
  );
  rule(
    "a job's write is reported once its lock's key has expired, with 50 ms of tolerance on real servers",
    ([atMs, real]) => late.said([writes(atMs)], { real }),
    [[1_099, false], ""],
    [[1_100, false], PROMISE],
    [[1_149, true], ""],
    [[1_150, true], PROMISE],
  );
  rule(
    "a job's write after the lock's validUntil is reported, even if the key still exists",
    (atMs) => late.said([writes(atMs, { grant: { wallMs: 0, validUntilMs: 500 } })]),
    [599, ""],
    [600, PROMISE],
  );
  rule(
    "a job's write after the lock's validUntil is not reported if validUntil precedes the acquire call, which indicates a clock jump",
    (validUntilMs) => late.said([writes(500, { asked: 50, grant: { wallMs: 100, validUntilMs } })]),
    [49, ""],
    [50, PROMISE],
  );
  rule(
    "without a command trace, a write after the TTL is not reported if the lock may have chosen its own TTL, or waited inside withLock",
    ([lock, atMs]) => late.said([writes(atMs, { ...untraced, asked: 0 })], { lock, real: true }),
    [[{}, 1_000], PROMISE],
    [[{ lease: "own" }, 3_000], ""],
    [[{ tellsLoss: false }, 1_099], ""],
    [[{ tellsLoss: false }, 1_100], PROMISE],
  );
  rule(
    "a write after the TTL is reported only if it took effect, and nothing renews the lease",
    ([more, lock]) => late.said([writes(2_000), more], { lock }),
    [[], PROMISE],
    [[witnessed(2_001, "j1/1@1.1", { outcome: "fenced" })], ""],
    [[false, auto.lock], ""],
    [[false, { lease: "connection" }], ""],
  );
  rule(
    "a write after an acquire returned an expired lease is tolerated for a single-server lock, but not for a quorum lock",
    (nodes) =>
      late.said([hold(1, 1_200, 1_500, { asked: 100, nodes, effect: [1_300, 1_301] })], {
        lock: { nodes: nodes.length },
      }),
    [[1], PROMISE],
    [[1, 2, 3], "after the promise"],
  );
  test("the messages and timelines reported for writes after a lease has ended match the snapshot", () => {
    expect(
      [[writes(500, { lost: 400 })], [writes(2_000), during("worker-stop", "worker:1", 200, 1_500)], [writes(1_300)]]
        .map((events) => late.story(events))
        .join("\n\n"),
    ).toMatchSnapshot();
  });
});

describe("the mutual exclusion property", () => {
  const faulty = { rounds: [{ round: 1, order: [], arrivals: [], faults: [{ name: "worker-stop" }] }] };
  const NOBODY = "left out: no two workers requested the same lock";
  rule(
    "the mutual exclusion property counts as tested once for each job that requested a lock which another job had held",
    (more) => row("mutual exclusion", [hold(1, 100, 200), more]),
    [[], NOBODY],
    [attempt(2, [150, 160]), 1],
    [[attempt(2, [150, 160]), hold(3, 300, 400)], 2],
    [attempt(2, [150, 160], { key: "k2" }), NOBODY],
    [[event([150, "deliver", "ok", { worker: 2, key: "k1", execution: "j2/1@2.1" }])], NOBODY],
  );
  rule(
    "the mutual exclusion property is not tested if the faults caused no contention",
    ([events, plan]) => row("mutual exclusion", events, { plan }),
    [[hold(1, 100, 200), faulty], has("not tested: No two workers competed")],
    [[[], faulty], "not tested: The lock was never granted."],
    [[hold(1, 100, 200), { ...faulty, load: { kind: "max" } }], NOBODY],
  );
  test("the mutual exclusion check is not inconclusive if no two workers held the lock together", () =>
    expect(judge([hold(1, 100, 200), hold(2, 200, 300)]).doubts).toEqual([]));
});

rule(
  "validUntil is used only if the worker's wall-clock time was recorded too",
  (grant) => said([hold(1, 100, 3_000, { ...untraced, grant }), hold(2, 1_500, 2_000, untraced)]),
  [{ wallMs: 0, validUntilMs: 5_000 }, BROKEN],
  [{ wallMs: 0 }, EXPIRED],
  [{ validUntilMs: 5_000 }, EXPIRED],
);

test("if a lock admits two holders and sends no Redis command, the advice is to take a key before each job", () =>
  expect(
    story(
      [1, 2].map((number) => hold(number, 100 * number, 500, { nodes: [] })),
      { plan: { trace: true } },
    ),
  ).toContain("Take a key before each job"));
