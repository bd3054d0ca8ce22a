import { expect, test } from "vitest";
import type { HistoryEvent } from "../../../../../harness/contracts/history.ts";
import { indexRound } from "../../../../../harness/history/round-index.ts";
import { renewalOf } from "../../../../../harness/lock/checks/hold-commands.ts";
import { attempt, command, execution, keyspace, ready, runOf } from "./hand-written.ts";

const [HOLDER, OTHER] = [{ by: "127.0.0.1:1" }, { by: "127.0.0.1:2" }];

const renewalWith = (...events: HistoryEvent[]) => {
  const hold = [
    ready(0, 1, { renewal: "none" }),
    ...execution({ worker: 1, acquire: [0, 10, { token: "token-one" }], release: [900, 910] }),
    command(5, "SET k1 token-one NX PX 1000", HOLDER),
  ];
  return renewalOf(indexRound(runOf([...hold, ...events]).armRounds[0]!));
};

test("a lock that declares no renewal renews itself if its holder extends the key, on any connection", () => {
  expect(renewalWith()).toBe("none");
  expect(renewalWith(command(300, "PEXPIRE k1 1000", HOLDER))).toBe("auto");
  expect(renewalWith(command(300, "PEXPIRE k1 1000", OTHER))).toBe("auto");
});

test("the holder may renew while others ask for the key", () => {
  const asks = (worker: number) => attempt(worker, [200, 400], { job: "j2" });
  expect(renewalWith(...asks(2), command(300, "PEXPIRE k1 1000", HOLDER))).toBe("auto");
  const script = [
    command(300, "EVALSHA renew 1 k1 token-one", HOLDER),
    command(300, "PEXPIRE k1 1000", { by: "lua", scriptArgs: ["token-one"] }),
  ];
  expect(renewalWith(...asks(1), ...script)).toBe("auto");
});

test("a rival that extends the key of the holder does not renew it", () => {
  const extension = command(300, "PEXPIRE k1 1000", OTHER);
  expect(renewalWith(...attempt(2, [290, 310], { job: "j2" }), extension)).toBe("none");
  const later = [
    ...execution({ worker: 2, job: "j2", acquire: [2_000, 2_010, { token: "token-two" }] }),
    command(2_005, "SET k1 token-two NX PX 1000", OTHER),
  ];
  expect(renewalWith(extension, ...later)).toBe("none");
  const script = [command(300, "EVALSHA take 1 k1", OTHER), command(300, "PEXPIRE k1 1000", { by: "lua" })];
  expect(renewalWith(...script, ...later)).toBe("none");
  // The rival is another job of the same worker.
  expect(renewalWith(...attempt(1, [290, 310], { job: "j2" }), command(300, "PEXPIRE k1 1000", HOLDER))).toBe("none");
});

test("a command with the token of an expired key is a late renewal, unless a job that asks for the key sends it", () => {
  const renewalWithLate = (...events: HistoryEvent[]) => {
    const overdue = [
      ready(0, 1, { renewal: "none" }),
      ...execution({ worker: 1, acquire: [0, 10, { token: "token-one" }], release: [1_900, 1_910] }),
      command(5, "SET k1 token-one NX PX 1000", HOLDER),
      keyspace(1_010, "expired"),
      command(1_300, "EVALSHA script 1 k1 token-one", HOLDER),
    ];
    return renewalOf(indexRound(runOf([...overdue, ...events]).armRounds[0]!));
  };
  expect(renewalWithLate()).toBe("auto");
  expect(renewalWithLate(...attempt(2, [1_290, 1_310], { job: "j2" }))).toBe("auto");
  expect(renewalWithLate(...attempt(1, [1_290, 1_310], { job: "j2" }))).toBe("none");
});
