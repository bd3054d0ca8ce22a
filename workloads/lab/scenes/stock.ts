import { homeOfKey, NotHomeError } from "../../crdts/policies/home-region.ts";
import {
  claimAtHome,
  claimLocally,
  type Directory,
  emptyDirectory,
  mergeDirectories,
  ownersOf,
} from "../../crdts/policies/unique.ts";
import {
  type BoundedCounter,
  boundedCounterValue,
  decrease,
  emptyBoundedCounter,
  InsufficientRightsError,
  increase,
  mergeBoundedCounters,
  rightsOf,
  transferRights,
} from "../../crdts/types/bounded-counter.ts";
import {
  addToCounter,
  counterValue,
  emptyCounter,
  mergeCounters,
  type PnCounter,
} from "../../crdts/types/pn-counter.ts";
import {
  accepted,
  at,
  cross,
  LAB_NAMES,
  LAB_REGIONS,
  type LabRegion,
  linkBreaks,
  linkHeals,
  type RegionStage,
  refused,
  type Scene,
} from "../scene.ts";
import { showSlots } from "./documents.ts";

const LAST_MUG = addToCounter(emptyCounter(), "fra", 1);

const sellUnchecked = (region: string) => (stage: { state: PnCounter }) =>
  [addToCounter(stage.state, region, -1), accepted("sold")] as const;

export const oversell: Scene<PnCounter> = {
  id: "5a",
  title: "What a counter cannot promise: the last mug is sold twice",
  setting: ["One mug is left. Both regions check the stock before they sell, and both see it."],
  start: { fra: { wallMs: 220_000, state: LAST_MUG }, cai: { wallMs: 220_000, state: LAST_MUG }, link: "up" },
  steps: [
    linkBreaks(),
    at("fra", "Frankfurt sees 1 in stock, and sells it.", sellUnchecked("fra")),
    at("cai", "Cairo sees 1 in stock, and sells it.", sellUnchecked("cai")),
    linkHeals(),
    cross("The counters cross.", ({ state }, sent) => mergeCounters(state, sent), "1 - 1 - 1 = -1, in both regions."),
  ],
  show: (counter) => [{ label: "stock", value: String(counterValue(counter)), inside: showSlots(counter) }],
  moral:
    "The counter is right: two mugs were sold, but only one was in stock. A counter accepts every write, so merging alone cannot keep it from going negative.",
};

const THREE_MUGS = transferRights(increase(emptyBoundedCounter(), "fra", 3), "fra", "cai", 1);

const sell =
  (region: LabRegion) =>
  ({ state }: RegionStage<BoundedCounter>) => {
    try {
      return [decrease(state, region, 1), accepted("sold")] as const;
    } catch (error) {
      if (!(error instanceof InsufficientRightsError)) throw error;
      return [state, refused(`${error.code}: ${error.message}`)] as const;
    }
  };

export const escrow: Scene<BoundedCounter> = {
  id: "5b",
  title: "The bounded counter: stock that is never oversold",
  setting: [
    "Three mugs are in stock. Each region may sell only its own quota, with one right for each mug. Frankfurt holds two rights, and Cairo one. Rights can be transferred.",
  ],
  start: { fra: { wallMs: 220_000, state: THREE_MUGS }, cai: { wallMs: 220_000, state: THREE_MUGS }, link: "up" },
  steps: [
    linkBreaks(),
    at("cai", "Cairo sells one mug, without asking anyone.", sell("cai")),
    at(
      "cai",
      "A second customer comes to Cairo.",
      sell("cai"),
      "Cairo sees two mugs in stock, but must not sell them, because it cannot know what Frankfurt has sold.",
    ),
    at("fra", "Frankfurt sells one mug.", sell("fra")),
    linkHeals(),
    at("fra", "Cairo asks for a right, and Frankfurt gives away its last one.", ({ state }) =>
      transferRights(state, "fra", "cai", 1),
    ),
    cross(
      "The counters cross.",
      ({ state }, sent) => mergeBoundedCounters(state, sent),
      "Frankfurt gave up the right when it sent the transfer, and Cairo now has it. In transit, neither could use it.",
    ),
    at("fra", "A customer comes to Frankfurt, which has no quota left to sell.", sell("fra")),
    at("cai", "Cairo sells the last mug.", sell("cai")),
    cross("The regions exchange counters again.", ({ state }, sent) => mergeBoundedCounters(state, sent)),
  ],
  show: (counter, region) => [
    { label: "stock", value: String(boundedCounterValue(counter)) },
    { label: "own rights", value: String(rightsOf(counter, region)) },
  ],
  moral:
    "The stock never goes below zero, with the link up or down. The trade-off is that a region may refuse a customer although another one has " +
    "stock, until rights are transferred. Databases have called this escrow since 1986.",
};

const ADDRESS = "ada@example.com";

const signUpAnywhere =
  (region: string, owner: string) =>
  ({ state }: RegionStage<Directory>) =>
    [claimLocally(state, ADDRESS, owner, { region, sequence: 1 }), accepted(`welcome, ${owner}`)] as const;

export const uniqueEverywhere: Scene<Directory> = {
  id: "5c",
  title: "What cannot be merged: one e-mail address, two accounts",
  setting: [
    `An address may have only one account. Each region checks whether ${ADDRESS} is free, and answers immediately.`,
  ],
  start: {
    fra: { wallMs: 220_000, state: emptyDirectory() },
    cai: { wallMs: 220_000, state: emptyDirectory() },
    link: "up",
  },
  steps: [
    linkBreaks(),
    at("fra", `Ada signs up in Frankfurt as ${ADDRESS}. It is free.`, signUpAnywhere("fra", "Ada")),
    at("cai", `Adel signs up in Cairo as ${ADDRESS}. It is free.`, signUpAnywhere("cai", "Adel")),
    linkHeals(),
    cross(
      "The directories cross.",
      ({ state }, sent) => mergeDirectories(state, sent),
      "Both users were told that the address is theirs. A merge can keep both accounts or delete one, but it cannot take back a reply.",
    ),
  ],
  show: (directory) => [{ label: ADDRESS, value: `[${ownersOf(directory, ADDRESS).join(", ")}]` }],
  moral:
    "Uniqueness must be decided before the reply, not when states are merged. No CRDT can do that, because it requires coordination between regions.",
};

const HOME = homeOfKey(ADDRESS, LAB_REGIONS) as LabRegion;
const AWAY: LabRegion = HOME === "fra" ? "cai" : "fra";

const signUpAtHome =
  (region: LabRegion, owner: string) =>
  ({ state }: RegionStage<Directory>) => {
    try {
      const tag = { region, sequence: 1 };
      return [claimAtHome(state, ADDRESS, owner, tag, LAB_REGIONS), accepted(`welcome, ${owner}`)] as const;
    } catch (error) {
      if (!(error instanceof NotHomeError)) throw error;
      return [state, refused(`${error.code}: ask ${LAB_NAMES[error.home as LabRegion]}`)] as const;
    }
  };

export const uniqueAtHome: Scene<Directory> = {
  id: "5d",
  title: "The home region: one place decides",
  setting: [
    `Every address has a home region, which all regions compute from the address itself. The home of ${ADDRESS} is ` +
      `${LAB_NAMES[HOME]}. Only the home region can register it.`,
  ],
  start: {
    fra: { wallMs: 220_000, state: emptyDirectory() },
    cai: { wallMs: 220_000, state: emptyDirectory() },
    link: "up",
  },
  steps: [
    linkBreaks(),
    at(HOME, `Someone signs up in ${LAB_NAMES[HOME]}, the home, as ${ADDRESS}.`, signUpAtHome(HOME, "Ada")),
    at(
      AWAY,
      `Someone else signs up in ${LAB_NAMES[AWAY]} as ${ADDRESS}.`,
      signUpAtHome(AWAY, "Adel"),
      "With the link up the request would be routed to the home region, and take a round trip to learn that the address is " +
        "taken. With the link down, the request is refused.",
    ),
    linkHeals(),
    cross("The directories cross.", ({ state }, sent) => mergeDirectories(state, sent)),
  ],
  show: (directory) => [{ label: ADDRESS, value: `[${ownersOf(directory, ADDRESS).join(", ")}]` }],
  moral:
    "Only one account exists. The cost is a round trip from other regions, and no sign-ups while the home region is unreachable. " +
    "Unique values require this coordination; mergeable data does not.",
};
