// @module-tag gate

import { testContract } from "./contract.ts";

testContract((family) => family === "own");
