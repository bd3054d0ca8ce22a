// Re-exports Stryker, which is installed in test/tools and can be imported by name only from there.
import { findTool } from "./find-tool.ts";

export const vitestRunner = findTool("@stryker-mutator/vitest-runner/dist/src/index.js");
export const { Stryker } = await import("@stryker-mutator/core");
export const { Instrumenter } = await import("@stryker-mutator/instrumenter");
