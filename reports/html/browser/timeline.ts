// Zoom, keyboard navigation and tooltips for a timeline. A place is a percentage of the whole timeline's width. Zooming
// stretches the places between `from` and `to` to the full width.
import {
  clamp,
  highlightOnlyElements,
  queryAllElements,
  rowText,
  setAttributes,
  setUpMatchingElements,
} from "./dom.ts";
import { listAxisTicks } from "./ticks.ts";

const NOTE_GAP_PX = 24;

function addShape(parent: Element, name: string, attributes: Record<string, string | number>): SVGElement {
  const shape = document.createElementNS("http://www.w3.org/2000/svg", name);
  setAttributes(shape, attributes);
  return parent.appendChild(shape);
}

function makeButton(text: string, title: string, onClick: () => void): HTMLElement {
  const button = document.createElement("button");
  button.textContent = text;
  setAttributes(button, { type: "button", title, "aria-label": title });
  button.addEventListener("click", onClick);
  return button;
}

setUpMatchingElements(".timeline", (box) => {
  const svg = box.querySelector("svg")!;
  const endMs = Number(box.dataset.end);
  const rounds = box.dataset.rounds
    ? { lengthMs: Number(box.dataset.round), numbers: box.dataset.rounds.split(" ") }
    : undefined;
  const events = queryAllElements("[data-ms]", box.parentElement!);
  const ticks = svg.querySelector<SVGElement>(".ticks")!;
  const [top, bottom] = [Number(ticks.dataset.top), Number(ticks.dataset.bottom)];
  // A stretched drawing is zoomed through its view box instead.
  const movable = queryAllElements(".moves :not(.stretched)", svg).flatMap((shape) =>
    ["x", "x1", "x2", "width"].flatMap((name) => {
      const value = shape.getAttribute(name);
      return value?.endsWith("%") ? { shape, name, place: Number.parseFloat(value) } : [];
    }),
  );
  let [from, to] = [0, 100];
  /** The selected event's number, counted from 1. */
  let chosen = 0;
  let draggedPlace: number | undefined;

  const toScreen = (place: number) => ((place - from) * 100) / (to - from);
  const placeOf = (ms: number) => 1.5 + (97 * ms) / endMs;
  const placeOfEvent = (item: HTMLElement) => placeOf(Number(item.dataset.ms));
  const msAt = (place: number) => clamp(((place - 1.5) / 97) * endMs, 0, endMs);
  const widthPx = () => svg.getBoundingClientRect().width;
  const placeAt = ({ clientX }: MouseEvent) =>
    from + ((clientX - svg.getBoundingClientRect().left) / widthPx()) * (to - from);
  const zoomIn = () => zoom(0.5);
  const zoomOut = () => zoom(2);
  const showAll = () => show(0, 100);

  const cursor = addShape(svg, "line", { class: "cursor", y1: 0, y2: bottom });
  const note = box.appendChild(document.createElement("p"));
  setAttributes(note, { class: "event-note", role: "status" });
  const label = "Timeline. Arrow keys go from event to event, plus and minus zoom, Escape shows all.";
  setAttributes(box, { tabindex: 0, role: "group", "aria-label": label });
  const bar = box.insertBefore(document.createElement("p"), svg);
  bar.className = "zoom";
  bar.append(
    makeButton("−", "Zoom out", zoomOut),
    makeButton("+", "Zoom in", zoomIn),
    makeButton("All", "Show all", showAll),
  );

  function show(start: number, wantedSpan: number): void {
    const span = clamp(wantedSpan, 0.02, 100);
    from = clamp(start, 0, 100 - span);
    to = from + span;
    // The browser computes every dash of a line, even far outside the window. At a high zoom, that takes seconds.
    box.classList.toggle("is-magnified", span < 10);
    for (const { shape, name, place } of movable)
      shape.setAttribute(name, `${name === "width" ? (place * 100) / span : toScreen(place)}%`);
    for (const part of queryAllElements(".stretched", svg))
      part.setAttribute("viewBox", `${from * 100} 0 ${span * 100} ${part.getAttribute("height")}`);
    drawTicks();
    drawCursor();
  }

  function drawTicks(): void {
    ticks.textContent = "";
    const count = Math.max(2, widthPx() / (rounds ? 65 : 110));
    for (const [ms, text] of listAxisTicks(msAt(from), msAt(to), count, rounds)) {
      const x = toScreen(placeOf(ms));
      if (x < 0 || x > 100) continue;
      const anchor = x < 4 ? "start" : x > 94 ? "end" : "middle";
      addShape(ticks, "line", { class: "grid", x1: `${x}%`, x2: `${x}%`, y1: top, y2: bottom });
      addShape(ticks, "text", { class: "tick", x: `${x}%`, y: bottom + 15, "text-anchor": anchor }).append(text);
    }
    // A round is labelled at its start, so name the round whose start is out of view.
    if (rounds && msAt(from) > 0) {
      const name = `round ${rounds.numbers[Math.floor(msAt(from) / rounds.lengthMs)]}`;
      addShape(ticks, "text", { class: "tick", x: 0, y: bottom + 31 }).append(name);
    }
  }

  function drawCursor(): void {
    const item = events[chosen - 1];
    const x = item ? toScreen(placeOfEvent(item)) : -1;
    const isVisible = x >= 0 && x <= 100;
    cursor.style.visibility = isVisible ? "visible" : "hidden";
    setAttributes(cursor, { x1: `${x}%`, x2: `${x}%` });
    placeNote(isVisible ? x : undefined);
  }

  /** Shows the note below the drawing, at this percentage of its width and never beyond its edges. */
  function placeNote(x: number | undefined): void {
    note.hidden = x === undefined;
    note.style.top = "";
    note.style.left = `${x}%`;
    note.style.transform = `translateX(-${x}%)`;
  }

  function unchoose(): void {
    chosen = 0;
    highlightOnlyElements([], box.parentElement!);
    drawCursor();
  }

  /** Describes the event or the fault that the pointer or a finger is on. */
  function point(event: PointerEvent): void {
    const target = event.target as Element;
    const [mark, fault] = [target.closest<SVGElement>("[data-n]"), target.closest<SVGElement>("[data-note]")];
    unchoose();
    if (mark) choose(Number(mark.dataset.n));
    else if (!fault) chooseNearest(placeAt(event));
    else {
      note.textContent = fault.dataset.note!;
      placeNote(toScreen(placeAt(event)));
    }
    // A finger would cover the note, so after a tap it stays below the drawing.
    if (event.pointerType !== "touch") moveNoteToPointer(event);
  }

  /** Shows the note below the pointer, or above it if the window ends too soon. */
  function moveNoteToPointer({ clientY }: PointerEvent): void {
    const fitsBelow = clientY + NOTE_GAP_PX + note.offsetHeight <= innerHeight;
    const topPx = fitsBelow ? clientY + NOTE_GAP_PX : clientY - NOTE_GAP_PX - note.offsetHeight;
    note.style.top = `${topPx - box.getBoundingClientRect().top}px`;
  }

  function zoom(factor: number, around = chosen ? placeOfEvent(events[chosen - 1]!) : (from + to) / 2): void {
    const span = Math.min(100, (to - from) * factor);
    show(around - (span * (around - from)) / (to - from), span);
  }

  function choose(number: number, scrolls = false): void {
    const item = events[number - 1];
    if (!item) return;
    chosen = number;
    highlightOnlyElements([item, ...queryAllElements(`[data-n="${number}"]`, svg)], box.parentElement!);
    const words = queryAllElements(".t,.a,.w", item).map((part) => part.textContent);
    note.textContent = item.tagName === "TR" ? rowText(item) : words.join(" ");
    const place = placeOfEvent(item);
    if (scrolls && (place < from || place > to)) show(place - (to - from) / 2, to - from);
    else drawCursor();
    if (scrolls) revealNote();
  }

  const revealNote = (): void => note.scrollIntoView({ block: "nearest" });

  function chooseNearest(place: number): void {
    const reach = events[0]?.tagName === "TR" ? 101 : ((to - from) * 14) / widthPx();
    const distances = events.map((item) => Math.abs(placeOfEvent(item) - place));
    const least = Math.min(...distances);
    if (least < reach) choose(distances.indexOf(least) + 1);
  }

  const keys: Record<string, () => void> = {
    ArrowRight: () => choose(Math.min(events.length, chosen + 1), true),
    ArrowLeft: () => choose(Math.max(1, chosen - 1), true),
    "+": zoomIn,
    "=": zoomIn,
    "-": zoomOut,
    Escape: showAll,
    "0": showAll,
  };
  box.addEventListener("keydown", (event) => {
    const act = keys[event.key];
    if (!act || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    act();
  });
  svg.addEventListener(
    "wheel",
    (event) => {
      // The wheel scrolls the page. Browsers report a pinch on a touchpad as the wheel with Ctrl.
      if (!event.ctrlKey) return;
      event.preventDefault();
      zoom(event.deltaY > 0 ? 1.25 : 0.8, placeAt(event));
    },
    { passive: false },
  );
  svg.addEventListener("pointerdown", (event) => {
    point(event);
    draggedPlace = placeAt(event);
    svg.setPointerCapture(event.pointerId);
    box.focus({ preventScroll: true });
  });
  for (const type of ["pointerup", "pointercancel"])
    svg.addEventListener(type, () => {
      draggedPlace = undefined;
    });
  svg.addEventListener("pointerup", ({ pointerType }) => pointerType === "touch" && revealNote());
  svg.addEventListener("pointermove", (event) => {
    if (draggedPlace === undefined) point(event);
    else show(from + draggedPlace - placeAt(event), to - from);
  });
  for (const [index, item] of events.entries()) item.addEventListener("pointerenter", () => choose(index + 1));
  // A finger leaves at the end of each tap, so its note stays until the next tap.
  for (const part of [svg, ...events])
    part.addEventListener("pointerleave", (event) => (event as PointerEvent).pointerType === "touch" || unchoose());
  box.addEventListener("blur", unchoose);
  showAll();
});
