// @module-tag long
// @module-tag build

import { MODES, testModes } from "../fixtures/hopeless/modes.ts";

testModes(MODES.quick);
