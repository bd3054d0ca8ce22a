// Each export forbids one symptom. The failure message lists all symptoms, so it changes if a fault's behaviour changes.
import assert from "node:assert/strict";
import { defineSimulation } from "holdfast";
import { Redis } from "ioredis";

const forbid = (symptom, injected) =>
  defineSimulation(async (sim) => {
    const redis = new Redis(sim.redis.url).on("error", () => {});
    let mails = 0;
    sim.service("mail.example", () => Response.json({ id: ++mails }));
    if (injected) await sim.inject(injected);
    sim.spawn("./symptoms.mjs", { restart: false });
    await sim.run("600ms");
    const countedEarly = (await redis.get("count")) !== null;
    await sim.run("3s");
    await sim.settle("5s");
    const symptoms = [
      ...new Set(sim.messages.map(({ data }) => data)),
      ...sim.exits.map(({ signal, code }) => `ended by ${signal ?? code}`),
      ...(countedEarly ? [] : ["no count at first"]),
      `count ${Number(await redis.get("count"))}`,
      `mails ${mails}`,
    ].join(", ");
    assert.ok(!symptom.test(symptoms), symptoms);
  });

export const killedAfter = forbid(/SIGKILL, count 1, mails 0/);
export const killedBefore = forbid(/SIGKILL.*count 0/);
export const terminated = forbid(/SIGTERM/);
export const stoodStill = forbid(/stood still/);
export const waited = forbid(/waited/);
export const disconnected = forbid(/lost its connection/);
export const countedTwice = forbid(/count 2/);
export const countedThrice = forbid(/count 3/);
export const notCounted = forbid(/count 0/);
export const scriptForgotten = forbid(/script forgotten/);
export const clockForward = forbid(/clock went forward/);
export const clockBack = forbid(/clock went back/);
export const mailUnconfirmed = forbid(/request failed.*mails 1/);
export const refused = forbid(/ended by 1/, "redis-oom");
