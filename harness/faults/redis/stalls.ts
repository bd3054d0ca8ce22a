import { BUSY } from "../../redis/error-replies.ts";
import { nowNs, targetsIn } from "../fault.ts";
import type { Heal, VirtualServer } from "../models.ts";
import { adminsOf, CONFIG, changeConfig, redisFault } from "./servers.ts";

// Faults that make a server slow or unresponsive for a while. Its keys are kept, and their TTLs keep counting down.

/**
 * Suspends the server's process, so that its clients wait. Keys that expire meanwhile are gone when the process
 * resumes.
 */
export const redisPause = redisFault({
  name: "redis-pause",
  summary: "The server process is stopped (SIGSTOP) and resumes later; TTLs keep running meanwhile",
  lasts: true,
  needsOwnServer: "always",
  effects: () => ({ server: "out of service" }),
  style: { colour: "redis", pattern: "hatch" },
  async inject({ nodes }, fault) {
    const stopped = targetsIn(nodes, fault);
    await Promise.all(stopped.map((node) => node.pause()));
    return {
      async heal() {
        const atNs = nowNs();
        await Promise.all(stopped.map((node) => node.resume()));
        return atNs;
      },
    };
  },
  inVirtualTime: "same as real",
  inServedModel: "same as real",
});

/**
 * The duration of each short CLIENT PAUSE ALL, in ms. The fault `redis-client-pause` chains these to make a long pause.
 */
const PAUSE_MS = 250;
/** The next CLIENT PAUSE is sent this long before the last one ends, ms. */
const PAUSE_OVERLAP_MS = 50;

/**
 * CLIENT PAUSE. In the mode ALL the server also holds back CLIENT UNPAUSE, so a long pause could not be ended early.
 * This fault therefore sends many short pauses. Waiting commands may get through between two of them. `redis-pause`
 * stops the server without such gaps. Source: redis.io, CLIENT PAUSE.
 */
const redisClientPause = redisFault({
  name: "redis-client-pause",
  summary:
    "CLIENT PAUSE: the server holds back writes or all commands, while TTLs keep running. With mode=all, the pause is lifted briefly every 250 ms",
  parameters: {
    mode: {
      type: "enum",
      values: ["all", "write"],
      default: "write",
      summary: "Which commands to pause. With mode=write, GET is still answered but SET waits",
    },
  },
  lasts: true,
  needsOwnServer: "unless allowed",
  effects: () => ({ server: "out of service" }),
  style: { colour: "redis", pattern: "cross" },
  async inject(system, fault) {
    const clients = adminsOf(system, fault).map((admin) => admin.duplicate());
    for (const client of clients) client.on("error", () => {});
    const { forMs = 0 } = fault;
    const writesOnly = fault.parameters.mode === "write";
    let timer: NodeJS.Timeout | undefined;
    const pause = async (ms: number) => {
      await Promise.all(clients.map((client) => client.call("CLIENT", "PAUSE", ms, writesOnly ? "WRITE" : "ALL")));
    };
    await pause(writesOnly ? forMs + PAUSE_MS : PAUSE_MS);
    if (!writesOnly) timer = setInterval(() => void pause(PAUSE_MS).catch(() => {}), PAUSE_MS - PAUSE_OVERLAP_MS);
    return {
      async heal() {
        clearInterval(timer);
        await Promise.all(clients.map((client) => client.call("CLIENT", "UNPAUSE")));
        for (const client of clients) client.disconnect();
      },
    };
  },
  inVirtualTime: pauseVirtualServer,
  inServedModel: "same as real",
});

/**
 * Blocks Redis with DEBUG SLEEP, like one very slow command. All clients wait, and the fault cannot be healed early.
 */
const redisSleep = redisFault({
  name: "redis-sleep",
  summary: "DEBUG SLEEP: the server is busy with one long command, and every client waits for it to end",
  lasts: true,
  needsOwnServer: "unless allowed",
  needsCommand: ["DEBUG", "SLEEP", "0"],
  effects: () => ({ server: "out of service" }),
  style: { colour: "redis", pattern: "hatch" },
  async inject(system, fault) {
    const { forMs } = fault;
    if (forMs === undefined) throw new Error("redis-sleep needs a duration: for=2s");
    const injectedAtNs = nowNs();
    const sleeps = Promise.all(adminsOf(system, fault).map((admin) => admin.call("DEBUG", "SLEEP", forMs / 1000)));
    // Prevent an unhandled rejection, which would end the process. `heal` awaits the same promise later, and reports
    // its error.
    sleeps.catch(() => {});
    return { injectedAtNs, heal: () => sleeps };
  },
  inVirtualTime: pauseVirtualServer,
});

/**
 * A Lua script that burns ARGV[1] ms of the server's CPU time, and writes nothing. It cannot use TIME, because since
 * Redis 7.2 the clock is frozen while a script runs.
 */
const BUSY_LOOP = `
local function usedMs()
  local cpu = redis.call("INFO", "cpu")
  return 1000 * (cpu:match("used_cpu_sys:([%d.]+)") + cpu:match("used_cpu_user:([%d.]+)"))
end
local untilMs = usedMs() + ARGV[1]
while usedMs() < untilMs do end
return 1`;

/**
 * Repeatedly runs a script that blocks Redis for a few milliseconds, like another application that sends slow commands.
 */
const redisSlow = redisFault({
  name: "redis-slow",
  summary: "Another client repeatedly sends slow commands, each of which blocks all other clients",
  parameters: {
    takes: {
      type: "duration",
      summary: "CPU time that each slow command takes",
      default: "20ms",
      min: 0.1,
      max: 4_000,
    },
    every: { type: "duration", summary: "Pause between two slow commands", default: "20ms", min: 0 },
  },
  lasts: true,
  needsOwnServer: "unless allowed",
  needsCommand: CONFIG,
  leavesTtlsWritable: true,
  effects: () => ({ server: "out of service" }),
  style: { colour: "redis", pattern: "dots" },
  async inject(system, fault) {
    const takesMs = Number(fault.parameters.takes);
    const everyMs = Number(fault.parameters.every);
    const admins = adminsOf(system, fault);
    // Disable the script time limit, so that other clients wait for the slow script instead of getting -BUSY.
    const restore = await changeConfig(admins, { "lua-time-limit": "0" });
    let healed = false;
    const injectedAtNs = nowNs();
    const loops = admins.map(async (admin) => {
      while (!healed) {
        await admin.eval(BUSY_LOOP, 0, takesMs);
        await new Promise((resolve) => setTimeout(resolve, everyMs));
      }
    });
    for (const loop of loops) loop.catch(() => {});
    return {
      injectedAtNs,
      async heal() {
        healed = true;
        await Promise.all(loops);
        const atNs = nowNs();
        await restore();
        return atNs;
      },
    };
  },
  inVirtualTime(server, { parameters }) {
    let isHealed = false;
    function stall(): void {
      if (isHealed) return;
      server.pause();
      server.after(Number(parameters.takes), () => {
        server.resume();
        server.after(Number(parameters.every), stall);
      });
    }
    stall();
    return () => {
      isHealed = true;
      server.resume();
    };
  },
});

/** A script that never ends. It writes nothing, so SCRIPT KILL can end it. */
const ENDLESS = "while true do end";
/** The script run time after which Redis answers other clients with -BUSY, instead of making them wait. */
const BUSY_AFTER_MS = "1";

/** Runs a script that does not end. The server answers every other command with -BUSY until the script is killed. */
const redisBusy = redisFault({
  name: "redis-busy",
  aliases: ["busy"],
  summary: "A Lua script keeps running, and the server answers every command with -BUSY",
  lasts: true,
  needsOwnServer: "unless allowed",
  needsCommand: CONFIG,
  harmsQueue: true,
  effects: () => ({ server: "out of service" }),
  style: { colour: "redis", pattern: "hatch" },
  async inject(system, fault) {
    const admins = adminsOf(system, fault);
    const restore = await changeConfig(admins, { "lua-time-limit": BUSY_AFTER_MS });
    const runners = admins.map((admin) => admin.duplicate());
    for (const runner of runners) {
      runner.on("error", () => {});
      runner.eval(ENDLESS, 0).catch(() => {});
    }
    await Promise.all(admins.map((admin) => waitUntilBusy(admin, true)));
    return {
      async heal() {
        await Promise.all(admins.map((admin) => admin.script("KILL")));
        const atNs = nowNs();
        for (const runner of runners) runner.disconnect();
        // Wait until Redis stops answering -BUSY, because the script ends only shortly after the reply to SCRIPT KILL.
        await Promise.all(admins.map((admin) => waitUntilBusy(admin, false)));
        await restore();
        return atNs;
      },
    };
  },
  inVirtualTime: (server) => server.refuseCommands(() => BUSY),
});

interface Pinged {
  ping(): Promise<string>;
}

async function waitUntilBusy(admin: Pinged, wanted: boolean): Promise<void> {
  for (let tries = 0; tries < 500; tries += 1) {
    if ((await isBusy(admin)) === wanted) return;
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  throw new Error(wanted ? "the server did not become busy" : "the server is still busy after SCRIPT KILL");
}

async function isBusy(admin: Pinged): Promise<boolean> {
  try {
    await admin.ping();
    return false;
  } catch (error) {
    if (String(error).includes("BUSY")) return true;
    throw error;
  }
}

function pauseVirtualServer(server: VirtualServer): Heal {
  server.pause();
  return () => server.resume();
}

export const stallFaults = [redisClientPause, redisSleep, redisSlow, redisBusy];
