// The guard. It is bundled into one CommonJS file, which every Node process of a sandbox preloads from the sandbox's
// folder. Without namespaces, it enforces the sandbox. With them, it only records what they refuse, so that a message
// can name it.
import { readFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { SANDBOX_FILES, type SandboxSettings, SETTINGS_PROPERTY } from "../current.ts";
import { guardConnections } from "./connections.ts";
import { guardFiles, recordRefusedWrites } from "./files.ts";
import { guardProcesses } from "./processes.ts";

const settings: SandboxSettings = JSON.parse(readFileSync(join(__dirname, SANDBOX_FILES.settings), "utf8"));
Object.defineProperty(globalThis, SETTINGS_PROPERTY, { value: settings });
guardConnections(settings);
guardProcesses(settings);
if (settings.files === "guarded") guardFiles(settings);
else recordRefusedWrites(settings);
syncBuiltinESMExports();
