// The button that copies a command.
import { setUpMatchingElements } from "./dom.ts";

setUpMatchingElements("[data-copy]", (button) => {
  button.addEventListener("click", async () => {
    const code = button.parentElement!.querySelector("code")!;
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
