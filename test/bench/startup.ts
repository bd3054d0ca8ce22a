import { execa } from "execa";
import { type Benchmark, median } from "./figure.ts";
import { sized } from "./size.ts";

const RUNS = sized(15, 1);

/** Compares the start-up time of `harness` with that of Node itself. */
export const startup: Benchmark = {
  name: "start-up",
  method: `Medians of ${RUNS} runs. The peer is \`node -e 0\``,
  async run() {
    const bare: number[] = [];
    const help: number[] = [];
    for (let run = 0; run < RUNS; run += 1) {
      bare.push(await timeMs(["-e", "0"]));
      help.push(await timeMs(["dist/harness/cli/bin.js", "--help"]));
    }
    const [bareMs, helpMs] = [median(bare), median(help)];
    const measured = `${helpMs.toFixed(0)} ms`;
    const peer = `bare Node ${bareMs.toFixed(0)} ms`;
    return [{ name: "harness --help", measured, peer, ratio: helpMs / bareMs, goal: { atMost: 2 } }];
  },
};

async function timeMs(args: string[]): Promise<number> {
  const started = performance.now();
  await execa(process.execPath, args, { stdio: "ignore" });
  return performance.now() - started;
}
