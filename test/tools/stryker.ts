// Only a module in this folder finds Stryker by its name.
import { findTool } from "./find-tool.ts";

export const vitestRunner = findTool("@stryker-mutator/vitest-runner/dist/src/index.js");
export const { Stryker } = await import("@stryker-mutator/core");
export const { Instrumenter } = await import("@stryker-mutator/instrumenter");
