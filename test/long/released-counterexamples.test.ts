import { vi } from "vitest";

vi.stubEnv("HOLDFAST_TEST_PART", "heavy");
await import("../compatibility/simulations.test.ts");
await import("../compatibility/replicas.test.ts");
