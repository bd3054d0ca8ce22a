import { deepStrictEqual } from "node:assert";
import { resolve } from "node:path";
import { findPythonWithCelery } from "../support/interpreters.ts";
import type { Benchmark, Figure } from "./figure.ts";
import { BASE } from "./large-service.ts";
import { compare } from "./scenarios.ts";
import { harness } from "./simulation.ts";

const PROGRAMS = resolve("test/bench/programs");

/** Compares the duration of a default run on a queue worker with that of the built clone in HOLDFAST_BENCH_BASE. */
export const realRun: Benchmark = {
  name: "real run",
  method:
    "The whole default run of three workers, in wall time, with `redeliver`. Memory is the peak total RSS, with workers and servers",
  findMissing: () => (BASE && findPythonWithCelery() ? undefined : "HOLDFAST_BENCH_BASE, and python3 with Celery"),
  async run() {
    const python = `${findPythonWithCelery()} -B`;
    const celery = `${python} -m celery -A receipts worker --concurrency 1`.split(" ");
    const workers = [
      { name: "Celery", args: ["--start", `${python} receipts.py {id}`, "--", ...celery] },
      { name: "BullMQ", args: ["--bullmq", "mail", "--", "node", "simulations/worker.mjs"] },
    ];
    const start = (args: string[], clone?: string) =>
      harness(PROGRAMS, ["app", "--listen", "0", "--effect", "sent (\\S+)", ...args], 0, clone);
    const peers = await Promise.all(workers.map(({ args }) => start(args, BASE)));
    const figures: Figure[] = [];
    for (const [index, { name, args }] of workers.entries()) {
      const [own, peer] = [await start(args), peers[index]!];
      deepStrictEqual(listFindings(own.result, "property"), listFindings(peer.result, "property"));
      const [measured, ofPeer] = [own, peer].map(({ result }) => {
        const classes = listFindings(result, "class");
        return `${classes.length} (${classes.join(", ")})`;
      });
      figures.push(
        { ...compare(`a ${name} worker`, own.seconds, "the base", peer.seconds, "s", 1), isPeerEarlierBuild: true },
        { name: "its memory", measured: `${Math.max(...own.memoryMb).toFixed(0)} MB` },
        { name: "its kinds of findings", measured: measured!, peer: `the base: ${ofPeer}`, detail: true },
      );
    }
    return figures;
  },
};

const listFindings = ({ findings }: { findings: Record<string, string>[] }, field: string) =>
  [...new Set(findings.map((finding) => finding[field]))].sort();
