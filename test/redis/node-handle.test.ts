import { expect, it } from "vitest";
import { readInfoField } from "../../harness/redis/server-info.ts";

it("readInfoField reads a Redis INFO field by its exact name", () => {
  const info = "# Replication\r\nrole:slave\r\nmaster_host:127.0.0.1\r\nslave0:ip=1,port=2\r\nempty:\r\n";
  expect(readInfoField(info, "role")).toBe("slave");
  expect(readInfoField(info, "master_host")).toBe("127.0.0.1");
  expect(readInfoField(info, "host")).toBeUndefined();
  expect(readInfoField(info, "empty")).toBe("");
});
