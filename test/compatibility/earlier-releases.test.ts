// @module-tag long
// @module-tag build

// Repeats the gate's tests of the latest release on all earlier ones.
import { vi } from "vitest";

vi.stubEnv("HOLDFAST_TEST_RELEASES", "earlier");
await import("./stored.test.ts");
await import("./plans.test.ts");
await import("./known-causes.test.ts");
