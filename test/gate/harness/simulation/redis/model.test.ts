import { expect, test } from "vitest";
import { commandHasFlag } from "../../../../../harness/simulation/redis/commands/command.ts";
import { COMMANDS } from "../../../../../harness/simulation/redis/commands/table.ts";
import { ownerScript } from "../../../../../harness/simulation/redis/lua.ts";
import { RedisModel, type RedisModelOptions } from "../../../../../harness/simulation/redis/model.ts";
import { commandsOfServer, compareModel, serverKind } from "../../../../fixtures/simulation/compare-model.ts";
import { createDraw } from "../../../../fixtures/simulation/random-commands.ts";
import { hasRedis } from "../../../../needs-redis.ts";

interface Task {
  atMs: number;
  run: () => void;
}

/** A model with a clock that the test moves, and clients that speak in lines. */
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
    /** Sends a command, and gives what has come since the last time. */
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
    ...{ model, connect, heard },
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

test("a lock by SET NX PX is refused until its time is over", () => {
  const { connect, pass } = start();
  const { send } = connect();
  expect(send("SET lock a PX 100 NX")).toBe("+OK");
  pass(100);
  expect(send("SET lock b PX 100 NX")).toBe("$-1");
  pass(1);
  expect(send("SET lock b PX 100 NX")).toBe("+OK");
});

test.runIf(hasRedis)("random commands and scripts get the replies of a real Redis", async ({ skip }) => {
  skip((await serverKind()) === undefined, "the model is not compared with this version of Redis");
  await expect(compareModel({ seed: 1, commands: 15_000 })).resolves.toEqual([]);
});

test("the script by which most locks release and renew has the same effects without the interpreter", () => {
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
  // With a comment it is another script, and goes to the interpreter.
  for (const script of scripts) {
    expect(ownerScript(script)).toBeDefined();
    expect(ownerScript(`${script} --`)).toBeUndefined();
    expect(effects(script)).toEqual(effects(`${script} --`));
  }
});

test("the clock that a client asks for is the server's own", () => {
  const { connect, pass } = start();
  pass(234);
  expect(connect().send("TIME")).toBe("*2 $1 1 $6 234000");
});

test("a reader that waits gets the first entry, or nothing when its time is over", () => {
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

test("what a newer client asks at first, Redis 7.0 does not know, and the client goes on", () => {
  const { send } = start().connect();
  expect(send("CLIENT MAINT_NOTIFICATIONS ON")).toBe("-ERR unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP.");
});

test("one of two clients that wait gets the item, and the other waits on", () => {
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

test("a message goes to those who hear its channel, from a script too", () => {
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

test("a transaction is refused when a watched key has changed or expired", () => {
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

test("a change of a stream's groups is none for a transaction that watches the stream", () => {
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

test("who reads again what it has not acknowledged gets one more delivery, from now on", () => {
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

test("a command that is refused is not told to those who monitor", () => {
  const { model, connect, heard } = start();
  const { send } = connect();
  model.refusal = (name) => (name === "set" ? "OOM command not allowed when used memory > 'maxmemory'." : undefined);
  expect(send("SET lock a")).toContain("-OOM");
  expect(send(`EVAL "redis.call('get','lock') return redis.call('set','lock','a')" 0`)).toContain("-OOM");
  expect(heard).toEqual(["client:1 EVAL", "lua get"]);
});

test("a script that has written goes on under a lack of memory, as in Redis 7.0", () => {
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

test("without free memory, a client can subscribe, as in Redis 7.0", () => {
  const needsMemory = (name: string) => commandHasFlag(name, "denyoom");
  expect(["subscribe", "psubscribe", "get", "del"].filter(needsMemory)).toEqual([]);
  expect(["set", "eval", "xadd"].filter(needsMemory)).toEqual(["set", "xadd"]);
});

test("a transaction with a command that is refused is discarded, as Redis 7.0 does", () => {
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

test("a restart closes the connections, and forgets keys when it is told to", () => {
  const { model, connect, pass } = start();
  const client = connect();
  client.send("SET old a");
  pass(10);
  client.send("SET old b");
  client.send("SET new c");
  model.crash();
  expect(client.isClosed()).toBe(true);
  // A replica that was 5 ms behind takes over.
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
])("%s is a gap of the model: it is thrown, or reported and answered with an error", (command, what) => {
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
])("%s is no gap", (command, reply) => {
  expect(start().connect().send(command)).toBe(reply);
});

test("the observer learns who sent each command, and which ones changed a key", () => {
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

test("each server has its own variables of a library, and keeps the library over a restart", () => {
  const load = `FUNCTION LOAD "#!lua name=l\nlocal n = 0 redis.register_function('count', function() n = n + 1 return n end)"`;
  const [one, other] = [start(), start()];
  for (const server of [one, other]) server.connect().send(load);
  expect([one, one, other].map((server) => server.connect().send("FCALL count 0"))).toEqual([":1", ":2", ":1"]);
  one.model.crash();
  expect(one.connect().send("FUNCTION STATS")).toContain("libraries_count :1");
});

test("a script with flags is refused before it starts, unless they allow it", () => {
  const { send } = start().connect();
  const script = (flags: string) => send(`EVAL "#!lua flags=${flags}\nreturn redis.call('exists', 'k')" 0`);
  send("CONFIG SET maxmemory 1");
  expect(["", "allow-oom", "no-writes"].map((flags) => script(flags).slice(0, 4))).toEqual(["-OOM", ":0", ":0"]);
  send("CONFIG SET maxmemory 0");
  send("REPLICAOF 127.0.0.1 1");
  expect(["allow-oom", "no-writes"].map((flags) => script(flags).slice(0, 9))).toEqual(["-READONLY", ":0"]);
});

test("SORT compares numbers, unless it is told to compare text", () => {
  const { send } = start().connect();
  send("RPUSH l 10 9 -1.5");
  expect([send("SORT l"), send("SORT l DESC LIMIT 1 1")]).toEqual(["*3 $4 -1.5 $1 9 $2 10", "*1 $1 9"]);
  send("RPUSH l x");
  expect(send("SORT l")).toBe("-ERR One or more scores can't be converted into double");
});

test("a pattern with many stars needs no exponential time", () => {
  const { send } = start().connect();
  send(`SET ${"a".repeat(200)} 1`);
  expect(send(`KEYS ${"a*".repeat(60)}b`)).toBe("*0");
  expect(send(`KEYS ${"a*".repeat(60)}a`)).toMatch(/^\*1 /);
});

test("SCAN comes in pages, and gives each key that stays exactly once while others come and go", () => {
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

test("a key that nobody reads is announced when it expires", () => {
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

test("CLIENT PAUSE WRITE holds back writes until its time is over", () => {
  const { connect, pass } = start();
  const [admin, writer] = [connect(), connect()];
  admin.send("CLIENT PAUSE 100 WRITE");
  expect(writer.send("SET k a")).toBe("");
  expect(admin.send("GET k")).toBe("$-1");
  pass(100);
  expect(writer.send()).toBe("+OK");
});

test("commands may arrive byte by byte, and bytes that are not RESP close the connection", () => {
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

test.runIf(hasRedis)("the model has every command of a real server, or names it as a gap", async ({ skip }) => {
  skip((await serverKind()) === undefined, "the model is not compared with this version of Redis");
  const send = (command: string) =>
    start({ onGap() {} })
      .connect()
      .send(command);
  const names = (await commandsOfServer()).filter((name, _, all) => !all.some((one) => one.startsWith(`${name}|`)));
  const unknown = names.filter((name) => /^-ERR unknown (sub)?command '/.test(send(`${name.replace("|", " ")} 1 2 3`)));
  expect(names.length).toBeGreaterThan(200);
  // Clients send these two when they connect, and go on after the error.
  expect(unknown.filter((name) => !/^client.(setinfo|capa)$/.test(name))).toEqual([]);
});

test("a command with random arguments gets a reply, and throws nothing", () => {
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
