import { MODES, testModes } from "../../fixtures/hopeless/modes.ts";

testModes(MODES.quick);
