import type { SourceExcerpt } from "../../harness/results/common-schema.ts";
import { readLineNumber } from "../evidence/source.ts";
import { html, type Markup } from "./markup.ts";

export function drawSource(source: SourceExcerpt): Markup {
  const { place, notes, firstLine, lines } = source;
  const width = String(firstLine + lines.length - 1).length;
  const rows = lines.map((text, index) => {
    const number = firstLine + index;
    const row = html`<span class="quiet">${String(number).padStart(width)}</span>  ${text}`;
    return number === readLineNumber(source) ? html`<mark>${row}</mark>` : html`<span>${row}</span>`;
  });
  return html`<figure class="source"><figcaption><code>${place}</code> ${notes.join(" ")}</figcaption><pre class="scroll" tabindex="0">${rows}</pre></figure>`;
}
