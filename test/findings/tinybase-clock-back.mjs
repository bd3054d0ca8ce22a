// TinyBase 10.0.1: a store loads nothing from its own file after the clock went back, and its next save erases the
// file.
//   npm install tinybase@10.0.1
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createMergeableStore } from "tinybase";
import { createFilePersister } from "tinybase/persisters/persister-file";

const folder = mkdtempSync(join(tmpdir(), "tinybase-"));
const errors = [];
const open = (nowMs) => {
  const store = createMergeableStore("device", () => nowMs);
  return { store, file: createFilePersister(store, join(folder, "store.json"), (error) => errors.push(error)) };
};

const first = open(Date.now());
first.store.setValue("title", "hello");
await first.file.save();

const behind = open(Date.now() - 10 * 60_000);
await behind.file.load();
await behind.file.save();

const right = open(Date.now());
await right.file.load();
console.log({ tenMinutesBehind: behind.store.getValues(), afterwards: right.store.getValues(), errors });
rmSync(folder, { recursive: true });
