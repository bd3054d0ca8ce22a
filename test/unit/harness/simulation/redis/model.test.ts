import { expect, test } from "vitest";
import { findRedis } from "../../../../../harness/redis/find.ts";
import { commandHasFlag } from "../../../../../harness/simulation/redis/commands/command.ts";
import { loadLua, ownerScript } from "../../../../../harness/simulation/redis/lua.ts";
import { RedisModel } from "../../../../../harness/simulation/redis/model.ts";
import { compareModel } from "../../../../fixtures/simulation/compare-model.ts";

interface Task {
  atMs: number;
  run: () => void;
}

/** A model with a clock that the test moves, and clients that speak in lines. */
function start() {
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

test("random commands and scripts get the replies of a real Redis", async ({ skip }) => {
  const { version } = await findRedis();
  // Each version words some errors and numbers in its own way.
  skip(!version.startsWith("7.0."), `the model gives the replies of Redis 7.0, and this one is ${version}`);
  await expect(compareModel({ seed: 1, commands: 20_000 })).resolves.toEqual([]);
});

test("the script by which most locks release and renew has the same effects without the interpreter", async () => {
  await loadLua();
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

test("a script can write a time in ms, which has more than 32 bits, as an integer", () => {
  const { send } = start().connect();
  // What a real server answers.
  const formats = { "%d": "1700000000123", "%x": "18bcfe5687b", "%+15d|": " +1700000000123|", "%.0f": "1700000000123" };
  for (const [format, text] of Object.entries(formats))
    expect(send(`EVAL "return string.format('${format}', 1700000000123)" 0`)).toBe(`$${text.length} ${text}`);
  expect(send(`EVAL "return string.format('%s %c %05d %%', 'a', 66, 7)" 0`)).toBe("$11 a B 00007 %");
  const sha = "df09c22867e8b2612d3f782138efd57c77a259e6";
  expect(send(`EVAL "return string.format('%d', nil)" 0`)).toContain(sha);
});

test("each script gives its own reply, also if there are more scripts than stay compiled", () => {
  const { send } = start().connect();
  for (let number = 0; number < 450; number += 1) {
    expect(send(`EVAL "return ${number}" 0`)).toBe(`:${number}`);
    expect(send(`EVAL "return ARGV[1] + 1" 0 ${number}`)).toBe(`:${number + 1}`);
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

test("a message goes to those who hear its channel, from a script too", async () => {
  await loadLua();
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

test("a command that is refused is not told to those who monitor", async () => {
  await loadLua();
  const { model, connect, heard } = start();
  const { send } = connect();
  model.refusal = (name) => (name === "set" ? "OOM command not allowed when used memory > 'maxmemory'." : undefined);
  expect(send("SET lock a")).toContain("-OOM");
  expect(send(`EVAL "redis.call('get','lock') return redis.call('set','lock','a')" 0`)).toContain("-OOM");
  expect(heard).toEqual(["client:1 EVAL", "lua get"]);
});

test("a script that has written goes on under a lack of memory, as in Redis 7.0", async () => {
  await loadLua();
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

test("a command that Redis knows and the model does not ends the simulation", () => {
  expect(() => start().connect().send("GEOADD places 1 2 here")).toThrow("does not know GEOADD");
});
