import { writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { GENERATOR_TAG, renderBundleHtml } from "../../../reports/html/page.ts";
import { storedRunOptions } from "../../commands/config/common-options.ts";
import { baseFolderOfOption } from "../../commands/config/config-file.ts";
import { loadReporters, REPORT_FAILED_EXIT_CODE, runReporters } from "../../commands/reporters.ts";
import { findRunFolder } from "../../commands/stored-run.ts";
import { option, stringParser } from "../../core/config/option.ts";
import { invalidOptionsError, messageOf, UsageError } from "../../core/errors.ts";
import { refuseForeignFile } from "../../core/own-file.ts";
import { withRecordedDuration } from "../../lock/result/recheck.ts";
import { readResult } from "../../results/store.ts";
import { defineCommand, runFolderArgument } from "../command.ts";

export const command = defineCommand({
  name: "report",
  positionals: [{ ...runFolderArgument, many: true }],
  options: {
    bundle: option({
      group: "Output and configuration",
      type: stringParser("FILE"),
      summary: "Write one HTML file with the reports of all these runs",
    }),
    ...storedRunOptions,
  },
  examples: [
    { command: "report", does: "shows the latest run, and regenerates its report.html" },
    {
      command: "report harness-results/latest --reporter markdown,junit",
      does: "writes the Markdown and JUnit reports",
    },
    {
      command: "report harness-results/latest --bundle all.html",
      does: "writes one HTML file with the reports of the runs",
    },
  ],
  async run({ options: { values, origins }, positionals, file }, io) {
    const named = positionals.length === 0 ? [undefined] : positionals;
    const folders = named.map((one) => findRunFolder(one, { cwd: io.cwd, out: values.out }));
    const results = await Promise.all(folders.map((folder) => withRecordedDuration(readResult(folder), folder)));
    if (values.bundle !== undefined) {
      const path = resolve(io.cwd, values.bundle);
      refuseForeignFile(path, GENERATOR_TAG, "--bundle");
      try {
        writeFileSync(path, renderBundleHtml(results));
      } catch (error) {
        throw new UsageError(`--bundle ${values.bundle} cannot be written: ${messageOf(error)}`, {
          code: "NOT_WRITABLE",
        });
      }
      io.stdout(`${path}\n`);
      return 0;
    }
    if (values.json && results.length > 1) throw invalidOptionsError("--json prints one document: name one run.");
    const reporters = await loadReporters(values.reporter, baseFolderOfOption(origins.reporter, { file, cwd: io.cwd }));
    let isWhole = true;
    for (const [index, result] of results.entries()) {
      const options = { reporters, folder: folders[index] ?? "", json: values.json, io };
      isWhole = (await runReporters(result, options)) && isWhole;
    }
    return isWhole ? 0 : REPORT_FAILED_EXIT_CODE;
  },
});
