// @module-tag long
// @module-tag build

import { pagePaths } from "./run-page.ts";
import { FIRST_PAGES, testPages } from "./test-pages.ts";

testPages(pagePaths().filter((path) => !FIRST_PAGES.includes(path)));
