// @module-tag gate

import { expect, test } from "vitest";
import { commandHasFlag } from "../../../harness/simulation/redis/commands/command.ts";
import { COMMANDS } from "../../../harness/simulation/redis/commands/table.ts";
import { ownerScript } from "../../../harness/simulation/redis/lua.ts";
import { RedisModel, type RedisModelOptions } from "../../../harness/simulation/redis/model.ts";
import { commandsOfServer, compareModel, serverKind } from "../../fixtures/simulation/compare-model.ts";
import { createDraw } from "../../fixtures/simulation/random-commands.ts";
import { hasRedis } from "../../needs-redis.ts";

interface Task {
  atMs: number;
  run: () => void;
}

/** Starts a simulated Redis with a manual clock, and clients that send commands as text. */
function start(options: Partial<RedisModelOptions> = {}) {
  let nowMs = 1_000;
  const tasks = new Set<Task>();
  const heard: string[] = [];
  const model = new RedisModel({
    nowMs: () => nowMs,
    schedule(atMs, run) {
      const task = { atMs, run };
      tasks.add(task);
      return () => tasks.delete(task);
    },
    remembers: true,
    onCommand: ({ client, words }) => heard.push(`${client} ${words[0]}`),
    ...options,
  });

  function connect() {
    let got = "";
    let isClosed = false;
    const connection = model.connect(
      (bytes) => {
        got += bytes.toString("latin1");
      },
      () => {
        isClosed = true;
      },
    );
    /** Sends a command, and returns all replies received since the previous call. */
    const send = (command = "") => {
      const words = command.match(/"[^"]*"|\S+/g)?.map((word) => word.replaceAll('"', "")) ?? [];
      const bytes = words.map((word) => `$${word.length}\r\n${word}\r\n`).join("");
      if (words.length > 0) connection.receive(Buffer.from(`*${words.length}\r\n${bytes}`));
      const lines = got.split("\r\n").slice(0, -1).join(" ");
      got = "";
      return lines;
    };
    return { send, isClosed: () => isClosed };
  }

  return {
    model,
    connect,
    heard,
    pass(ms: number) {
      nowMs += ms;
      for (const task of tasks) {
        if (task.atMs > nowMs) continue;
        tasks.delete(task);
        task.run();
      }
    },
  };
}

test("simulated Redis refuses SET NX on a key until its PX expiry has passed", () => {
  const { connect, pass } = start();
  const { send } = connect();
  expect(send("SET lock a PX 100 NX")).toBe("+OK");
  pass(100);
  expect(send("SET lock b PX 100 NX")).toBe("$-1");
  pass(1);
  expect(send("SET lock b PX 100 NX")).toBe("+OK");
});

test.runIf(hasRedis)(
  "simulated Redis gives the same replies as real Redis to random commands and scripts",
  async ({ skip }) => {
    skip((await serverKind()) === undefined, "the model is not compared with this version of Redis");
    await expect(compareModel({ seed: 1, commands: 15_000 })).resolves.toEqual([]);
  },
);

test("simulated Redis's fast path for common lock scripts behaves like its Lua interpreter", () => {
  const ifOwner = (act: string, otherwise = "else return 0 ") =>
    `if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call(${act}) ${otherwise}end`;
  const scripts = [
    ifOwner("'del',KEYS[1]"),
    ifOwner("'DEL', KEYS[1]", ""),
    ifOwner("'pexpire', KEYS[1], ARGV[2]"),
    ifOwner("'PEXPIRE',KEYS[1],ARGV[2]", ""),
  ];
  const states = ["DEL k", "SET k mine PX 50", "SET k theirs", "RPUSH k mine"];
  const calls = ["1 k mine 100", "1 k mine 0", "1 k mine soon", "1 k mine", "1 k", "0 mine 100", "2 k mine 100"];
  const effects = (script: string) => {
    const { connect, heard } = start();
    const { send } = connect();
    return states.flatMap((state) =>
      calls.map((call) => {
        send("DEL k");
        send(state);
        const reply = send(`EVAL "${script}" ${call}`).replace(/[0-9a-f]{40}/, "(hash)");
        return [state, call, reply, send("PTTL k"), heard.splice(0).join()];
      }),
    );
  };
  // A trailing comment defeats the fast path, so that the script runs in the interpreter.
  for (const script of scripts) {
    expect(ownerScript(script)).toBeDefined();
    expect(ownerScript(`${script} --`)).toBeUndefined();
    expect(effects(script)).toEqual(effects(`${script} --`));
  }
});

test("simulated Redis answers TIME from its virtual clock", () => {
  const { connect, pass } = start();
  pass(234);
  expect(connect().send("TIME")).toBe("*2 $1 1 $6 234000");
});

test("a blocking read on simulated Redis returns the first new entry, or nil at its timeout", () => {
  const { connect, pass } = start();
  const reader = connect();
  const writer = connect();
  writer.send("XGROUP CREATE jobs workers 0 MKSTREAM");
  expect(reader.send("XREADGROUP GROUP workers me BLOCK 1000 STREAMS jobs >")).toBe("");
  expect(writer.send("XADD jobs 5-1 job one")).toBe("$3 5-1");
  expect(reader.send()).toBe("*1 *2 $4 jobs *1 *2 $3 5-1 *2 $3 job $3 one");
  expect(reader.send("BLPOP list 0.5")).toBe("");
  pass(499);
  expect(reader.send()).toBe("");
  pass(1);
  expect(reader.send()).toBe("*-1");
});

test("simulated Redis rejects CLIENT MAINT_NOTIFICATIONS as an unknown subcommand, as Redis 7.0 does", () => {
  const { send } = start().connect();
  expect(send("CLIENT MAINT_NOTIFICATIONS ON")).toBe("-ERR unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP.");
});

test("simulated Redis gives a pushed item to the first of two clients blocked in BRPOP", () => {
  const { connect } = start();
  const [first, second, writer] = [connect(), connect(), connect()];
  first.send("BRPOP list 0");
  second.send("BRPOP list 0");
  writer.send("LPUSH list a");
  expect(first.send()).toBe("*2 $4 list $1 a");
  expect(second.send()).toBe("");
  writer.send("LPUSH list b");
  expect(second.send()).toBe("*2 $4 list $1 b");
});

test("simulated Redis delivers PUBLISH to channel and pattern subscribers, even from a script", () => {
  const { connect } = start();
  const [listener, other, writer] = [connect(), connect(), connect()];
  expect(listener.send("SUBSCRIBE released")).toBe("*3 $9 subscribe $8 released :1");
  expect(other.send("PSUBSCRIBE rel*")).toBe("*3 $10 psubscribe $4 rel* :1");
  expect(writer.send("PUBLISH released k1")).toBe(":2");
  expect(listener.send()).toBe("*3 $7 message $8 released $2 k1");
  expect(other.send()).toBe("*4 $8 pmessage $4 rel* $8 released $2 k1");
  expect(writer.send(`EVAL "return redis.call('publish','released','k2')" 0`)).toBe(":2");
  expect(listener.send("GET k")).toContain("only (P|S)SUBSCRIBE");
});

test("simulated Redis aborts EXEC if a watched key has changed or expired", () => {
  const { connect, pass } = start();
  const [holder, other] = [connect(), connect()];
  other.send("SET lock a PX 10");
  holder.send("WATCH lock");
  pass(11);
  holder.send("MULTI");
  holder.send("DEL lock");
  expect(holder.send("EXEC")).toBe("*-1");
  holder.send("WATCH lock");
  other.send("SET lock b");
  holder.send("MULTI");
  holder.send("DEL lock");
  expect(holder.send("EXEC")).toBe("*-1");
  expect(other.send("GET lock")).toBe("$1 b");
});

test("simulated Redis does not abort EXEC when only a watched stream's consumer groups change", () => {
  const { send } = start().connect();
  send("XADD jobs 1-1 job one");
  send("XGROUP CREATE jobs workers 0");
  send("XGROUP CREATE jobs others 0");
  send("WATCH jobs");
  send("XREADGROUP GROUP workers me STREAMS jobs >");
  send("XGROUP DESTROY jobs others");
  send("MULTI");
  send("XLEN jobs");
  expect(send("EXEC")).toBe("*1 :1");
});

test("rereading a pending stream entry in simulated Redis raises its delivery count and resets its idle time", () => {
  const { connect, pass } = start();
  const { send } = connect();
  send("XADD jobs 1-1 job one");
  send("XGROUP CREATE jobs workers 0");
  send("XREADGROUP GROUP workers me STREAMS jobs >");
  pass(100);
  expect(send("XPENDING jobs workers - + 5")).toBe("*1 *4 $3 1-1 $2 me :100 :1");
  send("XREADGROUP GROUP workers me STREAMS jobs 0");
  expect(send("XPENDING jobs workers - + 5")).toBe("*1 *4 $3 1-1 $2 me :0 :2");
  expect(send("XAUTOCLAIM jobs workers you 50 - JUSTID")).toBe("*3 $3 0-0 *0 *0");
});

test("simulated Redis does not report rejected commands to monitors", () => {
  const { model, connect, heard } = start();
  const { send } = connect();
  model.refusal = (name) => (name === "set" ? "OOM command not allowed when used memory > 'maxmemory'." : undefined);
  expect(send("SET lock a")).toContain("-OOM");
  expect(send(`EVAL "redis.call('get','lock') return redis.call('set','lock','a')" 0`)).toContain("-OOM");
  expect(heard).toEqual(["client:1 EVAL", "lua get"]);
});

test("a script that has already written may keep writing when simulated Redis is out of memory, as in Redis 7.0", () => {
  const { model, connect } = start();
  const { send } = connect();
  send("SET old a");
  model.refusal = (name) => (name === "set" ? "OOM command not allowed when used memory > 'maxmemory'." : undefined);
  expect(send(`EVAL "redis.call('del','old') return redis.call('set','new','a')" 0`)).toBe("+OK");
  expect(send(`EVAL "return redis.call('set','new','b')" 0`)).toContain("-OOM");
  expect(send("GET new")).toBe("$1 a");
  model.refusal = (name) => (name === "xgroup create" ? "OOM" : undefined);
  expect(send("XGROUP CREATE stream g 0 MKSTREAM")).toBe("-OOM");
});

test("simulated Redis allows SUBSCRIBE when it is out of memory, as Redis 7.0 does", () => {
  const needsMemory = (name: string) => commandHasFlag(name, "denyoom");
  expect(["subscribe", "psubscribe", "get", "del"].filter(needsMemory)).toEqual([]);
  expect(["set", "eval", "xadd"].filter(needsMemory)).toEqual(["set", "xadd"]);
});

test("simulated Redis discards a transaction that contains a rejected command, as Redis 7.0 does", () => {
  const { model, connect } = start();
  const { send } = connect();
  const oom = "OOM command not allowed when used memory > 'maxmemory'.";
  const isFull = { refusal: (name: string, isQueued = false) => (isQueued || name === "set" ? oom : undefined) };
  send("SET lock a");
  Object.assign(model, isFull);
  send("MULTI");
  expect(send("GET lock")).toBe(`-${oom}`);
  expect(send("EXEC")).toBe("-EXECABORT Transaction discarded because of previous errors.");
  model.refusal = () => undefined;
  send("MULTI");
  expect(send("SET lock b")).toBe("+QUEUED");
  Object.assign(model, isFull);
  expect(send("EXEC")).toBe(`-EXECABORT Transaction discarded because of: ${oom}`);
  expect(send("GET lock")).toBe("$1 a");
});

test("restarting simulated Redis closes its connections, and can lose recent writes or all keys", () => {
  const { model, connect, pass } = start();
  const client = connect();
  client.send("SET old a");
  pass(10);
  client.send("SET old b");
  client.send("SET new c");
  model.crash();
  expect(client.isClosed()).toBe(true);
  // Simulate a failover to a replica that was 5 ms behind.
  model.start(1_005);
  expect(connect().send("MGET old new")).toBe("*2 $1 a $-1");
  model.crash();
  model.start(Number.NEGATIVE_INFINITY);
  expect(connect().send("MGET old new")).toBe("*2 $-1 $-1");
});

test.each([
  ["GEOADD places 1 2 here", "GEOADD"],
  ["hexpire h 5 FIELDS 1 f", "HEXPIRE"],
  ["COMMANDLOG LEN slow", "COMMANDLOG"],
  ["JSON.SET k $ 1", "JSON.SET"],
  ["SET lock b IFDEQ 1234", "SET IFDEQ"],
  ["DELEX lock ifdeq 1234", "DELEX IFDEQ"],
  ["XADD jobs KEEPREF * a b", "XADD KEEPREF"],
  ["CLIENT TRACKING ON", "CLIENT TRACKING"],
  ["CONFIG SET requirepass a", "CONFIG SET requirepass"],
  [`EVAL "return redis.pcall('pfadd', 'k', 1)" 0`, "PFADD"],
  [`EVAL "return redis.pcall('blpop', 'k', 0)" 0`, "BLPOP in a script"],
])("simulated Redis reports %s as unsupported, by throwing or through onGap", (command, what) => {
  const thrower = start().connect();
  thrower.send("SET lock a");
  expect(() => thrower.send(command)).toThrow(expect.objectContaining({ code: "NOT_SIMULATED", what }));
  const gaps: string[] = [];
  const { send } = start({ onGap: (gap) => gaps.push(gap.what) }).connect();
  send("SET lock a");
  expect(send(command)).toMatch(/^-ERR /);
  expect(gaps).toEqual([what]);
});

test.each([
  ["SETNXX lock a", "-ERR unknown command 'SETNXX', with args beginning with: 'lock' 'a' "],
  ["constructor", "-ERR unknown command 'constructor', with args beginning with: "],
  ["SET lock a IFSAME b", "-ERR syntax error"],
  ["SET IFDEQ IFDEQ", "+OK"],
])("simulated Redis answers %s as real Redis would, without reporting it as unsupported", (command, reply) => {
  expect(start().connect().send(command)).toBe(reply);
});

test("simulated Redis reports each command's sender and each key change to its observers", () => {
  const seen: string[] = [];
  const { model, connect } = start({
    onCommand: ({ sender, client, words }) => seen.push(`${sender} ${client} ${words[0]}`),
  });
  model.onChange = ({ key, entry }) => seen.push(`${key}=${entry?.value} until ${entry?.expiresAtMs}`);
  const { send } = connect();
  const effect = (command: string) => [send(command), ...seen.splice(0).slice(1)].join(", ");
  expect(effect("SET k a NX PX 50")).toBe("+OK, k=a until 1050");
  expect(effect("SET k b IFEQ b PX 70")).toBe("$-1");
  expect(effect("SET k a IFEQ a PX 70")).toBe("+OK, k=a until 1070");
  expect(effect("DELEX k IFEQ b")).toBe(":0");
  expect(effect("DELIFEQ k b")).toBe(":0");
  expect(effect("DELEX k IFEQ a")).toBe(":1, k=undefined until undefined");
  expect(effect("SET k a IFEQ a")).toBe("$-1");
  expect(effect("SET k a IFNE b")).toBe("+OK, k=a until Infinity");
  effect(
    `FUNCTION LOAD "#!lua name=l\nredis.register_function('give', function(k, a) return redis.call('DELIFEQ', k[1], a[1]) end)"`,
  );
  expect(effect("FCALL give 1 k a")).toBe(":1, client:1 lua DELIFEQ, k=undefined until undefined");
});

test("each simulated Redis has its own function library state, and keeps the library across a restart", () => {
  const load = `FUNCTION LOAD "#!lua name=l\nlocal n = 0 redis.register_function('count', function() n = n + 1 return n end)"`;
  const [one, other] = [start(), start()];
  for (const server of [one, other]) server.connect().send(load);
  expect([one, one, other].map((server) => server.connect().send("FCALL count 0"))).toEqual([":1", ":2", ":1"]);
  one.model.crash();
  expect(one.connect().send("FUNCTION STATS")).toContain("libraries_count :1");
});

test("simulated Redis enforces the allow-oom and no-writes script flags before a script starts", () => {
  const { send } = start().connect();
  const script = (flags: string) => send(`EVAL "#!lua flags=${flags}\nreturn redis.call('exists', 'k')" 0`);
  send("CONFIG SET maxmemory 1");
  expect(["", "allow-oom", "no-writes"].map((flags) => script(flags).slice(0, 4))).toEqual(["-OOM", ":0", ":0"]);
  send("CONFIG SET maxmemory 0");
  send("REPLICAOF 127.0.0.1 1");
  expect(["allow-oom", "no-writes"].map((flags) => script(flags).slice(0, 9))).toEqual(["-READONLY", ":0"]);
});

test("simulated Redis sorts numerically in SORT, and rejects non-numeric items", () => {
  const { send } = start().connect();
  send("RPUSH l 10 9 -1.5");
  expect([send("SORT l"), send("SORT l DESC LIMIT 1 1")]).toEqual(["*3 $4 -1.5 $1 9 $2 10", "*1 $1 9"]);
  send("RPUSH l x");
  expect(send("SORT l")).toBe("-ERR One or more scores can't be converted into double");
});

test("simulated Redis matches a KEYS pattern with many stars without exponential backtracking", () => {
  const { send } = start().connect();
  send(`SET ${"a".repeat(200)} 1`);
  expect(send(`KEYS ${"a*".repeat(60)}b`)).toBe("*0");
  expect(send(`KEYS ${"a*".repeat(60)}a`)).toMatch(/^\*1 /);
});

test("SCAN on simulated Redis returns each unchanged key exactly once while other keys are added and deleted", () => {
  const { send } = start().connect();
  const staying = Array.from({ length: 300 }, (_, at) => `stays:${at}`);
  for (const key of staying) send(`MSET ${key} 1 ${key.replace("stays", "goes")} 1`);
  const found: string[] = [];
  let pages = 0;
  for (let cursor = "0"; pages === 0 || cursor !== "0"; pages++) {
    const reply = send(`SCAN ${cursor} MATCH stays:*`);
    cursor = reply.split(" ")[2]!;
    found.push(...(reply.match(/stays:\d+/g) ?? []));
    send(`DEL goes:${pages}`);
    send(`MSET new:${pages} 1 newer:${pages} 1`);
  }
  expect(found.sort()).toEqual(staying.sort());
  expect(pages).toBeGreaterThan(10);
});

test("simulated Redis publishes an expired event even if the key is never read", () => {
  const { connect, pass } = start();
  const [listener, writer] = [connect(), connect()];
  writer.send("CONFIG SET notify-keyspace-events Ex");
  listener.send("SUBSCRIBE __keyevent@0__:expired __keyevent@0__:set");
  writer.send("SET session a PX 150");
  pass(100);
  expect(listener.send()).toBe("");
  pass(100);
  expect(listener.send()).toBe("*3 $7 message $22 __keyevent@0__:expired $7 session");
});

test("CLIENT PAUSE WRITE on simulated Redis delays writes, but not reads, until its timeout", () => {
  const { connect, pass } = start();
  const [admin, writer] = [connect(), connect()];
  admin.send("CLIENT PAUSE 100 WRITE");
  expect(writer.send("SET k a")).toBe("");
  expect(admin.send("GET k")).toBe("$-1");
  pass(100);
  expect(writer.send()).toBe("+OK");
});

test("simulated Redis parses commands that arrive byte by byte, and closes the connection on a protocol error", () => {
  const { model } = start();
  let got = "";
  const connection = model.connect(
    (bytes) => (got += bytes),
    () => (got += "closed"),
  );
  for (const byte of Buffer.from("*2\r\n$4\r\nECHO\r\n$3\r\na\r\n\r\n*0\r\nPING\r\n"))
    connection.receive(Buffer.of(byte));
  connection.receive(Buffer.from("PING\r\n*1\r\n$x\r\n"));
  expect(got).toBe("$3\r\na\r\n\r\n+PONG\r\n+PONG\r\n-ERR Protocol error: invalid bulk length\r\nclosed");
});

test.runIf(hasRedis)(
  "simulated Redis either implements each real Redis command or reports it as unsupported",
  async ({ skip }) => {
    skip((await serverKind()) === undefined, "the model is not compared with this version of Redis");
    const send = (command: string) =>
      start({ onGap() {} })
        .connect()
        .send(command);
    const names = (await commandsOfServer()).filter((name, _, all) => !all.some((one) => one.startsWith(`${name}|`)));
    const unknown = names.filter((name) =>
      /^-ERR unknown (sub)?command '/.test(send(`${name.replace("|", " ")} 1 2 3`)),
    );
    expect(names.length).toBeGreaterThan(200);
    // CLIENT SETINFO and CLIENT CAPA may be unknown: clients send them when they connect, and ignore the error.
    expect(unknown.filter((name) => !/^client.(setinfo|capa)$/.test(name))).toEqual([]);
  },
);

test("simulated Redis never throws on a command with random arguments", () => {
  const draw = createDraw(1);
  const words =
    `s l h t z x g 0 1 2 -1 1.5 1-1 * $ > + - (1 [a "" __proto__ 1e400 9223372036854775807 -9223372036854775807
    COUNT LIMIT STREAMS GROUP BY GET SET LEFT MIN MAXLEN ~ WEIGHTS WITHSCORES FULL IDLE MATCH u8 AND`.split(/\s+/);
  const { model, connect } = start({ onGap() {} });
  const fill = [
    "FLUSHALL",
    "SET s 1",
    "RPUSH l 1 2",
    "HSET h 1 2",
    "SADD t 1",
    "ZADD z 1 1",
    "XADD x 1-1 a b",
    "XGROUP CREATE x g 0",
  ];
  for (const [name, { arity }] of COMMANDS) {
    model.crash();
    fill.forEach((command) => void connect().send(command));
    for (let round = 0; round < 20; round++) {
      const length = Math.abs(arity) - name.split(" ").length + (arity < 0 ? draw.below(4) : 0);
      const command = [
        name,
        ...Array.from({ length }, (_, at) => words[draw.below(at === 0 && round % 2 ? 6 : words.length)]),
      ].join(" ");
      expect(() => connect().send(command), command).not.toThrow();
    }
  }
});
