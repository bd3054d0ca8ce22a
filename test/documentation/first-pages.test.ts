// @module-tag long
// @module-tag build

import { FIRST_PAGES, testPages } from "./test-pages.ts";

testPages(FIRST_PAGES);
