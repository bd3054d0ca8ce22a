// @module-tag long
// @module-tag build

import { testContract } from "../contract.ts";

testContract((family) => family !== "own");
