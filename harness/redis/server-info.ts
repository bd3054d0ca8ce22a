import type { Redis } from "ioredis";

export async function roleOf(admin: Redis): Promise<"master" | "slave" | string> {
  return readInfoField(await admin.info("replication"), "role") ?? "unknown";
}

export function readInfoField(info: string, name: string): string | undefined {
  return new RegExp(`^${name}:(.*?)\\r?$`, "m").exec(info)?.[1];
}
