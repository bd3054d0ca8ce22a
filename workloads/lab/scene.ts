/** The two regions of the CRDT lesson: Frankfurt and Cairo. */
export type LabRegion = "fra" | "cai";

export const LAB_REGIONS: readonly LabRegion[] = ["fra", "cai"];

export const LAB_NAMES: Readonly<Record<LabRegion, string>> = { fra: "Frankfurt", cai: "Cairo" };

export interface RegionStage<State> {
  /** What the region's wall clock shows, in ms. Time moves only when a step says so. */
  readonly wallMs: number;
  readonly state: State;
  /** The region's response to this step's request, such as accepting or refusing a write. */
  readonly answer?: Answer | undefined;
}

interface Answer {
  readonly kind: "accepted" | "refused" | "alert";
  readonly text: string;
}

/** The state of a CRDT lesson's scene: its two regions, and whether the network link between them is up. */
interface LabStage<State> {
  readonly fra: RegionStage<State>;
  readonly cai: RegionStage<State>;
  readonly link: "up" | "down";
}

interface SceneStep<State> {
  /** A sentence that narrates the step. */
  readonly say: string;
  /** An optional explanation of why the step matters. */
  readonly why?: string | undefined;
  /** Computes the regions' next state. Without it, the step is only narration. */
  readonly act?: (stage: LabStage<State>) => LabStage<State>;
}

/** One labelled value in the terminal column that shows a region's state. */
export interface Line {
  readonly label: string;
  readonly value: string;
  /** The CRDT's internal representation of the value on this line. */
  readonly inside?: string;
}

/** A scene of the CRDT lesson: the two regions' initial state, and steps that are pure functions of that state. */
export interface Scene<State = unknown> {
  /** The scene's id on the command line: `1` to `4`, or `5a` to `5e`. */
  readonly id: string;
  readonly title: string;
  /** The paragraphs that introduce the scene. */
  readonly setting: readonly string[];
  readonly start: LabStage<State>;
  readonly steps: readonly SceneStep<State>[];
  show(state: State, region: LabRegion): readonly Line[];
  /** The conclusion of the scene. */
  readonly moral: string;
}

/** A region's displayed state after one step of a lesson scene. */
export interface RegionSnapshot {
  readonly wallMs: number;
  readonly lines: readonly Line[];
  /** Which `lines` of the region's displayed state changed in this step, by their labels. */
  readonly changed: readonly string[];
  /** Whether the region's wall clock changed in this step. */
  readonly clockMoved: boolean;
  readonly answer?: Answer | undefined;
}

export interface PlayedStep {
  /** The step's number. Step 0 is the initial state. */
  readonly number: number;
  readonly say: string;
  readonly why?: string | undefined;
  readonly link: "up" | "down";
  readonly fra: RegionSnapshot;
  readonly cai: RegionSnapshot;
}

export interface PlayedScene {
  readonly id: string;
  readonly title: string;
  readonly setting: readonly string[];
  readonly steps: readonly PlayedStep[];
  readonly moral: string;
}

/** Runs a scene, and returns what both regions show after each step. Step 0 is the initial state. */
export function playScene<State>(scene: Scene<State>): PlayedScene {
  const steps: PlayedStep[] = [];
  let stage = scene.start;
  steps.push(played(scene, stage, undefined, { say: "The start." }));
  for (const step of scene.steps) {
    const quiet = withoutAnswers(stage);
    stage = step.act === undefined ? quiet : step.act(quiet);
    steps.push(played(scene, stage, steps.at(-1), step));
  }
  const { id, title, setting, moral } = scene;
  return { id, title, setting, steps, moral };
}

/** Returns a scene's final state, so that another scene can continue from it. */
export function playedToEnd<State>({ start, steps }: Scene<State>): LabStage<State> {
  return steps.reduce((stage, { act }) => (act === undefined ? stage : act(withoutAnswers(stage))), start);
}

function played<State>(
  scene: Scene<State>,
  stage: LabStage<State>,
  before: PlayedStep | undefined,
  { say, why }: { say: string; why?: string | undefined },
): PlayedStep {
  return {
    number: before === undefined ? 0 : before.number + 1,
    say,
    why,
    link: stage.link,
    fra: snapshot(scene, stage, "fra", before?.fra),
    cai: snapshot(scene, stage, "cai", before?.cai),
  };
}

function snapshot<State>(
  scene: Scene<State>,
  stage: LabStage<State>,
  region: LabRegion,
  before: RegionSnapshot | undefined,
): RegionSnapshot {
  const { wallMs, state, answer } = stage[region];
  const lines = scene.show(state, region);
  const changed = lines.filter(({ label, value, inside }) => {
    const earlier = before?.lines.find((line) => line.label === label);
    return before !== undefined && (earlier?.value !== value || earlier.inside !== inside);
  });
  return {
    wallMs,
    lines,
    changed: changed.map(({ label }) => label),
    clockMoved: before !== undefined && before.wallMs !== wallMs,
    answer,
  };
}

function withoutAnswers<State>({ fra, cai, link }: LabStage<State>): LabStage<State> {
  return { fra: { wallMs: fra.wallMs, state: fra.state }, cai: { wallMs: cai.wallMs, state: cai.state }, link };
}

/** Computes a region's next state, optionally paired with a response to display. */
type Change<State> = (region: RegionStage<State>) => State | readonly [State, Answer];

/** Builds a lesson step in which one region changes its own state, without sending a message. */
export function at<State>(region: LabRegion, say: string, change: Change<State>, why?: string): SceneStep<State> {
  return step(say, why, (stage) => ({ ...stage, [region]: changed(stage[region], change(stage[region])) }));
}

/** A step in which a message crosses from one region to the other, carrying the sender's state. */
export function send<State>(
  from: LabRegion,
  say: string,
  receive: (receiver: RegionStage<State>, sent: State) => ReturnType<Change<State>>,
  why?: string,
): SceneStep<State> {
  const to = from === "fra" ? "cai" : "fra";
  return step(say, why, (stage) => ({ ...stage, [to]: changed(stage[to], receive(stage[to], stage[from].state)) }));
}

/** Builds a lesson step in which both regions send each other their state simultaneously. */
export function cross<State>(
  say: string,
  receive: (receiver: RegionStage<State>, sent: State) => State,
  why?: string,
): SceneStep<State> {
  return step(say, why, ({ fra, cai, link }) => ({
    fra: { ...fra, state: receive(fra, cai.state) },
    cai: { ...cai, state: receive(cai, fra.state) },
    link,
  }));
}

export function linkBreaks<State>(say = "The link between the regions breaks."): SceneStep<State> {
  return step(say, undefined, (stage) => ({ ...stage, link: "down" }));
}

export function linkHeals<State>(): SceneStep<State> {
  return step("The link heals.", undefined, (stage) => ({ ...stage, link: "up" }));
}

/** Builds a step that moves one region's wall clock by `byMs`, or both clocks to let time pass. */
export function clockMoves<State>(region: LabRegion | "both", byMs: number, say: string): SceneStep<State> {
  const moved = (stage: RegionStage<State>) => ({ ...stage, wallMs: stage.wallMs + byMs });
  return step(say, undefined, (stage) => ({
    fra: region === "cai" ? stage.fra : moved(stage.fra),
    cai: region === "fra" ? stage.cai : moved(stage.cai),
    link: stage.link,
  }));
}

export function refused(text: string): Answer {
  return { kind: "refused", text };
}

export function accepted(text: string): Answer {
  return { kind: "accepted", text };
}

export function alert(text: string): Answer {
  return { kind: "alert", text };
}

function step<State>(
  say: string,
  why: string | undefined,
  act: (stage: LabStage<State>) => LabStage<State>,
): SceneStep<State> {
  return { say, why, act };
}

function changed<State>(region: RegionStage<State>, outcome: State | readonly [State, Answer]): RegionStage<State> {
  return isAnswered(outcome)
    ? { wallMs: region.wallMs, state: outcome[0], answer: outcome[1] }
    : { wallMs: region.wallMs, state: outcome };
}

/** Distinguishes a `[state, answer]` pair from a bare state, which is never an array. */
function isAnswered<State>(outcome: State | readonly [State, Answer]): outcome is readonly [State, Answer] {
  return Array.isArray(outcome);
}
