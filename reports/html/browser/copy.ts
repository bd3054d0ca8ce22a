// The button that copies a command. A command that names this run's folder gets the path that the folder has now.
import { setUpMatchingElements } from "./dom.ts";

/**
 * Replaces the run's path on the machine that made it with the folder of this page, whatever that is called now. A page
 * that was renamed, or bundled with others, is no longer in its run's folder.
 */
function relocate(command: string): string {
  const id = document.querySelector("main")?.dataset.run;
  const here = /^(.*)\/report\.html$/.exec(decodeURIComponent(location.pathname))?.[1];
  if (location.protocol !== "file:" || !id || here === undefined || document.querySelector(".bundled")) return command;
  // The report of a further finding lies in a subfolder of the run.
  const folder = here.includes(`/${id}/`) ? `${here.split(`/${id}/`)[0]}/${id}` : here.replace(/\/finding-\d+$/, "");
  return command.replace(/'[^']*'|\S+/g, (word) => {
    const inner = word.split(id)[1]?.replace(/'$/, "");
    return inner === undefined ? word : `'${`${folder}${inner}`.replaceAll("'", `'\\''`)}'`;
  });
}

setUpMatchingElements("[data-copy]", (button) => {
  const code = button.parentElement!.querySelector("code")!;
  code.textContent = relocate(code.textContent);
  button.addEventListener("click", async () => {
    try {
      await navigator.clipboard.writeText(code.textContent);
      button.textContent = "Copied";
      setTimeout(() => button.replaceChildren("Copy"), 1500);
    } catch {
      // If the clipboard is unavailable, select the text so that the user can copy it by hand.
      getSelection()?.selectAllChildren(code);
    }
  });
});
