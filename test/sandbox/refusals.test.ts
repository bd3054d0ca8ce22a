// @module-tag gate
// @module-tag build

// A refusal of the sandbox reaches the verdict, even if the program swallows its error.
import { mkdtempSync, rmSync } from "node:fs";
import { describe, expect, onTestFinished, test } from "vitest";
import { findPython } from "../support/interpreters.ts";
import { harness, hasNamespaces, SYSTEMS } from "../support/sandbox.ts";
import { project, usersServer } from "../support/simulations/project.ts";

const python = findPython();
const SERVICE = ["app", "--workers", "1", "--jobs", "2", "--faults", "none", "--request", "GET /"];

/** A folder outside the project, the home folder and the temporary folder, such as /var/log. */
function logFolder() {
  const folder = mkdtempSync("/var/tmp/holdfast-test-");
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

const readRefusals = ({ stdout }) => {
  const { status, properties } = JSON.parse(stdout);
  return [status, properties.find(({ name }) => name === "what the sandbox refused")?.message];
};

describe.each(SYSTEMS)("with %s", (_, chooseSystem) => {
  test("a swallowed write and a swallowed connection make a run UNKNOWN, and name their options", async () => {
    const [logs, own] = [logFolder(), await usersServer()];
    const server = `import fs from "node:fs"; import http from "node:http"; import net from "node:net";
      http.createServer((_, response) => {
        net.connect(${own.port}).on("error", () => fs.appendFile("${logs}/app.log", "", () => response.end()));
      }).listen(process.env.PORT);`;
    const words = [...SERVICE, "--json", "--", "node", "server.mjs"];
    const run = await harness(words, project({ "server.mjs": server }), chooseSystem());
    const [status, message] = readRefusals(run);
    expect([run.exitCode, status]).toEqual([2, "unknown"]);
    for (const option of [`--allow-write ${logs}.`, `--allow-port ${own.port}.`]) expect(message).toContain(option);
  });
});

test.runIf(hasNamespaces && python)("another language's swallowed connection and logged write are seen", async () => {
  const [logs, own] = [logFolder(), await usersServer()];
  const server = `import http.server, os, socket
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        try: socket.create_connection(("127.0.0.1", ${own.port})).recv(1)
        except OSError: pass
        try: open("${logs}/app.log", "a")
        except OSError as error: print(error, flush=True)
        self.send_response(200); self.end_headers()
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()`;
  const run = await harness([...SERVICE, "--json", "--", python, "server.py"], project({ "server.py": server }));
  const [status, message] = readRefusals(run);
  expect([status, own.connections]).toEqual(["unknown", 0]);
  for (const option of [`--allow-write ${logs}.`, `--allow-port ${own.port}.`]) expect(message).toContain(option);
});
