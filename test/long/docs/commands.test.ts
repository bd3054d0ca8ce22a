import { pagePaths } from "../../documentation/run-page.ts";
import { FIRST_PAGES, testPages } from "../../documentation/test-pages.ts";

testPages(pagePaths().filter((path) => !FIRST_PAGES.includes(path)));
