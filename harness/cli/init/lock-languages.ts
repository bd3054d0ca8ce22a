// What a workflow installs for a lock in another language.
import { existsSync } from "node:fs";
import { join, posix } from "node:path";
import type { BridgedLanguage } from "../../contracts/module-ref.ts";
import type { Project } from "./project.ts";

interface Toolchain {
  /** The step that installs the interpreter, unless the runner's own can install packages. */
  setup?: { uses: string; with: Record<string, string> };
  /** The file that lists a project's packages, and the command that installs them. */
  manifest: string;
  install: string;
  /** True: the packages go into the checkout, so the base needs its own. */
  isLocal?: boolean;
  example: string;
}

const TOOLCHAINS: Readonly<Record<BridgedLanguage["name"], Toolchain>> = {
  python: {
    setup: { uses: "actions/setup-python@v7", with: { "python-version": "3.x" } },
    manifest: "requirements.txt",
    install: "python3 -m pip install -r requirements.txt",
    example: "python3 -m pip install redis",
  },
  ruby: {
    setup: { uses: "ruby/setup-ruby@v1", with: { "ruby-version": "ruby" } },
    manifest: "Gemfile",
    install: "bundle install",
    example: "gem install redis",
  },
  php: {
    manifest: "composer.json",
    install: "composer install",
    isLocal: true,
    example: "composer require predis/predis",
  },
};

export interface LanguageSetup {
  steps: object[];
  /** What to run in the base's checkout, if it has this manifest. Paths are relative to the repository. */
  inBase?: { folder: string; manifest: string; install: string } | undefined;
  note: string;
}

/** The steps that install a language and the project's packages for it, and a note about what is left to the user. */
export function planLanguageSetup(language: BridgedLanguage["name"], { root, folder }: Project): LanguageSetup {
  const { setup, manifest, install, isLocal, example } = TOOLCHAINS[language];
  const steps = setup ? [setup] : [];
  const home = [folder, "."].find((one) => existsSync(join(root, one, manifest)));
  if (home === undefined)
    return {
      steps,
      note: `There is no ${manifest}. Add a step to each job that installs your lock's packages, such as: ${example}`,
    };
  return {
    steps: [...steps, { run: install, "working-directory": home }],
    inBase: isLocal ? { folder: home, manifest, install } : undefined,
    note: `The workflow installs ${posix.join(home, manifest)} ${isLocal ? "for both base and head" : "once, from the head"}. If your lock needs a specific ${language} version or a virtual environment, set it up in each job.`,
  };
}
