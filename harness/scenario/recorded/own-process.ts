// Tests that call the application within their own process send nothing to BASE_URL. This finds the line that does so.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { glob } from "tinyglobby";
import { cut } from "../../core/secrets.ts";

const CLIENTS = [
  {
    library: /supertest|chai-http/,
    call: /\b(request|supertest|agent|execute)\((?!process\.env)[\w.]+(\(\))?\)/,
    instead: "$1(process.env.BASE_URL)",
  },
  { library: /testclient/, call: /\bTestClient\(\w+\)/, instead: 'httpx.Client(base_url=os.environ["BASE_URL"])' },
  {
    library: /\b(import|require)\b.*["']/,
    call: /["'`]http:\/\/(localhost|127\.0\.0\.1):\d+\/?["'`]/,
    instead: "process.env.BASE_URL",
  },
];
const TEST_FILES = [
  "**/*{test,spec,playwright}*.{js,mjs,cjs,ts,mts,py}",
  "**/{test,tests,e2e,__tests__}/**/*.{js,mjs,cjs,ts,mts,py}",
];
const MOST_FILES = 500;

export async function adviseOnBaseUrl(cwd: string): Promise<string> {
  const ignore = ["**/{node_modules,site-packages,harness-results,dist}/**"];
  const files = await glob(TEST_FILES, { cwd, ignore, deep: 5, followSymbolicLinks: false });
  for (const file of files.sort().slice(0, MOST_FILES)) {
    const text = readFileSync(join(cwd, file), "utf8");
    const lines = text.split("\n");
    for (const { call, instead } of CLIENTS.filter(({ library }) => library.test(text))) {
      const index = lines.findIndex((line) => call.test(line));
      const found = call.exec(lines[index] ?? "")?.[0];
      if (found) return `In ${file}:${index + 1}, change ${cut(found, 80)} to ${found.replace(call, instead)}.`;
    }
  }
  return "Let the tests take the address of the service from that variable. With supertest, write request(process.env.BASE_URL).";
}
