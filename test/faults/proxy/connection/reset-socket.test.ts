import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { resetSocket } from "../../../../harness/faults/proxy/connection/reset-socket.ts";

test("the proxy's connection reset also closes a Unix socket, which cannot send a TCP RST", async () => {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-reset-"));
  const path = join(folder, "s.sock");
  const server = createServer().listen(path);
  onTestFinished(() => {
    server.close();
    rmSync(folder, { recursive: true, force: true });
  });
  await once(server, "listening");
  const socket = connect(path);
  const [[peer]] = await Promise.all([once(server, "connection"), once(socket, "connect")]);
  resetSocket(socket);
  expect(socket.destroyed).toBe(true);
  await once(peer.resume(), "close");
});
