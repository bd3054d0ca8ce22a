// node .ci/readme-sample.ts FILE: fails if the README's sample output has a line that FILE, the output of
// `harness lock`, lacks.
import { readFileSync } from "node:fs";
import { missingFrom } from "../test/documentation/page.ts";

const sample = /^```text\n(.+?)^```$/ms.exec(readFileSync("README.md", "utf8"))![1]!;
const output = readFileSync(process.argv[2]!, "utf8");
// Timing decides the histogram's bars, the units of times, the signs of the throughput interval, whether calls are set
// aside, and whether the CPU time can be estimated.
const withoutTiming = (text: string) =>
  text
    .replace(/, [\d.]+( ms CPU|% of a core)/g, "")
    .replace(/(?<=\d) m?s\b| \([^(]* set aside .*\)/g, "")
    .replace(/[·▁-█]+/g, "▁")
    .replace(/[−+](?=\d)/g, "");
const missing = missingFrom(withoutTiming(output), withoutTiming(sample));
if (missing.length > 0) {
  console.error(`harness lock no longer prints these lines of README.md:\n${missing.join("\n")}`);
  process.exit(1);
}
