// Puts the table of modes into the words of the help and of `--dry-run`.
import { flagName, type OptionTable, type Resolved } from "../../core/config/option.ts";
import { type AppOptionKey, HARMLESS_VALUES, MODES, type Mode, refusesOption } from "./modes.ts";

/** `for jobs`, `in virtual time`, `for actions on real processes`. @param some one to three of the modes */
function nameModes(some: readonly Mode[]): string {
  const [first] = some as [Mode];
  const others = MODES.filter((mode) => !some.includes(mode));
  if (others.length === 1) return `in all modes but ${others[0]!.name}`;
  if (some.length > 1 && some.every(({ work }) => work === first.work)) return `for ${first.work}`;
  if (some.length > 1 && some.every(({ isVirtual }) => isVirtual === first.isVirtual))
    return first.isVirtual ? "in virtual time" : "on real processes";
  return `for ${some.map(({ name }) => name).join(" and ")}`;
}

const usesOption = (mode: Mode, key: AppOptionKey): boolean => !refusesOption(mode, key) && !mode.ignores.includes(key);

function describeUse(key: AppOptionKey): string[] {
  const [users, others] = [true, false].map((uses) => MODES.filter((mode) => usesOption(mode, key) === uses));
  if (others!.length === 0) return [];
  const scope = others!.length === 1 ? `Not ${nameModes(others!)}` : `Only ${nameModes(users!)}`;
  const harmless = HARMLESS_VALUES[key];
  return [harmless === undefined ? scope : `${scope}, but every mode takes ${harmless}`];
}

/** `2 in virtual time`, for each value that some modes give to the option. */
function listDefaults(key: string): string[] {
  const defaultOf = ({ defaults }: Mode): string | undefined => Reflect.get(defaults, key);
  return [...new Set(MODES.flatMap((mode) => defaultOf(mode) ?? []))].map(
    (value) => `${value} ${nameModes(MODES.filter((mode) => defaultOf(mode) === value))}`,
  );
}

/** The same options. Each summary also says in which modes the option counts, and which defaults they give it. */
export function describeByMode<Table extends OptionTable>(table: Table): Table {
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

/** The flags of the command line that have no effect in this mode. */
export const listIgnoredFlags = (mode: Mode, origins: Resolved<OptionTable>["origins"]): string[] =>
  mode.ignores.filter((key) => origins[key]?.kind === "flag").map((key) => `--${flagName(key)}`);
