import { expect, test } from "vitest";
import { groupFindingsByCause, listStderr } from "../../../reports/evidence/describe.ts";
import { command, execution, fault, worker } from "./hand-written.ts";
import { about } from "./rules/rule.ts";

const { found } = about(/ran out/, { lock: { renewal: "auto", tellsLoss: false } });
const renewsOnlyAtFirst = [
  execution({ worker: 1, acquire: [0, 10], release: [700, 710] }),
  command(5, "SET k1 t1 NX PX 1000", { worker: 1 }),
  command(300, "PEXPIRE k1 1000", { worker: 1 }),
  command(705, "DELEX k1 IFEQ t1", { worker: 1 }),
  execution({ worker: 1, job: "j2", acquire: [3_000, 3_010], release: [6_000, 6_010] }),
  command(3_005, "SET k1 t1 NX PX 1000", { worker: 1 }),
];
const reset = (target) => [
  fault(500, "inject", { name: "reset", target }),
  fault(650, "heal", { name: "reset", target }),
];

test("a lock that stopped renewing is not blamed on an earlier reset of its connection", () => {
  const { cause, fix } = found([renewsOnlyAtFirst, reset("client:1")])[0].diagnosis;
  expect([cause, fix]).toEqual([expect.stringMatching(/^The lock sent no renewal for/), undefined]);
});

test("a finding shows what its own worker had written to stderr", () => {
  const wrote = (atMs, number, line) => worker(atMs, "stderr", { worker: number, detail: { line } });
  const hangs = execution({ worker: 1, acquire: [0, 10], release: [100, 9_000] });
  const lines = [
    wrote(50, 1, "Traceback"),
    wrote(51, 2, "other"),
    wrote(52, 1, "  ConnectionError"),
    wrote(15_000, 1, "later"),
  ];
  const [cause] = groupFindingsByCause(about(/hang/).found([hangs, lines], { real: true }));
  expect(
    listStderr(cause)
      .slice(1)
      .map((line) => line.trim()),
  ).toEqual(["Traceback", "ConnectionError"]);
});
