// The button that copies a command.
import { enhance } from "./dom.ts";

enhance("[data-copy]", (button) => {
  button.addEventListener("click", async () => {
    const code = button.parentElement!.querySelector("code")!;
    try {
      await navigator.clipboard.writeText(code.textContent);
      button.textContent = "Copied";
      setTimeout(() => button.replaceChildren("Copy"), 1500);
    } catch {
      // Without access to the clipboard, the user copies the selection.
      getSelection()?.selectAllChildren(code);
    }
  });
});
