import { testContract } from "./contract.ts";

testContract((family) => family !== "own");
