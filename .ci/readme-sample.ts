// jiti .ci/readme-sample.ts FILE: fails if the README's sample output has a line that FILE, the output of `harness lock`, lacks.
import { readFileSync } from "node:fs";
import { missingFrom } from "../test/documentation/page.ts";

const sample = /^```text\n(.+?)^```$/ms.exec(readFileSync("README.md", "utf8"))![1]!;
const output = readFileSync(process.argv[2]!, "utf8");
// Whether a pause meets an acquire depends on timing, and so does the label of that row.
const shortenLabel = (text: string) => text.replace(" outside pauses", "");
const missing = missingFrom(shortenLabel(output), shortenLabel(sample));
if (missing.length > 0) {
  console.error(`harness lock no longer prints these lines of README.md:\n${missing.join("\n")}`);
  process.exit(1);
}
