import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ageTtls } from "../../redis/age-ttls.ts";
import { CLOCK_FILE } from "../../redis/faketime.ts";
import type { RedisServer } from "../../redis/server.ts";
import { nowNs, targetsIn } from "../fault.ts";
import { ownServers, redisFault, WITHOUT_CLUSTER, whileWritable } from "./servers.ts";

/** Simulates a jump of a Redis server's wall clock by changing its keys' TTLs. `TIME` and stream ids are unaffected. */
const redisClock = redisFault({
  name: "redis-clock",
  aliases: ["clock-jump"],
  topologies: WITHOUT_CLUSTER,
  summary: "The server's wall clock jumps: every existing key expires earlier, or later, by the same amount",
  parameters: {
    step: {
      type: "signed-duration",
      summary: "Size of the clock jump: +10s expires every key with up to 10 s left",
      required: true,
    },
  },
  lasts: false,
  needsOwnServer: "unless allowed",
  effects: () => ({ clock: { of: "expiries" } }),
  style: { colour: "clock", pattern: "solid" },
  async inject(system, fault) {
    const step = Number(fault.parameters.step);
    await Promise.all(
      targetsIn(system.nodes, fault).map(({ admin, owned }) =>
        whileWritable(admin, () => ageTtls(admin, step, !owned)),
      ),
    );
    return {};
  },
  inVirtualTime: "same as real",
  inServedModel: "same as real",
});

/** Changes a Redis server's wall clock through libfaketime, which affects `TIME`, stream ids and TTLs. */
const redisFaketime = redisFault({
  name: "redis-faketime",
  aliases: ["faketime"],
  summary:
    "The server's wall clock is offset, or runs fast or slow (libfaketime). This affects key expiry, TIME and stream ids",
  parameters: {
    offset: { type: "signed-duration", summary: "Difference from true time while the fault lasts", default: "0s" },
    speed: { type: "number", summary: "Clock speed, in seconds per real second", default: "1", min: 0.001, max: 1000 },
  },
  lasts: true,
  needsOwnServer: "always",
  harmsQueue: true,
  needs: "faketime",
  effects: ({ speed = 1 }) => ({ clock: { of: "server", speed: Number(speed) } }),
  style: { colour: "clock", pattern: "cross" },
  async inject(system, fault) {
    const servers = ownServers(system, fault);
    const offsetMs = Number(fault.parameters.offset);
    const speed = Number(fault.parameters.speed);
    const injectedAtNs = nowNs();
    await Promise.all(servers.map((server) => setClock(server, offsetMs, speed)));
    return { injectedAtNs, heal: () => Promise.all(servers.map((server) => setClock(server, 0, 1))) };
  },
  inVirtualTime(server, { parameters }) {
    server.changeClock({ offsetMs: Number(parameters.offset), speed: Number(parameters.speed) });
    return () => server.changeClock({ offsetMs: 0, speed: 1 });
  },
});

/**
 * Sets a server's clock through libfaketime, and verifies it with TIME, because a server without libfaketime ignores
 * the change. Each retry corrects the measured error. Errors arise because a fast clock multiplies libfaketime's
 * startup delay, and because a busy server may reply with a stale time.
 */
async function setClock(server: RedisServer, offsetMs: number, speed: number): Promise<void> {
  const { name, folder, admin } = server;
  const file = join(folder, CLOCK_FILE);
  let correctionMs = 0;
  for (let triesLeft = TRIES; ; triesLeft--) {
    const setAtMs = performance.now();
    // libfaketime scales all time since the process started. This offset cancels the scaling of the time that has
    // already passed.
    const startMs = speed === 1 ? 0 : -ageMs(server) * (speed - 1);
    const seconds = (offsetMs + startMs + correctionMs) / 1_000;
    // Write and rename, so that libfaketime never reads a partial file. Always include the speed, or the previous one
    // would persist.
    writeFileSync(`${file}.new`, `${seconds < 0 ? "" : "+"}${seconds.toFixed(3)}s x${speed}\n`);
    renameSync(`${file}.new`, file);
    const actualMs = await offsetOf(admin);
    // Compute the clock's error, allowing for the drift that its speed has caused since it was set.
    const offMs = actualMs - offsetMs - (performance.now() - setAtMs) * (speed - 1);
    if (Math.abs(offMs) <= TOLERANCE_MS) return;
    if (triesLeft === 1) {
      const problem = `the clock offset of ${name} is ${Math.round(actualMs)} ms instead of the requested ${offsetMs} ms`;
      throw new Error(`${problem}: was it started with libfaketime?`);
    }
    correctionMs -= offMs;
  }
}

const TRIES = 5;

/**
 * The allowed error of a server's faked clock, in ms. It is large because the server reads its clock at an unknown
 * moment during TIME.
 */
const TOLERANCE_MS = 900;

async function offsetOf(admin: RedisServer["admin"]): Promise<number> {
  const askedMs = Date.now();
  const [seconds, micros] = await admin.time();
  return Number(seconds) * 1_000 + Number(micros) / 1_000 - (askedMs + Date.now()) / 2;
}

/**
 * Returns the time since a server's process started, in ms. The kernel reports it in hundredths of a second: see
 * proc(5).
 */
function ageMs({ pid }: RedisServer): number {
  const [uptime] = readFileSync("/proc/uptime", "utf8").split(" ");
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8")
    .replace(/^.*\) /s, "")
    .split(" ");
  return Number(uptime) * 1_000 - Number(fields[19]) * 10;
}

export const clockFaults = [redisClock, redisFaketime];
