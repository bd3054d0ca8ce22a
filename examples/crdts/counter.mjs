import { fileURLToPath } from "node:url";
import { processAdapter } from "holdfast";

const script = fileURLToPath(new URL("counter.py", import.meta.url));

export const createAdapter = ({ mistake }) =>
  processAdapter({ command: ["python3", script, ...(mistake ? ["--mistake"] : [])] });
