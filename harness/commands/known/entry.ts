// Runs the search of `harness accept` inside a sandbox.
import { serveInSandbox } from "../sandboxed/inside.ts";
import { searchFurther } from "./search-further.ts";

serveInSandbox(searchFurther);
