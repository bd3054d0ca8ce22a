import { testContract } from "../../../unit/workloads/locks/contract.ts";

testContract((family) => family === "own");
