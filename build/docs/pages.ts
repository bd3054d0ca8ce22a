import { checksPage } from "./checks.ts";
import { commandsPage } from "./commands.ts";
import { faultsPage } from "./faults.ts";
import { namesPage } from "./names.ts";

/** Every page of the reference: its path within the repository, and its text. */
export async function referencePages(): Promise<Readonly<Record<string, string>>> {
  return {
    "docs/reference/commands.md": await commandsPage(),
    "docs/reference/faults.md": faultsPage(),
    "docs/reference/checks.md": checksPage(),
    "docs/reference/names.md": namesPage(),
  };
}
