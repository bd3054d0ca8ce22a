// Generates the mode-specific text of `harness app --help` from the table of modes.
import type { OptionTable } from "../../core/config/option.ts";
import {
  ALWAYS_ACCEPTED_OPTION_VALUES,
  APP_RUN_MODES,
  type AppOptionKey,
  type AppRunMode,
  modeRejectsOption,
} from "./modes.ts";

/** Describes a set of one to three modes for the help, such as `for jobs` or `in virtual time`. */
function nameModes(some: readonly AppRunMode[]): string {
  const [first] = some as [AppRunMode];
  const others = APP_RUN_MODES.filter((mode) => !some.includes(mode));
  if (others.length === 1) return `in all modes but ${others[0]!.name}`;
  if (some.length > 1 && some.every(({ work }) => work === first.work)) return `for ${first.work}`;
  if (some.length > 1 && some.every(({ isVirtual }) => isVirtual === first.isVirtual))
    return first.isVirtual ? "in virtual time" : "on real processes";
  return `for ${some.map(({ name }) => name).join(" and ")}`;
}

function describeUse(key: AppOptionKey): string[] {
  const [users, others] = [true, false].map((uses) =>
    APP_RUN_MODES.filter((mode) => modeRejectsOption(mode, key) !== uses),
  );
  if (others!.length === 0) return [];
  const scope = others!.length === 1 ? `Not ${nameModes(others!)}` : `Only ${nameModes(users!)}`;
  const harmless = ALWAYS_ACCEPTED_OPTION_VALUES[key];
  return [harmless === undefined ? scope : `${scope}. The value "${harmless}" works in every mode`];
}

/** Describes each mode-specific default of an option, such as `2 in virtual time`. */
function listDefaults(key: string): string[] {
  const defaultOf = ({ defaults }: AppRunMode): string | undefined => Reflect.get(defaults, key);
  return [...new Set(APP_RUN_MODES.flatMap((mode) => defaultOf(mode) ?? []))].map(
    (value) => `${value} ${nameModes(APP_RUN_MODES.filter((mode) => defaultOf(mode) === value))}`,
  );
}

/** Extends each option's help text with the modes that support it and their defaults. */
export function addModeNotesToOptionHelp<Table extends OptionTable>(table: Table): Table {
  const described = Object.entries(table).map(([key, option]) => {
    const defaults = listDefaults(key);
    const isOnlyDefault = defaults.length > 0 && option.default === undefined;
    const sentences = [
      option.summary,
      ...describeUse(key as AppOptionKey),
      ...(isOnlyDefault ? [] : defaults.map((text) => `The default is ${text}`)),
    ];
    return [
      key,
      { ...option, summary: sentences.join(". "), ...(isOnlyDefault && { whenAbsent: defaults.join("; ") }) },
    ];
  });
  return Object.fromEntries(described);
}
