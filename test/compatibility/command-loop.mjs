// Runs the built CLI repeatedly in one process, because loading it takes longer than running most commands.
import { pathToFileURL } from "node:url";

const [node, , entry] = process.argv;
let count = 0;
for (const emitter of [process, process.stdout, process.stderr]) emitter.setMaxListeners(0);
const { exit } = process;
process.on("disconnect", () => exit(0));

process.on("message", (args) => {
  const output = { stdout: "", stderr: "" };
  for (const stream of ["stdout", "stderr"]) {
    process[stream].write = (text, done) => {
      output[stream] += text;
      if (typeof done === "function") process.nextTick(done);
      return true;
    };
  }
  process.argv = [node, entry, ...args];
  process.exit = (exitCode) => process.send({ ...output, exitCode });
  count += 1;
  void import(`${pathToFileURL(entry)}?run=${count}`);
});
