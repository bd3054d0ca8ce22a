// @module-tag long
// @module-tag build

// Runs the programs of the releases that the gate only opens.
import { vi } from "vitest";

vi.stubEnv("HOLDFAST_TEST_TIER", "long");
await import("./plans.test.ts");
await import("./simulations.test.ts");
await import("./replicas.test.ts");
await import("./services.test.ts");
await import("./known-causes.test.ts");
await import("./known-worker.test.ts");
