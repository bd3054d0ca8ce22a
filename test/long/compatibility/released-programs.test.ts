// Runs the programs of the releases that the gate only opens.
import { vi } from "vitest";

vi.stubEnv("HOLDFAST_TEST_TIER", "long");
await import("../../compatibility/plans.test.ts");
await import("../../compatibility/simulations.test.ts");
await import("../../compatibility/replicas.test.ts");
await import("../../compatibility/services.test.ts");
await import("../../compatibility/known-causes.test.ts");
await import("../../compatibility/known-worker.test.ts");
