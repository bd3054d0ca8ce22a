import { once } from "node:events";
import { createInterface } from "node:readline";
import { execa } from "execa";
import { expect, onTestFinished, test } from "vitest";
import { commandOf, thisPackage } from "./package.ts";

test("every HTTP route of harness proxy keeps its released status code and response fields", async () => {
  const server = execa("node", [commandOf(thisPackage), "proxy", "--port", "0"], { reject: false });
  onTestFinished(async () => {
    server.kill();
    await server;
  });
  const [url] = await once(createInterface({ input: server.stdout }), "line");
  // No client connects to the proxy, so it never contacts its upstream.
  const proxy = { name: "a", listen: "127.0.0.1:0", upstream: new URL(url).host };
  const toxic = { name: "slow", type: "latency", stream: "downstream", toxicity: 1, attributes: { latency: 5 } };
  const shown = { name: "a", upstream: proxy.upstream, enabled: true };
  for (const [route, body, status, answer] of [
    ["GET /version", undefined, 200, { version: expect.any(String) }],
    ["POST /proxies", proxy, 201, shown],
    ["GET /proxies", undefined, 200, { a: shown }],
    ["GET /proxies/a", undefined, 200, shown],
    ["POST /proxies/a", { enabled: false }, 200, { enabled: false }],
    ["PATCH /proxies/a", { enabled: true }, 200, shown],
    ["POST /proxies/a/toxics", toxic, 200, toxic],
    ["GET /proxies/a/toxics", undefined, 200, [toxic]],
    ["GET /proxies/a/toxics/slow", undefined, 200, toxic],
    ["POST /proxies/a/toxics/slow", { toxicity: 0.5 }, 200, { toxicity: 0.5 }],
    ["PATCH /proxies/a/toxics/slow", { toxicity: 1 }, 200, toxic],
    ["DELETE /proxies/a/toxics/slow", undefined, 204],
    ["POST /reset", undefined, 204],
    ["DELETE /proxies/a", undefined, 204],
    ["POST /populate", [proxy], 201, { proxies: [shown] }],
  ]) {
    const [method, path] = route.split(" ");
    const response = await fetch(new URL(path, url), { method, body: JSON.stringify(body) });
    expect(response.status, route).toBe(status);
    if (answer) expect(await response.json(), route).toMatchObject(answer);
  }
});
